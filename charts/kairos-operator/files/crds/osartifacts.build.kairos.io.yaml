# Made by `cargo xtask generate`; edits here are lost.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
 annotations:
  helm.sh/resource-policy: keep
 name: osartifacts.build.kairos.io
spec:
 group: build.kairos.io
 names:
  categories:
   - kairos
  kind: OSArtifact
  plural: osartifacts
  shortNames:
   - osa
  singular: osartifact
 scope: Namespaced
 versions:
  - 
   additionalPrinterColumns:
    - 
     description: State of the build
     jsonPath: .status.phase
     name: Phase
     type: string
    - 
     description: Why it is in this phase; see docs/reasons.md
     jsonPath: .status.conditions[?(@.type=="Ready")].reason
     name: Reason
     type: string
    - 
     description: Current step
     jsonPath: .status.step
     name: Step
     type: string
    - 
     description: Time since creation
     jsonPath: .metadata.creationTimestamp
     name: Age
     type: date
    - 
     description: The current state in a sentence
     jsonPath: .status.message
     name: Message
     priority: 1
     type: string
   name: v1alpha2
   schema:
    openAPIV3Schema:
     description: An OSArtifact builds bootable images (ISO, disk images, network boot files) from a container image, and hands them to exporters.
     properties:
      spec:
       description: The image to build from, the files to build, and where to put them. Use the fields image and artifacts. The flat top-level fields work too, but cannot be combined with image or artifacts.
       properties:
        activeDeadlineSeconds:
         description: Seconds that the builder Pod may run before the build fails. If not set, a running step has no timeout; a Pod that cannot make progress fails at the controller's progress deadline.
         format: int64
         maximum: 2147483647.0
         minimum: 1.0
         type: integer
        affinity:
         description: Nodes that may build or are preferred. It has no effect if the controller is configured with an affinity.
         properties:
          nodeAffinity:
           description: Describes node affinity scheduling rules for the pod.
           properties:
            preferredDuringSchedulingIgnoredDuringExecution:
             items:
              properties:
               preference:
                properties:
                 matchExpressions:
                  items:
                   properties:
                    key:
                     type: string
                    operator:
                     type: string
                    values:
                     items:
                      type: string
                     type: array
                   required:
                    - key
                    - operator
                   type: object
                  type: array
                 matchFields:
                  items:
                   properties:
                    key:
                     type: string
                    operator:
                     type: string
                    values:
                     items:
                      type: string
                     type: array
                   required:
                    - key
                    - operator
                   type: object
                  type: array
                type: object
               weight:
                format: int32
                type: integer
              required:
               - preference
               - weight
              type: object
             type: array
            requiredDuringSchedulingIgnoredDuringExecution:
             properties:
              nodeSelectorTerms:
               items:
                properties:
                 matchExpressions:
                  items:
                   properties:
                    key:
                     type: string
                    operator:
                     type: string
                    values:
                     items:
                      type: string
                     type: array
                   required:
                    - key
                    - operator
                   type: object
                  type: array
                 matchFields:
                  items:
                   properties:
                    key:
                     type: string
                    operator:
                     type: string
                    values:
                     items:
                      type: string
                     type: array
                   required:
                    - key
                    - operator
                   type: object
                  type: array
                type: object
               type: array
             required:
              - nodeSelectorTerms
             type: object
           type: object
          podAffinity:
           description: Describes pod affinity scheduling rules (e.g. co-locate this pod in the same node, zone, etc.
           properties:
            preferredDuringSchedulingIgnoredDuringExecution:
             items:
              properties:
               podAffinityTerm:
                properties:
                 labelSelector:
                  properties:
                   matchExpressions:
                    items:
                     properties:
                      key:
                       type: string
                      operator:
                       type: string
                      values:
                       items:
                        type: string
                       type: array
                     required:
                      - key
                      - operator
                     type: object
                    type: array
                   matchLabels:
                    additionalProperties:
                     type: string
                    type: object
                  type: object
                 matchLabelKeys:
                  items:
                   type: string
                  type: array
                 mismatchLabelKeys:
                  items:
                   type: string
                  type: array
                 namespaceSelector:
                  properties:
                   matchExpressions:
                    items:
                     properties:
                      key:
                       type: string
                      operator:
                       type: string
                      values:
                       items:
                        type: string
                       type: array
                     required:
                      - key
                      - operator
                     type: object
                    type: array
                   matchLabels:
                    additionalProperties:
                     type: string
                    type: object
                  type: object
                 namespaces:
                  items:
                   type: string
                  type: array
                 topologyKey:
                  type: string
                required:
                 - topologyKey
                type: object
               weight:
                format: int32
                type: integer
              required:
               - podAffinityTerm
               - weight
              type: object
             type: array
            requiredDuringSchedulingIgnoredDuringExecution:
             items:
              properties:
               labelSelector:
                properties:
                 matchExpressions:
                  items:
                   properties:
                    key:
                     type: string
                    operator:
                     type: string
                    values:
                     items:
                      type: string
                     type: array
                   required:
                    - key
                    - operator
                   type: object
                  type: array
                 matchLabels:
                  additionalProperties:
                   type: string
                  type: object
                type: object
               matchLabelKeys:
                items:
                 type: string
                type: array
               mismatchLabelKeys:
                items:
                 type: string
                type: array
               namespaceSelector:
                properties:
                 matchExpressions:
                  items:
                   properties:
                    key:
                     type: string
                    operator:
                     type: string
                    values:
                     items:
                      type: string
                     type: array
                   required:
                    - key
                    - operator
                   type: object
                  type: array
                 matchLabels:
                  additionalProperties:
                   type: string
                  type: object
                type: object
               namespaces:
                items:
                 type: string
                type: array
               topologyKey:
                type: string
              required:
               - topologyKey
              type: object
             type: array
           type: object
          podAntiAffinity:
           description: Describes pod anti-affinity scheduling rules (e.g. avoid putting this pod in the same node, zone, etc.
           properties:
            preferredDuringSchedulingIgnoredDuringExecution:
             items:
              properties:
               podAffinityTerm:
                properties:
                 labelSelector:
                  properties:
                   matchExpressions:
                    items:
                     properties:
                      key:
                       type: string
                      operator:
                       type: string
                      values:
                       items:
                        type: string
                       type: array
                     required:
                      - key
                      - operator
                     type: object
                    type: array
                   matchLabels:
                    additionalProperties:
                     type: string
                    type: object
                  type: object
                 matchLabelKeys:
                  items:
                   type: string
                  type: array
                 mismatchLabelKeys:
                  items:
                   type: string
                  type: array
                 namespaceSelector:
                  properties:
                   matchExpressions:
                    items:
                     properties:
                      key:
                       type: string
                      operator:
                       type: string
                      values:
                       items:
                        type: string
                       type: array
                     required:
                      - key
                      - operator
                     type: object
                    type: array
                   matchLabels:
                    additionalProperties:
                     type: string
                    type: object
                  type: object
                 namespaces:
                  items:
                   type: string
                  type: array
                 topologyKey:
                  type: string
                required:
                 - topologyKey
                type: object
               weight:
                format: int32
                type: integer
              required:
               - podAffinityTerm
               - weight
              type: object
             type: array
            requiredDuringSchedulingIgnoredDuringExecution:
             items:
              properties:
               labelSelector:
                properties:
                 matchExpressions:
                  items:
                   properties:
                    key:
                     type: string
                    operator:
                     type: string
                    values:
                     items:
                      type: string
                     type: array
                   required:
                    - key
                    - operator
                   type: object
                  type: array
                 matchLabels:
                  additionalProperties:
                   type: string
                  type: object
                type: object
               matchLabelKeys:
                items:
                 type: string
                type: array
               mismatchLabelKeys:
                items:
                 type: string
                type: array
               namespaceSelector:
                properties:
                 matchExpressions:
                  items:
                   properties:
                    key:
                     type: string
                    operator:
                     type: string
                    values:
                     items:
                      type: string
                     type: array
                   required:
                    - key
                    - operator
                   type: object
                  type: array
                 matchLabels:
                  additionalProperties:
                   type: string
                  type: object
                type: object
               namespaces:
                items:
                 type: string
                type: array
               topologyKey:
                type: string
              required:
               - topologyKey
              type: object
             type: array
           type: object
         type: object
        arch:
         description: "CPU architecture of the images: amd64 or arm64. If not set: that of the node that builds. Flat form of artifacts.arch."
         enum:
          - amd64
          - arm64
         type: string
        artifacts:
         description: The files to build from the image. Without a format, only the image is built.
         properties:
          arch:
           description: "CPU architecture of the images: amd64 or arm64. If not set: the architecture of the node that builds."
           enum:
            - amd64
            - arm64
           type: string
          azureImage:
           description: "Build a disk image for Azure: NAME.vhd."
           type: boolean
          bundles:
           description: Images of bundles whose files are copied over the root file system.
           items:
            type: string
           type: array
          cloudConfigRef:
           description: A cloud config in a Secret that becomes part of the images. The default key is "cloud-config.yaml".
           properties:
            key:
             description: The key in the Secret.
             maxLength: 253
             type: string
            name:
             description: The name of the Secret.
             maxLength: 253
             type: string
           required:
            - name
           type: object
          cloudImage:
           description: "Build a raw disk image: NAME.raw."
           type: boolean
          disk:
           description: The firmware and the partitions of the disk images.
           properties:
            bios:
             description: Boot with a BIOS instead of UEFI. Only for cloudImage and qcow2 on amd64, and not together with bootActive.
             type: boolean
            bootActive:
             description: Start the installed system at the first boot. If false, the first boot starts the recovery system, which installs the system and reboots.
             type: boolean
            noRecovery:
             description: "Omit the recovery system, for machines that are replaced instead of upgraded or reset. Requires bootActive and stateSlots: 1."
             type: boolean
            stateSlots:
             description: "Number of systems for which the state partition has room. With 1, the machine cannot be upgraded. Requires bootActive. If not set: 3."
             format: int32
             maximum: 3.0
             minimum: 1.0
             type: integer
           type: object
           x-kubernetes-validations:
            - 
             message: stateSlots needs bootActive; set bootActive to true, or remove stateSlots
             optionalOldSelf: true
             rule: (!has(self.stateSlots) || self.?bootActive.orValue(false)) || oldSelf.hasValue() && oldSelf.value() == self
            - 
             message: a disk without a recovery system has room for only one system; set bootActive to true and stateSlots to 1, or remove noRecovery
             optionalOldSelf: true
             rule: (!self.?noRecovery.orValue(false) || self.?stateSlots.orValue(3) == 1) || oldSelf.hasValue() && oldSelf.value() == self
            - 
             message: bootActive works only with UEFI; remove bios or bootActive
             optionalOldSelf: true
             rule: (!self.?bios.orValue(false) || !self.?bootActive.orValue(false)) || oldSelf.hasValue() && oldSelf.value() == self
          diskSize:
           description: "Size of the disk images: a whole number of MiB, or a number with a unit such as \"10G\" or \"10Gi\". If not set: status.minDiskSize, the smallest size that the first boot needs."
           maxLength: 32
           type: string
           x-kubernetes-validations:
            - 
             message: diskSize is not a size; write a number with M, G, T, Mi, Gi or Ti, for example "16Gi"
             optionalOldSelf: true
             rule: (self.matches('^((0[.][0-9]+|[1-9][0-9]*([.][0-9]+)?)( ?[MGTmgt][Ii]?[Bb]?)?)?$')) || oldSelf.hasValue() && oldSelf.value() == self
          gceImage:
           description: "Build a disk image for Google Cloud: NAME.gce.tar.gz."
           type: boolean
          grubConfig:
           description: Settings that are appended to the boot menu of the ISO, or a grub.cfg with a boot entry, which replaces that menu.
           type: string
          iso:
           description: "Build an ISO: NAME.iso."
           type: boolean
          kairosRelease:
           description: "Changes to /etc/kairos-release of the images: lines of KEY=value, which leave other keys unchanged, or one word, which becomes the KAIROS_VERSION and KAIROS_RELEASE."
           type: string
          netboot:
           description: "Build the files for network boot: NAME-kernel, NAME-initrd and NAME.squashfs."
           type: boolean
          netbootURL:
           description: URL from which machines download the files for network boot. If set, the iPXE script NAME.ipxe is built too.
           maxLength: 2048
           type: string
          osRelease:
           description: "Changes to /etc/os-release of the images: lines of KEY=value, which leave other keys unchanged, or one word, which becomes the IMAGE_ID."
           type: string
          overlayISOVolume:
           description: Name of a volume in spec.volumes whose files are copied over the ISO.
           maxLength: 63
           type: string
          overlayRootfsVolume:
           description: Name of a volume in spec.volumes whose files are copied over the root file system.
           maxLength: 63
           type: string
          qcow2:
           description: "Build a disk image for QEMU: NAME.qcow2. It is the raw disk image without its empty blocks. nameOverride.cloudImage and resources.cloudImage apply to it too."
           type: boolean
          rootfsVolume:
           description: "Name of a volume in spec.volumes that holds the unpacked root file system and the build's temporary files, instead of the node's disk. Builds can share it: each uses a directory of its own, and removes it at its end."
           maxLength: 63
           type: string
          uki:
           description: Build signed images for Trusted Boot. With image.push, the pushed image also has the signed files in /trusted-boot, so that a NodeOpUpgrade can install it.
           properties:
            container:
             description: "Build a container image for kairos-agent upgrade, not for a NodeOpUpgrade: NAME-uki.tar."
             type: boolean
            efi:
             description: "Build a directory with the EFI files: NAME-uki."
             type: boolean
            iso:
             description: "Build an ISO: NAME-uki.iso."
             type: boolean
            keysVolume:
             description: "Name of a volume in spec.volumes with the keys: PK.auth, KEK.auth, db.auth, db.key, db.pem and tpm2-pcr-private.pem. If not set: the keys that the controller is configured with."
             maxLength: 63
             type: string
           type: object
          volume:
           description: "Name of a volume in spec.volumes for the built files. If not set: the PersistentVolumeClaim NAME-artifacts, which is created for them."
           maxLength: 63
           type: string
         type: object
         x-kubernetes-validations:
          - 
           message: disk.bootActive needs a disk image; set cloudImage, qcow2, azureImage or gceImage
           optionalOldSelf: true
           rule: (!self.?disk.?bootActive.orValue(false) || (self.?cloudImage.orValue(false) || self.?qcow2.orValue(false)) || (self.?azureImage.orValue(false) || self.?gceImage.orValue(false))) || oldSelf.hasValue() && oldSelf.value() == self
          - 
           message: disk.bios works only for cloudImage and qcow2; set one of them, and build azureImage and gceImage in another OSArtifact
           optionalOldSelf: true
           rule: (!self.?disk.?bios.orValue(false) || (self.?cloudImage.orValue(false) || self.?qcow2.orValue(false)) && !(self.?azureImage.orValue(false) || self.?gceImage.orValue(false))) || oldSelf.hasValue() && oldSelf.value() == self
        azureImage:
         description: "Build a disk image for Azure: NAME.vhd. Flat form of artifacts.azureImage."
         type: boolean
        baseImageDockerfile:
         description: A Secret with the Dockerfile to build. The default key is "Dockerfile". Flat form of image.ociSpec.ref.
         properties:
          key:
           description: The key in the Secret.
           maxLength: 253
           type: string
          name:
           description: The name of the Secret.
           maxLength: 253
           type: string
         required:
          - name
         type: object
        baseImageName:
         description: An image to convert to a Kairos image. Ignored if baseImageDockerfile is set. Flat form of image.buildOptions.baseImage.
         maxLength: 1024
         type: string
        bundles:
         description: Images of bundles whose files are copied over the root file system. Flat form of artifacts.bundles.
         items:
          type: string
         type: array
        cloudConfigRef:
         description: A Secret with the cloud config to include in the images. The default key is "cloud-config.yaml". Flat form of artifacts.cloudConfigRef.
         properties:
          key:
           description: The key in the Secret.
           maxLength: 253
           type: string
          name:
           description: The name of the Secret.
           maxLength: 253
           type: string
         required:
          - name
         type: object
        cloudImage:
         description: "Build a raw disk image: NAME.raw. Flat form of artifacts.cloudImage."
         type: boolean
        diskSize:
         description: "Size of the disk images: a whole number of MiB, or a number with a unit such as \"10Gi\". If not set: status.minDiskSize. Flat form of artifacts.diskSize."
         maxLength: 32
         type: string
         x-kubernetes-validations:
          - 
           message: diskSize is not a size; write a number with M, G, T, Mi, Gi or Ti, for example "16Gi"
           optionalOldSelf: true
           rule: (self.matches('^((0[.][0-9]+|[1-9][0-9]*([.][0-9]+)?)( ?[MGTmgt][Ii]?[Bb]?)?)?$')) || oldSelf.hasValue() && oldSelf.value() == self
        dockerfileTemplateValues:
         additionalProperties:
          type: string
         description: Values for the Dockerfile template, which take precedence over those in dockerfileTemplateValuesFrom. Flat form of image.ociSpec.templateValues.
         type: object
        dockerfileTemplateValuesFrom:
         description: A Secret whose entries are values for the Dockerfile template. Flat form of image.ociSpec.templateValuesFrom.
         properties:
          key:
           description: The key in the Secret.
           maxLength: 253
           type: string
          name:
           description: The name of the Secret.
           maxLength: 253
           type: string
         required:
          - name
         type: object
        exporters:
         description: Specs of Jobs that run once the files are built, for example to upload them. Each Job gets a read-only volume named "artifacts" with the files, which its containers can mount, and after a push the variable PUSHED_IMAGE with status.image. The default backoffLimit is 0.
         items:
          properties:
           activeDeadlineSeconds:
            description: Specifies the duration in seconds relative to the startTime that the job may be continuously active before the system tries to terminate it; value must be positive integer.
            format: int64
            type: integer
           backoffLimit:
            description: Specifies the number of retries before marking this job failed.
            format: int32
            type: integer
           backoffLimitPerIndex:
            description: Specifies the limit for the number of retries within an index before marking this index as failed.
            format: int32
            type: integer
           completionMode:
            description: completionMode specifies how Pod completions are tracked.
            type: string
           completions:
            description: Specifies the desired number of successfully finished pods the job should be run with.
            format: int32
            type: integer
           managedBy:
            description: ManagedBy field indicates the controller that manages a Job.
            type: string
           manualSelector:
            description: manualSelector controls generation of pod labels and pod selectors.
            type: boolean
           maxFailedIndexes:
            description: Specifies the maximal number of failed indexes before marking the Job as failed, when backoffLimitPerIndex is set.
            format: int32
            type: integer
           parallelism:
            description: Specifies the maximum desired number of pods the job should run at any given time.
            format: int32
            type: integer
           podFailurePolicy:
            description: Specifies the policy of handling failed pods.
            properties:
             rules:
              items:
               properties:
                action:
                 type: string
                onExitCodes:
                 properties:
                  containerName:
                   type: string
                  operator:
                   type: string
                  values:
                   items:
                    format: int32
                    type: integer
                   type: array
                 required:
                  - operator
                  - values
                 type: object
                onPodConditions:
                 items:
                  properties:
                   status:
                    type: string
                   type:
                    type: string
                  required:
                   - type
                  type: object
                 type: array
               required:
                - action
               type: object
              type: array
            required:
             - rules
            type: object
           podReplacementPolicy:
            description: podReplacementPolicy specifies when to create replacement Pods.
            type: string
           scheduling:
            description: scheduling defines the Workload-aware Scheduling configuration for this Job.
            properties:
             disruptionMode:
              properties:
               all:
                type: object
               single:
                type: object
              type: object
             resourceClaims:
              items:
               properties:
                name:
                 type: string
                resourceClaimName:
                 type: string
                resourceClaimTemplateName:
                 type: string
               required:
                - name
               type: object
              type: array
             schedulingConstraints:
              properties:
               topology:
                items:
                 properties:
                  key:
                   type: string
                 required:
                  - key
                 type: object
                type: array
              type: object
             schedulingPolicy:
              properties:
               basic:
                type: object
               gang:
                properties:
                 minCount:
                  format: int32
                  type: integer
                type: object
              type: object
            type: object
           selector:
            description: A label query over pods that should match the pod count.
            properties:
             matchExpressions:
              items:
               properties:
                key:
                 type: string
                operator:
                 type: string
                values:
                 items:
                  type: string
                 type: array
               required:
                - key
                - operator
               type: object
              type: array
             matchLabels:
              additionalProperties:
               type: string
              type: object
            type: object
           successPolicy:
            description: successPolicy specifies the policy when the Job can be declared as succeeded.
            properties:
             rules:
              items:
               properties:
                succeededCount:
                 format: int32
                 type: integer
                succeededIndexes:
                 type: string
               type: object
              type: array
            required:
             - rules
            type: object
           suspend:
            description: suspend specifies whether the Job controller should create Pods or not.
            type: boolean
           template:
            description: Describes the pod that will be created when executing a job.
            properties:
             metadata:
              properties:
               annotations:
                additionalProperties:
                 type: string
                type: object
               creationTimestamp:
                format: date-time
                type: string
               finalizers:
                items:
                 type: string
                type: array
               generateName:
                type: string
               labels:
                additionalProperties:
                 type: string
                type: object
               name:
                type: string
               namespace:
                type: string
              type: object
             spec:
              properties:
               activeDeadlineSeconds:
                format: int64
                type: integer
               affinity:
                properties:
                 nodeAffinity:
                  properties:
                   preferredDuringSchedulingIgnoredDuringExecution:
                    items:
                     properties:
                      preference:
                       properties:
                        matchExpressions:
                         items:
                          properties:
                           key:
                            type: string
                           operator:
                            type: string
                           values:
                            items:
                             type: string
                            type: array
                          required:
                           - key
                           - operator
                          type: object
                         type: array
                        matchFields:
                         items:
                          properties:
                           key:
                            type: string
                           operator:
                            type: string
                           values:
                            items:
                             type: string
                            type: array
                          required:
                           - key
                           - operator
                          type: object
                         type: array
                       type: object
                      weight:
                       format: int32
                       type: integer
                     required:
                      - preference
                      - weight
                     type: object
                    type: array
                   requiredDuringSchedulingIgnoredDuringExecution:
                    properties:
                     nodeSelectorTerms:
                      items:
                       properties:
                        matchExpressions:
                         items:
                          properties:
                           key:
                            type: string
                           operator:
                            type: string
                           values:
                            items:
                             type: string
                            type: array
                          required:
                           - key
                           - operator
                          type: object
                         type: array
                        matchFields:
                         items:
                          properties:
                           key:
                            type: string
                           operator:
                            type: string
                           values:
                            items:
                             type: string
                            type: array
                          required:
                           - key
                           - operator
                          type: object
                         type: array
                       type: object
                      type: array
                    required:
                     - nodeSelectorTerms
                    type: object
                  type: object
                 podAffinity:
                  properties:
                   preferredDuringSchedulingIgnoredDuringExecution:
                    items:
                     properties:
                      podAffinityTerm:
                       properties:
                        labelSelector:
                         properties:
                          matchExpressions:
                           items:
                            properties:
                             key:
                              type: string
                             operator:
                              type: string
                             values:
                              items:
                               type: string
                              type: array
                            required:
                             - key
                             - operator
                            type: object
                           type: array
                          matchLabels:
                           additionalProperties:
                            type: string
                           type: object
                         type: object
                        matchLabelKeys:
                         items:
                          type: string
                         type: array
                        mismatchLabelKeys:
                         items:
                          type: string
                         type: array
                        namespaceSelector:
                         properties:
                          matchExpressions:
                           items:
                            properties:
                             key:
                              type: string
                             operator:
                              type: string
                             values:
                              items:
                               type: string
                              type: array
                            required:
                             - key
                             - operator
                            type: object
                           type: array
                          matchLabels:
                           additionalProperties:
                            type: string
                           type: object
                         type: object
                        namespaces:
                         items:
                          type: string
                         type: array
                        topologyKey:
                         type: string
                       required:
                        - topologyKey
                       type: object
                      weight:
                       format: int32
                       type: integer
                     required:
                      - podAffinityTerm
                      - weight
                     type: object
                    type: array
                   requiredDuringSchedulingIgnoredDuringExecution:
                    items:
                     properties:
                      labelSelector:
                       properties:
                        matchExpressions:
                         items:
                          properties:
                           key:
                            type: string
                           operator:
                            type: string
                           values:
                            items:
                             type: string
                            type: array
                          required:
                           - key
                           - operator
                          type: object
                         type: array
                        matchLabels:
                         additionalProperties:
                          type: string
                         type: object
                       type: object
                      matchLabelKeys:
                       items:
                        type: string
                       type: array
                      mismatchLabelKeys:
                       items:
                        type: string
                       type: array
                      namespaceSelector:
                       properties:
                        matchExpressions:
                         items:
                          properties:
                           key:
                            type: string
                           operator:
                            type: string
                           values:
                            items:
                             type: string
                            type: array
                          required:
                           - key
                           - operator
                          type: object
                         type: array
                        matchLabels:
                         additionalProperties:
                          type: string
                         type: object
                       type: object
                      namespaces:
                       items:
                        type: string
                       type: array
                      topologyKey:
                       type: string
                     required:
                      - topologyKey
                     type: object
                    type: array
                  type: object
                 podAntiAffinity:
                  properties:
                   preferredDuringSchedulingIgnoredDuringExecution:
                    items:
                     properties:
                      podAffinityTerm:
                       properties:
                        labelSelector:
                         properties:
                          matchExpressions:
                           items:
                            properties:
                             key:
                              type: string
                             operator:
                              type: string
                             values:
                              items:
                               type: string
                              type: array
                            required:
                             - key
                             - operator
                            type: object
                           type: array
                          matchLabels:
                           additionalProperties:
                            type: string
                           type: object
                         type: object
                        matchLabelKeys:
                         items:
                          type: string
                         type: array
                        mismatchLabelKeys:
                         items:
                          type: string
                         type: array
                        namespaceSelector:
                         properties:
                          matchExpressions:
                           items:
                            properties:
                             key:
                              type: string
                             operator:
                              type: string
                             values:
                              items:
                               type: string
                              type: array
                            required:
                             - key
                             - operator
                            type: object
                           type: array
                          matchLabels:
                           additionalProperties:
                            type: string
                           type: object
                         type: object
                        namespaces:
                         items:
                          type: string
                         type: array
                        topologyKey:
                         type: string
                       required:
                        - topologyKey
                       type: object
                      weight:
                       format: int32
                       type: integer
                     required:
                      - podAffinityTerm
                      - weight
                     type: object
                    type: array
                   requiredDuringSchedulingIgnoredDuringExecution:
                    items:
                     properties:
                      labelSelector:
                       properties:
                        matchExpressions:
                         items:
                          properties:
                           key:
                            type: string
                           operator:
                            type: string
                           values:
                            items:
                             type: string
                            type: array
                          required:
                           - key
                           - operator
                          type: object
                         type: array
                        matchLabels:
                         additionalProperties:
                          type: string
                         type: object
                       type: object
                      matchLabelKeys:
                       items:
                        type: string
                       type: array
                      mismatchLabelKeys:
                       items:
                        type: string
                       type: array
                      namespaceSelector:
                       properties:
                        matchExpressions:
                         items:
                          properties:
                           key:
                            type: string
                           operator:
                            type: string
                           values:
                            items:
                             type: string
                            type: array
                          required:
                           - key
                           - operator
                          type: object
                         type: array
                        matchLabels:
                         additionalProperties:
                          type: string
                         type: object
                       type: object
                      namespaces:
                       items:
                        type: string
                       type: array
                      topologyKey:
                       type: string
                     required:
                      - topologyKey
                     type: object
                    type: array
                  type: object
                type: object
               automountServiceAccountToken:
                type: boolean
               containers:
                items:
                 properties:
                  args:
                   items:
                    type: string
                   type: array
                  command:
                   items:
                    type: string
                   type: array
                  env:
                   items:
                    properties:
                     name:
                      type: string
                     value:
                      type: string
                     valueFrom:
                      properties:
                       configMapKeyRef:
                        properties:
                         key:
                          type: string
                         name:
                          type: string
                         optional:
                          type: boolean
                        required:
                         - key
                         - name
                        type: object
                       fieldRef:
                        properties:
                         apiVersion:
                          type: string
                         fieldPath:
                          type: string
                        required:
                         - fieldPath
                        type: object
                       fileKeyRef:
                        properties:
                         key:
                          type: string
                         optional:
                          type: boolean
                         path:
                          type: string
                         volumeName:
                          type: string
                        required:
                         - key
                         - path
                         - volumeName
                        type: object
                       resourceFieldRef:
                        properties:
                         containerName:
                          type: string
                         divisor:
                          x-kubernetes-int-or-string: true
                         resource:
                          type: string
                        required:
                         - resource
                        type: object
                       secretKeyRef:
                        properties:
                         key:
                          type: string
                         name:
                          type: string
                         optional:
                          type: boolean
                        required:
                         - key
                         - name
                        type: object
                      type: object
                    required:
                     - name
                    type: object
                   type: array
                  envFrom:
                   items:
                    properties:
                     configMapRef:
                      properties:
                       name:
                        type: string
                       optional:
                        type: boolean
                      required:
                       - name
                      type: object
                     prefix:
                      type: string
                     secretRef:
                      properties:
                       name:
                        type: string
                       optional:
                        type: boolean
                      required:
                       - name
                      type: object
                    type: object
                   type: array
                  image:
                   type: string
                  imagePullPolicy:
                   type: string
                  lifecycle:
                   properties:
                    postStart:
                     properties:
                      exec:
                       properties:
                        command:
                         items:
                          type: string
                         type: array
                       type: object
                      httpGet:
                       properties:
                        host:
                         type: string
                        httpHeaders:
                         items:
                          properties:
                           name:
                            type: string
                           value:
                            type: string
                          required:
                           - name
                           - value
                          type: object
                         type: array
                        path:
                         type: string
                        port:
                         x-kubernetes-int-or-string: true
                        protocol:
                         type: string
                        scheme:
                         type: string
                       required:
                        - port
                       type: object
                      sleep:
                       properties:
                        seconds:
                         format: int64
                         type: integer
                       required:
                        - seconds
                       type: object
                      tcpSocket:
                       properties:
                        host:
                         type: string
                        port:
                         x-kubernetes-int-or-string: true
                       required:
                        - port
                       type: object
                     type: object
                    preStop:
                     properties:
                      exec:
                       properties:
                        command:
                         items:
                          type: string
                         type: array
                       type: object
                      httpGet:
                       properties:
                        host:
                         type: string
                        httpHeaders:
                         items:
                          properties:
                           name:
                            type: string
                           value:
                            type: string
                          required:
                           - name
                           - value
                          type: object
                         type: array
                        path:
                         type: string
                        port:
                         x-kubernetes-int-or-string: true
                        protocol:
                         type: string
                        scheme:
                         type: string
                       required:
                        - port
                       type: object
                      sleep:
                       properties:
                        seconds:
                         format: int64
                         type: integer
                       required:
                        - seconds
                       type: object
                      tcpSocket:
                       properties:
                        host:
                         type: string
                        port:
                         x-kubernetes-int-or-string: true
                       required:
                        - port
                       type: object
                     type: object
                    stopSignal:
                     type: string
                   type: object
                  livenessProbe:
                   properties:
                    exec:
                     properties:
                      command:
                       items:
                        type: string
                       type: array
                     type: object
                    failureThreshold:
                     format: int32
                     type: integer
                    grpc:
                     properties:
                      mode:
                       type: string
                      port:
                       format: int32
                       type: integer
                      service:
                       type: string
                     required:
                      - port
                     type: object
                    httpGet:
                     properties:
                      host:
                       type: string
                      httpHeaders:
                       items:
                        properties:
                         name:
                          type: string
                         value:
                          type: string
                        required:
                         - name
                         - value
                        type: object
                       type: array
                      path:
                       type: string
                      port:
                       x-kubernetes-int-or-string: true
                      protocol:
                       type: string
                      scheme:
                       type: string
                     required:
                      - port
                     type: object
                    initialDelaySeconds:
                     format: int32
                     type: integer
                    periodSeconds:
                     format: int32
                     type: integer
                    successThreshold:
                     format: int32
                     type: integer
                    tcpSocket:
                     properties:
                      host:
                       type: string
                      port:
                       x-kubernetes-int-or-string: true
                     required:
                      - port
                     type: object
                    terminationGracePeriodSeconds:
                     format: int64
                     type: integer
                    timeoutSeconds:
                     format: int32
                     type: integer
                   type: object
                  name:
                   type: string
                  ports:
                   items:
                    properties:
                     containerPort:
                      format: int32
                      type: integer
                     hostIP:
                      type: string
                     hostPort:
                      format: int32
                      type: integer
                     name:
                      type: string
                     protocol:
                      type: string
                    required:
                     - containerPort
                    type: object
                   type: array
                  readinessProbe:
                   properties:
                    exec:
                     properties:
                      command:
                       items:
                        type: string
                       type: array
                     type: object
                    failureThreshold:
                     format: int32
                     type: integer
                    grpc:
                     properties:
                      mode:
                       type: string
                      port:
                       format: int32
                       type: integer
                      service:
                       type: string
                     required:
                      - port
                     type: object
                    httpGet:
                     properties:
                      host:
                       type: string
                      httpHeaders:
                       items:
                        properties:
                         name:
                          type: string
                         value:
                          type: string
                        required:
                         - name
                         - value
                        type: object
                       type: array
                      path:
                       type: string
                      port:
                       x-kubernetes-int-or-string: true
                      protocol:
                       type: string
                      scheme:
                       type: string
                     required:
                      - port
                     type: object
                    initialDelaySeconds:
                     format: int32
                     type: integer
                    periodSeconds:
                     format: int32
                     type: integer
                    successThreshold:
                     format: int32
                     type: integer
                    tcpSocket:
                     properties:
                      host:
                       type: string
                      port:
                       x-kubernetes-int-or-string: true
                     required:
                      - port
                     type: object
                    terminationGracePeriodSeconds:
                     format: int64
                     type: integer
                    timeoutSeconds:
                     format: int32
                     type: integer
                   type: object
                  resizePolicy:
                   items:
                    properties:
                     resourceName:
                      type: string
                     restartPolicy:
                      type: string
                    required:
                     - resourceName
                     - restartPolicy
                    type: object
                   type: array
                  resources:
                   properties:
                    claims:
                     items:
                      properties:
                       name:
                        type: string
                       request:
                        type: string
                      required:
                       - name
                      type: object
                     type: array
                    limits:
                     additionalProperties:
                      x-kubernetes-int-or-string: true
                     type: object
                    requests:
                     additionalProperties:
                      x-kubernetes-int-or-string: true
                     type: object
                   type: object
                  restartPolicy:
                   type: string
                  restartPolicyRules:
                   items:
                    properties:
                     action:
                      type: string
                     exitCodes:
                      properties:
                       operator:
                        type: string
                       values:
                        items:
                         format: int32
                         type: integer
                        type: array
                      required:
                       - operator
                      type: object
                    required:
                     - action
                    type: object
                   type: array
                  securityContext:
                   properties:
                    allowPrivilegeEscalation:
                     type: boolean
                    appArmorProfile:
                     properties:
                      localhostProfile:
                       type: string
                      type:
                       type: string
                     required:
                      - type
                     type: object
                    capabilities:
                     properties:
                      add:
                       items:
                        type: string
                       type: array
                      drop:
                       items:
                        type: string
                       type: array
                     type: object
                    privileged:
                     type: boolean
                    procMount:
                     type: string
                    readOnlyRootFilesystem:
                     type: boolean
                    runAsGroup:
                     format: int64
                     type: integer
                    runAsNonRoot:
                     type: boolean
                    runAsUser:
                     format: int64
                     type: integer
                    seLinuxOptions:
                     properties:
                      level:
                       type: string
                      role:
                       type: string
                      type:
                       type: string
                      user:
                       type: string
                     type: object
                    seccompProfile:
                     properties:
                      localhostProfile:
                       type: string
                      type:
                       type: string
                     required:
                      - type
                     type: object
                    windowsOptions:
                     properties:
                      gmsaCredentialSpec:
                       type: string
                      gmsaCredentialSpecName:
                       type: string
                      hostProcess:
                       type: boolean
                      runAsUserName:
                       type: string
                     type: object
                   type: object
                  startupProbe:
                   properties:
                    exec:
                     properties:
                      command:
                       items:
                        type: string
                       type: array
                     type: object
                    failureThreshold:
                     format: int32
                     type: integer
                    grpc:
                     properties:
                      mode:
                       type: string
                      port:
                       format: int32
                       type: integer
                      service:
                       type: string
                     required:
                      - port
                     type: object
                    httpGet:
                     properties:
                      host:
                       type: string
                      httpHeaders:
                       items:
                        properties:
                         name:
                          type: string
                         value:
                          type: string
                        required:
                         - name
                         - value
                        type: object
                       type: array
                      path:
                       type: string
                      port:
                       x-kubernetes-int-or-string: true
                      protocol:
                       type: string
                      scheme:
                       type: string
                     required:
                      - port
                     type: object
                    initialDelaySeconds:
                     format: int32
                     type: integer
                    periodSeconds:
                     format: int32
                     type: integer
                    successThreshold:
                     format: int32
                     type: integer
                    tcpSocket:
                     properties:
                      host:
                       type: string
                      port:
                       x-kubernetes-int-or-string: true
                     required:
                      - port
                     type: object
                    terminationGracePeriodSeconds:
                     format: int64
                     type: integer
                    timeoutSeconds:
                     format: int32
                     type: integer
                   type: object
                  stdin:
                   type: boolean
                  stdinOnce:
                   type: boolean
                  terminationMessagePath:
                   type: string
                  terminationMessagePolicy:
                   type: string
                  tty:
                   type: boolean
                  volumeDevices:
                   items:
                    properties:
                     devicePath:
                      type: string
                     name:
                      type: string
                    required:
                     - devicePath
                     - name
                    type: object
                   type: array
                  volumeMounts:
                   items:
                    properties:
                     bindMountOptions:
                      items:
                       type: string
                      type: array
                     mountPath:
                      type: string
                     mountPropagation:
                      type: string
                     name:
                      type: string
                     readOnly:
                      type: boolean
                     recursiveReadOnly:
                      type: string
                     subPath:
                      type: string
                     subPathExpr:
                      type: string
                    required:
                     - mountPath
                     - name
                    type: object
                   type: array
                  workingDir:
                   type: string
                 required:
                  - name
                 type: object
                type: array
               dnsConfig:
                properties:
                 nameservers:
                  items:
                   type: string
                  type: array
                 options:
                  items:
                   properties:
                    name:
                     type: string
                    value:
                     type: string
                   type: object
                  type: array
                 searches:
                  items:
                   type: string
                  type: array
                type: object
               dnsPolicy:
                type: string
               enableServiceLinks:
                type: boolean
               ephemeralContainers:
                items:
                 properties:
                  args:
                   items:
                    type: string
                   type: array
                  command:
                   items:
                    type: string
                   type: array
                  env:
                   items:
                    properties:
                     name:
                      type: string
                     value:
                      type: string
                     valueFrom:
                      properties:
                       configMapKeyRef:
                        properties:
                         key:
                          type: string
                         name:
                          type: string
                         optional:
                          type: boolean
                        required:
                         - key
                         - name
                        type: object
                       fieldRef:
                        properties:
                         apiVersion:
                          type: string
                         fieldPath:
                          type: string
                        required:
                         - fieldPath
                        type: object
                       fileKeyRef:
                        properties:
                         key:
                          type: string
                         optional:
                          type: boolean
                         path:
                          type: string
                         volumeName:
                          type: string
                        required:
                         - key
                         - path
                         - volumeName
                        type: object
                       resourceFieldRef:
                        properties:
                         containerName:
                          type: string
                         divisor:
                          x-kubernetes-int-or-string: true
                         resource:
                          type: string
                        required:
                         - resource
                        type: object
                       secretKeyRef:
                        properties:
                         key:
                          type: string
                         name:
                          type: string
                         optional:
                          type: boolean
                        required:
                         - key
                         - name
                        type: object
                      type: object
                    required:
                     - name
                    type: object
                   type: array
                  envFrom:
                   items:
                    properties:
                     configMapRef:
                      properties:
                       name:
                        type: string
                       optional:
                        type: boolean
                      required:
                       - name
                      type: object
                     prefix:
                      type: string
                     secretRef:
                      properties:
                       name:
                        type: string
                       optional:
                        type: boolean
                      required:
                       - name
                      type: object
                    type: object
                   type: array
                  image:
                   type: string
                  imagePullPolicy:
                   type: string
                  lifecycle:
                   properties:
                    postStart:
                     properties:
                      exec:
                       properties:
                        command:
                         items:
                          type: string
                         type: array
                       type: object
                      httpGet:
                       properties:
                        host:
                         type: string
                        httpHeaders:
                         items:
                          properties:
                           name:
                            type: string
                           value:
                            type: string
                          required:
                           - name
                           - value
                          type: object
                         type: array
                        path:
                         type: string
                        port:
                         x-kubernetes-int-or-string: true
                        protocol:
                         type: string
                        scheme:
                         type: string
                       required:
                        - port
                       type: object
                      sleep:
                       properties:
                        seconds:
                         format: int64
                         type: integer
                       required:
                        - seconds
                       type: object
                      tcpSocket:
                       properties:
                        host:
                         type: string
                        port:
                         x-kubernetes-int-or-string: true
                       required:
                        - port
                       type: object
                     type: object
                    preStop:
                     properties:
                      exec:
                       properties:
                        command:
                         items:
                          type: string
                         type: array
                       type: object
                      httpGet:
                       properties:
                        host:
                         type: string
                        httpHeaders:
                         items:
                          properties:
                           name:
                            type: string
                           value:
                            type: string
                          required:
                           - name
                           - value
                          type: object
                         type: array
                        path:
                         type: string
                        port:
                         x-kubernetes-int-or-string: true
                        protocol:
                         type: string
                        scheme:
                         type: string
                       required:
                        - port
                       type: object
                      sleep:
                       properties:
                        seconds:
                         format: int64
                         type: integer
                       required:
                        - seconds
                       type: object
                      tcpSocket:
                       properties:
                        host:
                         type: string
                        port:
                         x-kubernetes-int-or-string: true
                       required:
                        - port
                       type: object
                     type: object
                    stopSignal:
                     type: string
                   type: object
                  livenessProbe:
                   properties:
                    exec:
                     properties:
                      command:
                       items:
                        type: string
                       type: array
                     type: object
                    failureThreshold:
                     format: int32
                     type: integer
                    grpc:
                     properties:
                      mode:
                       type: string
                      port:
                       format: int32
                       type: integer
                      service:
                       type: string
                     required:
                      - port
                     type: object
                    httpGet:
                     properties:
                      host:
                       type: string
                      httpHeaders:
                       items:
                        properties:
                         name:
                          type: string
                         value:
                          type: string
                        required:
                         - name
                         - value
                        type: object
                       type: array
                      path:
                       type: string
                      port:
                       x-kubernetes-int-or-string: true
                      protocol:
                       type: string
                      scheme:
                       type: string
                     required:
                      - port
                     type: object
                    initialDelaySeconds:
                     format: int32
                     type: integer
                    periodSeconds:
                     format: int32
                     type: integer
                    successThreshold:
                     format: int32
                     type: integer
                    tcpSocket:
                     properties:
                      host:
                       type: string
                      port:
                       x-kubernetes-int-or-string: true
                     required:
                      - port
                     type: object
                    terminationGracePeriodSeconds:
                     format: int64
                     type: integer
                    timeoutSeconds:
                     format: int32
                     type: integer
                   type: object
                  name:
                   type: string
                  ports:
                   items:
                    properties:
                     containerPort:
                      format: int32
                      type: integer
                     hostIP:
                      type: string
                     hostPort:
                      format: int32
                      type: integer
                     name:
                      type: string
                     protocol:
                      type: string
                    required:
                     - containerPort
                    type: object
                   type: array
                  readinessProbe:
                   properties:
                    exec:
                     properties:
                      command:
                       items:
                        type: string
                       type: array
                     type: object
                    failureThreshold:
                     format: int32
                     type: integer
                    grpc:
                     properties:
                      mode:
                       type: string
                      port:
                       format: int32
                       type: integer
                      service:
                       type: string
                     required:
                      - port
                     type: object
                    httpGet:
                     properties:
                      host:
                       type: string
                      httpHeaders:
                       items:
                        properties:
                         name:
                          type: string
                         value:
                          type: string
                        required:
                         - name
                         - value
                        type: object
                       type: array
                      path:
                       type: string
                      port:
                       x-kubernetes-int-or-string: true
                      protocol:
                       type: string
                      scheme:
                       type: string
                     required:
                      - port
                     type: object
                    initialDelaySeconds:
                     format: int32
                     type: integer
                    periodSeconds:
                     format: int32
                     type: integer
                    successThreshold:
                     format: int32
                     type: integer
                    tcpSocket:
                     properties:
                      host:
                       type: string
                      port:
                       x-kubernetes-int-or-string: true
                     required:
                      - port
                     type: object
                    terminationGracePeriodSeconds:
                     format: int64
                     type: integer
                    timeoutSeconds:
                     format: int32
                     type: integer
                   type: object
                  resizePolicy:
                   items:
                    properties:
                     resourceName:
                      type: string
                     restartPolicy:
                      type: string
                    required:
                     - resourceName
                     - restartPolicy
                    type: object
                   type: array
                  resources:
                   properties:
                    claims:
                     items:
                      properties:
                       name:
                        type: string
                       request:
                        type: string
                      required:
                       - name
                      type: object
                     type: array
                    limits:
                     additionalProperties:
                      x-kubernetes-int-or-string: true
                     type: object
                    requests:
                     additionalProperties:
                      x-kubernetes-int-or-string: true
                     type: object
                   type: object
                  restartPolicy:
                   type: string
                  restartPolicyRules:
                   items:
                    properties:
                     action:
                      type: string
                     exitCodes:
                      properties:
                       operator:
                        type: string
                       values:
                        items:
                         format: int32
                         type: integer
                        type: array
                      required:
                       - operator
                      type: object
                    required:
                     - action
                    type: object
                   type: array
                  securityContext:
                   properties:
                    allowPrivilegeEscalation:
                     type: boolean
                    appArmorProfile:
                     properties:
                      localhostProfile:
                       type: string
                      type:
                       type: string
                     required:
                      - type
                     type: object
                    capabilities:
                     properties:
                      add:
                       items:
                        type: string
                       type: array
                      drop:
                       items:
                        type: string
                       type: array
                     type: object
                    privileged:
                     type: boolean
                    procMount:
                     type: string
                    readOnlyRootFilesystem:
                     type: boolean
                    runAsGroup:
                     format: int64
                     type: integer
                    runAsNonRoot:
                     type: boolean
                    runAsUser:
                     format: int64
                     type: integer
                    seLinuxOptions:
                     properties:
                      level:
                       type: string
                      role:
                       type: string
                      type:
                       type: string
                      user:
                       type: string
                     type: object
                    seccompProfile:
                     properties:
                      localhostProfile:
                       type: string
                      type:
                       type: string
                     required:
                      - type
                     type: object
                    windowsOptions:
                     properties:
                      gmsaCredentialSpec:
                       type: string
                      gmsaCredentialSpecName:
                       type: string
                      hostProcess:
                       type: boolean
                      runAsUserName:
                       type: string
                     type: object
                   type: object
                  startupProbe:
                   properties:
                    exec:
                     properties:
                      command:
                       items:
                        type: string
                       type: array
                     type: object
                    failureThreshold:
                     format: int32
                     type: integer
                    grpc:
                     properties:
                      mode:
                       type: string
                      port:
                       format: int32
                       type: integer
                      service:
                       type: string
                     required:
                      - port
                     type: object
                    httpGet:
                     properties:
                      host:
                       type: string
                      httpHeaders:
                       items:
                        properties:
                         name:
                          type: string
                         value:
                          type: string
                        required:
                         - name
                         - value
                        type: object
                       type: array
                      path:
                       type: string
                      port:
                       x-kubernetes-int-or-string: true
                      protocol:
                       type: string
                      scheme:
                       type: string
                     required:
                      - port
                     type: object
                    initialDelaySeconds:
                     format: int32
                     type: integer
                    periodSeconds:
                     format: int32
                     type: integer
                    successThreshold:
                     format: int32
                     type: integer
                    tcpSocket:
                     properties:
                      host:
                       type: string
                      port:
                       x-kubernetes-int-or-string: true
                     required:
                      - port
                     type: object
                    terminationGracePeriodSeconds:
                     format: int64
                     type: integer
                    timeoutSeconds:
                     format: int32
                     type: integer
                   type: object
                  stdin:
                   type: boolean
                  stdinOnce:
                   type: boolean
                  targetContainerName:
                   type: string
                  terminationMessagePath:
                   type: string
                  terminationMessagePolicy:
                   type: string
                  tty:
                   type: boolean
                  volumeDevices:
                   items:
                    properties:
                     devicePath:
                      type: string
                     name:
                      type: string
                    required:
                     - devicePath
                     - name
                    type: object
                   type: array
                  volumeMounts:
                   items:
                    properties:
                     bindMountOptions:
                      items:
                       type: string
                      type: array
                     mountPath:
                      type: string
                     mountPropagation:
                      type: string
                     name:
                      type: string
                     readOnly:
                      type: boolean
                     recursiveReadOnly:
                      type: string
                     subPath:
                      type: string
                     subPathExpr:
                      type: string
                    required:
                     - mountPath
                     - name
                    type: object
                   type: array
                  workingDir:
                   type: string
                 required:
                  - name
                 type: object
                type: array
               evictionResponders:
                items:
                 properties:
                  name:
                   type: string
                  priority:
                   format: int32
                   type: integer
                 required:
                  - name
                  - priority
                 type: object
                type: array
               hostAliases:
                items:
                 properties:
                  hostnames:
                   items:
                    type: string
                   type: array
                  ip:
                   type: string
                 required:
                  - ip
                 type: object
                type: array
               hostIPC:
                type: boolean
               hostNetwork:
                type: boolean
               hostPID:
                type: boolean
               hostUsers:
                type: boolean
               hostname:
                type: string
               hostnameOverride:
                type: string
               imagePullSecrets:
                items:
                 properties:
                  name:
                   type: string
                 required:
                  - name
                 type: object
                type: array
               initContainers:
                items:
                 properties:
                  args:
                   items:
                    type: string
                   type: array
                  command:
                   items:
                    type: string
                   type: array
                  env:
                   items:
                    properties:
                     name:
                      type: string
                     value:
                      type: string
                     valueFrom:
                      properties:
                       configMapKeyRef:
                        properties:
                         key:
                          type: string
                         name:
                          type: string
                         optional:
                          type: boolean
                        required:
                         - key
                         - name
                        type: object
                       fieldRef:
                        properties:
                         apiVersion:
                          type: string
                         fieldPath:
                          type: string
                        required:
                         - fieldPath
                        type: object
                       fileKeyRef:
                        properties:
                         key:
                          type: string
                         optional:
                          type: boolean
                         path:
                          type: string
                         volumeName:
                          type: string
                        required:
                         - key
                         - path
                         - volumeName
                        type: object
                       resourceFieldRef:
                        properties:
                         containerName:
                          type: string
                         divisor:
                          x-kubernetes-int-or-string: true
                         resource:
                          type: string
                        required:
                         - resource
                        type: object
                       secretKeyRef:
                        properties:
                         key:
                          type: string
                         name:
                          type: string
                         optional:
                          type: boolean
                        required:
                         - key
                         - name
                        type: object
                      type: object
                    required:
                     - name
                    type: object
                   type: array
                  envFrom:
                   items:
                    properties:
                     configMapRef:
                      properties:
                       name:
                        type: string
                       optional:
                        type: boolean
                      required:
                       - name
                      type: object
                     prefix:
                      type: string
                     secretRef:
                      properties:
                       name:
                        type: string
                       optional:
                        type: boolean
                      required:
                       - name
                      type: object
                    type: object
                   type: array
                  image:
                   type: string
                  imagePullPolicy:
                   type: string
                  lifecycle:
                   properties:
                    postStart:
                     properties:
                      exec:
                       properties:
                        command:
                         items:
                          type: string
                         type: array
                       type: object
                      httpGet:
                       properties:
                        host:
                         type: string
                        httpHeaders:
                         items:
                          properties:
                           name:
                            type: string
                           value:
                            type: string
                          required:
                           - name
                           - value
                          type: object
                         type: array
                        path:
                         type: string
                        port:
                         x-kubernetes-int-or-string: true
                        protocol:
                         type: string
                        scheme:
                         type: string
                       required:
                        - port
                       type: object
                      sleep:
                       properties:
                        seconds:
                         format: int64
                         type: integer
                       required:
                        - seconds
                       type: object
                      tcpSocket:
                       properties:
                        host:
                         type: string
                        port:
                         x-kubernetes-int-or-string: true
                       required:
                        - port
                       type: object
                     type: object
                    preStop:
                     properties:
                      exec:
                       properties:
                        command:
                         items:
                          type: string
                         type: array
                       type: object
                      httpGet:
                       properties:
                        host:
                         type: string
                        httpHeaders:
                         items:
                          properties:
                           name:
                            type: string
                           value:
                            type: string
                          required:
                           - name
                           - value
                          type: object
                         type: array
                        path:
                         type: string
                        port:
                         x-kubernetes-int-or-string: true
                        protocol:
                         type: string
                        scheme:
                         type: string
                       required:
                        - port
                       type: object
                      sleep:
                       properties:
                        seconds:
                         format: int64
                         type: integer
                       required:
                        - seconds
                       type: object
                      tcpSocket:
                       properties:
                        host:
                         type: string
                        port:
                         x-kubernetes-int-or-string: true
                       required:
                        - port
                       type: object
                     type: object
                    stopSignal:
                     type: string
                   type: object
                  livenessProbe:
                   properties:
                    exec:
                     properties:
                      command:
                       items:
                        type: string
                       type: array
                     type: object
                    failureThreshold:
                     format: int32
                     type: integer
                    grpc:
                     properties:
                      mode:
                       type: string
                      port:
                       format: int32
                       type: integer
                      service:
                       type: string
                     required:
                      - port
                     type: object
                    httpGet:
                     properties:
                      host:
                       type: string
                      httpHeaders:
                       items:
                        properties:
                         name:
                          type: string
                         value:
                          type: string
                        required:
                         - name
                         - value
                        type: object
                       type: array
                      path:
                       type: string
                      port:
                       x-kubernetes-int-or-string: true
                      protocol:
                       type: string
                      scheme:
                       type: string
                     required:
                      - port
                     type: object
                    initialDelaySeconds:
                     format: int32
                     type: integer
                    periodSeconds:
                     format: int32
                     type: integer
                    successThreshold:
                     format: int32
                     type: integer
                    tcpSocket:
                     properties:
                      host:
                       type: string
                      port:
                       x-kubernetes-int-or-string: true
                     required:
                      - port
                     type: object
                    terminationGracePeriodSeconds:
                     format: int64
                     type: integer
                    timeoutSeconds:
                     format: int32
                     type: integer
                   type: object
                  name:
                   type: string
                  ports:
                   items:
                    properties:
                     containerPort:
                      format: int32
                      type: integer
                     hostIP:
                      type: string
                     hostPort:
                      format: int32
                      type: integer
                     name:
                      type: string
                     protocol:
                      type: string
                    required:
                     - containerPort
                    type: object
                   type: array
                  readinessProbe:
                   properties:
                    exec:
                     properties:
                      command:
                       items:
                        type: string
                       type: array
                     type: object
                    failureThreshold:
                     format: int32
                     type: integer
                    grpc:
                     properties:
                      mode:
                       type: string
                      port:
                       format: int32
                       type: integer
                      service:
                       type: string
                     required:
                      - port
                     type: object
                    httpGet:
                     properties:
                      host:
                       type: string
                      httpHeaders:
                       items:
                        properties:
                         name:
                          type: string
                         value:
                          type: string
                        required:
                         - name
                         - value
                        type: object
                       type: array
                      path:
                       type: string
                      port:
                       x-kubernetes-int-or-string: true
                      protocol:
                       type: string
                      scheme:
                       type: string
                     required:
                      - port
                     type: object
                    initialDelaySeconds:
                     format: int32
                     type: integer
                    periodSeconds:
                     format: int32
                     type: integer
                    successThreshold:
                     format: int32
                     type: integer
                    tcpSocket:
                     properties:
                      host:
                       type: string
                      port:
                       x-kubernetes-int-or-string: true
                     required:
                      - port
                     type: object
                    terminationGracePeriodSeconds:
                     format: int64
                     type: integer
                    timeoutSeconds:
                     format: int32
                     type: integer
                   type: object
                  resizePolicy:
                   items:
                    properties:
                     resourceName:
                      type: string
                     restartPolicy:
                      type: string
                    required:
                     - resourceName
                     - restartPolicy
                    type: object
                   type: array
                  resources:
                   properties:
                    claims:
                     items:
                      properties:
                       name:
                        type: string
                       request:
                        type: string
                      required:
                       - name
                      type: object
                     type: array
                    limits:
                     additionalProperties:
                      x-kubernetes-int-or-string: true
                     type: object
                    requests:
                     additionalProperties:
                      x-kubernetes-int-or-string: true
                     type: object
                   type: object
                  restartPolicy:
                   type: string
                  restartPolicyRules:
                   items:
                    properties:
                     action:
                      type: string
                     exitCodes:
                      properties:
                       operator:
                        type: string
                       values:
                        items:
                         format: int32
                         type: integer
                        type: array
                      required:
                       - operator
                      type: object
                    required:
                     - action
                    type: object
                   type: array
                  securityContext:
                   properties:
                    allowPrivilegeEscalation:
                     type: boolean
                    appArmorProfile:
                     properties:
                      localhostProfile:
                       type: string
                      type:
                       type: string
                     required:
                      - type
                     type: object
                    capabilities:
                     properties:
                      add:
                       items:
                        type: string
                       type: array
                      drop:
                       items:
                        type: string
                       type: array
                     type: object
                    privileged:
                     type: boolean
                    procMount:
                     type: string
                    readOnlyRootFilesystem:
                     type: boolean
                    runAsGroup:
                     format: int64
                     type: integer
                    runAsNonRoot:
                     type: boolean
                    runAsUser:
                     format: int64
                     type: integer
                    seLinuxOptions:
                     properties:
                      level:
                       type: string
                      role:
                       type: string
                      type:
                       type: string
                      user:
                       type: string
                     type: object
                    seccompProfile:
                     properties:
                      localhostProfile:
                       type: string
                      type:
                       type: string
                     required:
                      - type
                     type: object
                    windowsOptions:
                     properties:
                      gmsaCredentialSpec:
                       type: string
                      gmsaCredentialSpecName:
                       type: string
                      hostProcess:
                       type: boolean
                      runAsUserName:
                       type: string
                     type: object
                   type: object
                  startupProbe:
                   properties:
                    exec:
                     properties:
                      command:
                       items:
                        type: string
                       type: array
                     type: object
                    failureThreshold:
                     format: int32
                     type: integer
                    grpc:
                     properties:
                      mode:
                       type: string
                      port:
                       format: int32
                       type: integer
                      service:
                       type: string
                     required:
                      - port
                     type: object
                    httpGet:
                     properties:
                      host:
                       type: string
                      httpHeaders:
                       items:
                        properties:
                         name:
                          type: string
                         value:
                          type: string
                        required:
                         - name
                         - value
                        type: object
                       type: array
                      path:
                       type: string
                      port:
                       x-kubernetes-int-or-string: true
                      protocol:
                       type: string
                      scheme:
                       type: string
                     required:
                      - port
                     type: object
                    initialDelaySeconds:
                     format: int32
                     type: integer
                    periodSeconds:
                     format: int32
                     type: integer
                    successThreshold:
                     format: int32
                     type: integer
                    tcpSocket:
                     properties:
                      host:
                       type: string
                      port:
                       x-kubernetes-int-or-string: true
                     required:
                      - port
                     type: object
                    terminationGracePeriodSeconds:
                     format: int64
                     type: integer
                    timeoutSeconds:
                     format: int32
                     type: integer
                   type: object
                  stdin:
                   type: boolean
                  stdinOnce:
                   type: boolean
                  terminationMessagePath:
                   type: string
                  terminationMessagePolicy:
                   type: string
                  tty:
                   type: boolean
                  volumeDevices:
                   items:
                    properties:
                     devicePath:
                      type: string
                     name:
                      type: string
                    required:
                     - devicePath
                     - name
                    type: object
                   type: array
                  volumeMounts:
                   items:
                    properties:
                     bindMountOptions:
                      items:
                       type: string
                      type: array
                     mountPath:
                      type: string
                     mountPropagation:
                      type: string
                     name:
                      type: string
                     readOnly:
                      type: boolean
                     recursiveReadOnly:
                      type: string
                     subPath:
                      type: string
                     subPathExpr:
                      type: string
                    required:
                     - mountPath
                     - name
                    type: object
                   type: array
                  workingDir:
                   type: string
                 required:
                  - name
                 type: object
                type: array
               nodeName:
                type: string
               nodeSelector:
                additionalProperties:
                 type: string
                type: object
               os:
                properties:
                 name:
                  type: string
                required:
                 - name
                type: object
               overhead:
                additionalProperties:
                 x-kubernetes-int-or-string: true
                type: object
               preemptionPolicy:
                type: string
               priority:
                format: int32
                type: integer
               priorityClassName:
                type: string
               readinessGates:
                items:
                 properties:
                  conditionType:
                   type: string
                 required:
                  - conditionType
                 type: object
                type: array
               resourceClaims:
                items:
                 properties:
                  name:
                   type: string
                  resourceClaimName:
                   type: string
                  resourceClaimTemplateName:
                   type: string
                 required:
                  - name
                 type: object
                type: array
               resources:
                properties:
                 claims:
                  items:
                   properties:
                    name:
                     type: string
                    request:
                     type: string
                   required:
                    - name
                   type: object
                  type: array
                 limits:
                  additionalProperties:
                   x-kubernetes-int-or-string: true
                  type: object
                 requests:
                  additionalProperties:
                   x-kubernetes-int-or-string: true
                  type: object
                type: object
               restartPolicy:
                type: string
               runtimeClassName:
                type: string
               schedulerName:
                type: string
               schedulingGates:
                items:
                 properties:
                  name:
                   type: string
                 required:
                  - name
                 type: object
                type: array
               schedulingGroup:
                properties:
                 podGroupName:
                  type: string
                type: object
               securityContext:
                properties:
                 appArmorProfile:
                  properties:
                   localhostProfile:
                    type: string
                   type:
                    type: string
                  required:
                   - type
                  type: object
                 fsGroup:
                  format: int64
                  type: integer
                 fsGroupChangePolicy:
                  type: string
                 runAsGroup:
                  format: int64
                  type: integer
                 runAsNonRoot:
                  type: boolean
                 runAsUser:
                  format: int64
                  type: integer
                 seLinuxChangePolicy:
                  type: string
                 seLinuxOptions:
                  properties:
                   level:
                    type: string
                   role:
                    type: string
                   type:
                    type: string
                   user:
                    type: string
                  type: object
                 seccompProfile:
                  properties:
                   localhostProfile:
                    type: string
                   type:
                    type: string
                  required:
                   - type
                  type: object
                 supplementalGroups:
                  items:
                   format: int64
                   type: integer
                  type: array
                 supplementalGroupsPolicy:
                  type: string
                 sysctls:
                  items:
                   properties:
                    name:
                     type: string
                    value:
                     type: string
                   required:
                    - name
                    - value
                   type: object
                  type: array
                 windowsOptions:
                  properties:
                   gmsaCredentialSpec:
                    type: string
                   gmsaCredentialSpecName:
                    type: string
                   hostProcess:
                    type: boolean
                   runAsUserName:
                    type: string
                  type: object
                type: object
               serviceAccount:
                type: string
               serviceAccountName:
                type: string
               setHostnameAsFQDN:
                type: boolean
               shareProcessNamespace:
                type: boolean
               subdomain:
                type: string
               terminationGracePeriodSeconds:
                format: int64
                type: integer
               tolerations:
                items:
                 properties:
                  effect:
                   type: string
                  key:
                   type: string
                  operator:
                   type: string
                  tolerationSeconds:
                   format: int64
                   type: integer
                  value:
                   type: string
                 type: object
                type: array
               topologySpreadConstraints:
                items:
                 properties:
                  labelSelector:
                   properties:
                    matchExpressions:
                     items:
                      properties:
                       key:
                        type: string
                       operator:
                        type: string
                       values:
                        items:
                         type: string
                        type: array
                      required:
                       - key
                       - operator
                      type: object
                     type: array
                    matchLabels:
                     additionalProperties:
                      type: string
                     type: object
                   type: object
                  matchLabelKeys:
                   items:
                    type: string
                   type: array
                  maxSkew:
                   format: int32
                   type: integer
                  minDomains:
                   format: int32
                   type: integer
                  nodeAffinityPolicy:
                   type: string
                  nodeTaintsPolicy:
                   type: string
                  topologyKey:
                   type: string
                  whenUnsatisfiable:
                   type: string
                 required:
                  - maxSkew
                  - topologyKey
                  - whenUnsatisfiable
                 type: object
                type: array
               volumes:
                items:
                 properties:
                  awsElasticBlockStore:
                   properties:
                    fsType:
                     type: string
                    partition:
                     format: int32
                     type: integer
                    readOnly:
                     type: boolean
                    volumeID:
                     type: string
                   required:
                    - volumeID
                   type: object
                  azureDisk:
                   properties:
                    cachingMode:
                     type: string
                    diskName:
                     type: string
                    diskURI:
                     type: string
                    fsType:
                     type: string
                    kind:
                     type: string
                    readOnly:
                     type: boolean
                   required:
                    - diskName
                    - diskURI
                   type: object
                  azureFile:
                   properties:
                    readOnly:
                     type: boolean
                    secretName:
                     type: string
                    shareName:
                     type: string
                   required:
                    - secretName
                    - shareName
                   type: object
                  cephfs:
                   properties:
                    monitors:
                     items:
                      type: string
                     type: array
                    path:
                     type: string
                    readOnly:
                     type: boolean
                    secretFile:
                     type: string
                    secretRef:
                     properties:
                      name:
                       type: string
                     required:
                      - name
                     type: object
                    user:
                     type: string
                   required:
                    - monitors
                   type: object
                  cinder:
                   properties:
                    fsType:
                     type: string
                    readOnly:
                     type: boolean
                    secretRef:
                     properties:
                      name:
                       type: string
                     required:
                      - name
                     type: object
                    volumeID:
                     type: string
                   required:
                    - volumeID
                   type: object
                  configMap:
                   properties:
                    defaultMode:
                     format: int32
                     type: integer
                    defaultUser:
                     format: int64
                     type: integer
                    items:
                     items:
                      properties:
                       key:
                        type: string
                       mode:
                        format: int32
                        type: integer
                       path:
                        type: string
                       user:
                        format: int64
                        type: integer
                      required:
                       - key
                       - path
                      type: object
                     type: array
                    name:
                     type: string
                    optional:
                     type: boolean
                   required:
                    - name
                   type: object
                  csi:
                   properties:
                    driver:
                     type: string
                    fsType:
                     type: string
                    nodePublishSecretRef:
                     properties:
                      name:
                       type: string
                     required:
                      - name
                     type: object
                    readOnly:
                     type: boolean
                    volumeAttributes:
                     additionalProperties:
                      type: string
                     type: object
                   required:
                    - driver
                   type: object
                  downwardAPI:
                   properties:
                    defaultMode:
                     format: int32
                     type: integer
                    defaultUser:
                     format: int64
                     type: integer
                    items:
                     items:
                      properties:
                       fieldRef:
                        properties:
                         apiVersion:
                          type: string
                         fieldPath:
                          type: string
                        required:
                         - fieldPath
                        type: object
                       mode:
                        format: int32
                        type: integer
                       path:
                        type: string
                       resourceFieldRef:
                        properties:
                         containerName:
                          type: string
                         divisor:
                          x-kubernetes-int-or-string: true
                         resource:
                          type: string
                        required:
                         - resource
                        type: object
                       user:
                        format: int64
                        type: integer
                      required:
                       - path
                      type: object
                     type: array
                   type: object
                  emptyDir:
                   properties:
                    medium:
                     type: string
                    mode:
                     format: int32
                     type: integer
                    sizeLimit:
                     x-kubernetes-int-or-string: true
                   type: object
                  ephemeral:
                   properties:
                    volumeClaimTemplate:
                     properties:
                      metadata:
                       properties:
                        annotations:
                         additionalProperties:
                          type: string
                         type: object
                        creationTimestamp:
                         format: date-time
                         type: string
                        finalizers:
                         items:
                          type: string
                         type: array
                        generateName:
                         type: string
                        labels:
                         additionalProperties:
                          type: string
                         type: object
                        name:
                         type: string
                        namespace:
                         type: string
                       type: object
                      spec:
                       properties:
                        accessModes:
                         items:
                          type: string
                         type: array
                        dataSource:
                         properties:
                          apiGroup:
                           type: string
                          kind:
                           type: string
                          name:
                           type: string
                         required:
                          - kind
                          - name
                         type: object
                        dataSourceRef:
                         properties:
                          apiGroup:
                           type: string
                          kind:
                           type: string
                          name:
                           type: string
                          namespace:
                           type: string
                         required:
                          - kind
                          - name
                         type: object
                        resources:
                         properties:
                          limits:
                           additionalProperties:
                            x-kubernetes-int-or-string: true
                           type: object
                          requests:
                           additionalProperties:
                            x-kubernetes-int-or-string: true
                           type: object
                         type: object
                        selector:
                         properties:
                          matchExpressions:
                           items:
                            properties:
                             key:
                              type: string
                             operator:
                              type: string
                             values:
                              items:
                               type: string
                              type: array
                            required:
                             - key
                             - operator
                            type: object
                           type: array
                          matchLabels:
                           additionalProperties:
                            type: string
                           type: object
                         type: object
                        storageClassName:
                         type: string
                        volumeAttributesClassName:
                         type: string
                        volumeMode:
                         type: string
                        volumeName:
                         type: string
                       type: object
                     required:
                      - spec
                     type: object
                   type: object
                  fc:
                   properties:
                    fsType:
                     type: string
                    lun:
                     format: int32
                     type: integer
                    readOnly:
                     type: boolean
                    targetWWNs:
                     items:
                      type: string
                     type: array
                    wwids:
                     items:
                      type: string
                     type: array
                   type: object
                  flexVolume:
                   properties:
                    driver:
                     type: string
                    fsType:
                     type: string
                    options:
                     additionalProperties:
                      type: string
                     type: object
                    readOnly:
                     type: boolean
                    secretRef:
                     properties:
                      name:
                       type: string
                     required:
                      - name
                     type: object
                   required:
                    - driver
                   type: object
                  flocker:
                   properties:
                    datasetName:
                     type: string
                    datasetUUID:
                     type: string
                   type: object
                  gcePersistentDisk:
                   properties:
                    fsType:
                     type: string
                    partition:
                     format: int32
                     type: integer
                    pdName:
                     type: string
                    readOnly:
                     type: boolean
                   required:
                    - pdName
                   type: object
                  gitRepo:
                   properties:
                    directory:
                     type: string
                    repository:
                     type: string
                    revision:
                     type: string
                   required:
                    - repository
                   type: object
                  glusterfs:
                   properties:
                    endpoints:
                     type: string
                    path:
                     type: string
                    readOnly:
                     type: boolean
                   required:
                    - endpoints
                    - path
                   type: object
                  hostPath:
                   properties:
                    path:
                     type: string
                    type:
                     type: string
                   required:
                    - path
                   type: object
                  image:
                   properties:
                    pullPolicy:
                     type: string
                    reference:
                     type: string
                   type: object
                  iscsi:
                   properties:
                    chapAuthDiscovery:
                     type: boolean
                    chapAuthSession:
                     type: boolean
                    fsType:
                     type: string
                    initiatorName:
                     type: string
                    iqn:
                     type: string
                    iscsiInterface:
                     type: string
                    lun:
                     format: int32
                     type: integer
                    portals:
                     items:
                      type: string
                     type: array
                    readOnly:
                     type: boolean
                    secretRef:
                     properties:
                      name:
                       type: string
                     required:
                      - name
                     type: object
                    targetPortal:
                     type: string
                   required:
                    - iqn
                    - lun
                    - targetPortal
                   type: object
                  name:
                   type: string
                  nfs:
                   properties:
                    path:
                     type: string
                    readOnly:
                     type: boolean
                    server:
                     type: string
                   required:
                    - path
                    - server
                   type: object
                  persistentVolumeClaim:
                   properties:
                    claimName:
                     type: string
                    readOnly:
                     type: boolean
                   required:
                    - claimName
                   type: object
                  photonPersistentDisk:
                   properties:
                    fsType:
                     type: string
                    pdID:
                     type: string
                   required:
                    - pdID
                   type: object
                  portworxVolume:
                   properties:
                    fsType:
                     type: string
                    readOnly:
                     type: boolean
                    volumeID:
                     type: string
                   required:
                    - volumeID
                   type: object
                  projected:
                   properties:
                    defaultMode:
                     format: int32
                     type: integer
                    defaultUser:
                     format: int64
                     type: integer
                    sources:
                     items:
                      properties:
                       clusterTrustBundle:
                        properties:
                         labelSelector:
                          properties:
                           matchExpressions:
                            items:
                             properties:
                              key:
                               type: string
                              operator:
                               type: string
                              values:
                               items:
                                type: string
                               type: array
                             required:
                              - key
                              - operator
                             type: object
                            type: array
                           matchLabels:
                            additionalProperties:
                             type: string
                            type: object
                          type: object
                         name:
                          type: string
                         optional:
                          type: boolean
                         path:
                          type: string
                         signerName:
                          type: string
                         user:
                          format: int64
                          type: integer
                        required:
                         - path
                        type: object
                       configMap:
                        properties:
                         items:
                          items:
                           properties:
                            key:
                             type: string
                            mode:
                             format: int32
                             type: integer
                            path:
                             type: string
                            user:
                             format: int64
                             type: integer
                           required:
                            - key
                            - path
                           type: object
                          type: array
                         name:
                          type: string
                         optional:
                          type: boolean
                        required:
                         - name
                        type: object
                       downwardAPI:
                        properties:
                         items:
                          items:
                           properties:
                            fieldRef:
                             properties:
                              apiVersion:
                               type: string
                              fieldPath:
                               type: string
                             required:
                              - fieldPath
                             type: object
                            mode:
                             format: int32
                             type: integer
                            path:
                             type: string
                            resourceFieldRef:
                             properties:
                              containerName:
                               type: string
                              divisor:
                               x-kubernetes-int-or-string: true
                              resource:
                               type: string
                             required:
                              - resource
                             type: object
                            user:
                             format: int64
                             type: integer
                           required:
                            - path
                           type: object
                          type: array
                        type: object
                       podCertificate:
                        properties:
                         certificateChainPath:
                          type: string
                         credentialBundlePath:
                          type: string
                         keyPath:
                          type: string
                         keyType:
                          type: string
                         maxExpirationSeconds:
                          format: int32
                          type: integer
                         signerName:
                          type: string
                         user:
                          format: int64
                          type: integer
                         userAnnotations:
                          additionalProperties:
                           type: string
                          type: object
                        required:
                         - keyType
                         - signerName
                        type: object
                       secret:
                        properties:
                         items:
                          items:
                           properties:
                            key:
                             type: string
                            mode:
                             format: int32
                             type: integer
                            path:
                             type: string
                            user:
                             format: int64
                             type: integer
                           required:
                            - key
                            - path
                           type: object
                          type: array
                         name:
                          type: string
                         optional:
                          type: boolean
                        required:
                         - name
                        type: object
                       serviceAccountToken:
                        properties:
                         audience:
                          type: string
                         expirationSeconds:
                          format: int64
                          type: integer
                         path:
                          type: string
                         user:
                          format: int64
                          type: integer
                        required:
                         - path
                        type: object
                      type: object
                     type: array
                   type: object
                  quobyte:
                   properties:
                    group:
                     type: string
                    readOnly:
                     type: boolean
                    registry:
                     type: string
                    tenant:
                     type: string
                    user:
                     type: string
                    volume:
                     type: string
                   required:
                    - registry
                    - volume
                   type: object
                  rbd:
                   properties:
                    fsType:
                     type: string
                    image:
                     type: string
                    keyring:
                     type: string
                    monitors:
                     items:
                      type: string
                     type: array
                    pool:
                     type: string
                    readOnly:
                     type: boolean
                    secretRef:
                     properties:
                      name:
                       type: string
                     required:
                      - name
                     type: object
                    user:
                     type: string
                   required:
                    - image
                    - monitors
                   type: object
                  scaleIO:
                   properties:
                    fsType:
                     type: string
                    gateway:
                     type: string
                    protectionDomain:
                     type: string
                    readOnly:
                     type: boolean
                    secretRef:
                     properties:
                      name:
                       type: string
                     required:
                      - name
                     type: object
                    sslEnabled:
                     type: boolean
                    storageMode:
                     type: string
                    storagePool:
                     type: string
                    system:
                     type: string
                    volumeName:
                     type: string
                   required:
                    - gateway
                    - secretRef
                    - system
                   type: object
                  secret:
                   properties:
                    defaultMode:
                     format: int32
                     type: integer
                    defaultUser:
                     format: int64
                     type: integer
                    items:
                     items:
                      properties:
                       key:
                        type: string
                       mode:
                        format: int32
                        type: integer
                       path:
                        type: string
                       user:
                        format: int64
                        type: integer
                      required:
                       - key
                       - path
                      type: object
                     type: array
                    optional:
                     type: boolean
                    secretName:
                     type: string
                   type: object
                  storageos:
                   properties:
                    fsType:
                     type: string
                    readOnly:
                     type: boolean
                    secretRef:
                     properties:
                      name:
                       type: string
                     required:
                      - name
                     type: object
                    volumeName:
                     type: string
                    volumeNamespace:
                     type: string
                   type: object
                  vsphereVolume:
                   properties:
                    fsType:
                     type: string
                    storagePolicyID:
                     type: string
                    storagePolicyName:
                     type: string
                    volumePath:
                     type: string
                   required:
                    - volumePath
                   type: object
                 required:
                  - name
                 type: object
                type: array
              required:
               - containers
              type: object
            type: object
           ttlSecondsAfterFinished:
            description: ttlSecondsAfterFinished limits the lifetime of a Job that has finished execution (either Complete or Failed).
            format: int32
            type: integer
          required:
           - template
          type: object
         type: array
        gceImage:
         description: "Build a disk image for Google Cloud: NAME.gce.tar.gz. Flat form of artifacts.gceImage."
         type: boolean
        grubConfig:
         description: Settings for the boot menu of the ISO, or a complete grub.cfg. Flat form of artifacts.grubConfig.
         type: string
        image:
         description: "The container image to build from: an existing image, or how to build it."
         properties:
          buildEnv:
           description: Environment variables of every step that connects to registries, such as HTTPS_PROXY and NO_PROXY.
           items:
            properties:
             name:
              description: Name of the environment variable.
              type: string
             value:
              description: Variable references $(VAR_NAME) are expanded using the previously defined environment variables in the container and any service environment variables.
              type: string
             valueFrom:
              description: Source for the environment variable's value.
              properties:
               configMapKeyRef:
                properties:
                 key:
                  type: string
                 name:
                  type: string
                 optional:
                  type: boolean
                required:
                 - key
                 - name
                type: object
               fieldRef:
                properties:
                 apiVersion:
                  type: string
                 fieldPath:
                  type: string
                required:
                 - fieldPath
                type: object
               fileKeyRef:
                properties:
                 key:
                  type: string
                 optional:
                  type: boolean
                 path:
                  type: string
                 volumeName:
                  type: string
                required:
                 - key
                 - path
                 - volumeName
                type: object
               resourceFieldRef:
                properties:
                 containerName:
                  type: string
                 divisor:
                  x-kubernetes-int-or-string: true
                 resource:
                  type: string
                required:
                 - resource
                type: object
               secretKeyRef:
                properties:
                 key:
                  type: string
                 name:
                  type: string
                 optional:
                  type: boolean
                required:
                 - key
                 - name
                type: object
              type: object
            required:
             - name
            type: object
           type: array
          buildImage:
           description: Name of the image that is built, and the registry to which it is pushed.
           properties:
            registry:
             description: The registry, such as "registry.example.com:5000".
             maxLength: 253
             type: string
            repository:
             description: The repository in the registry, such as "edge/debian".
             maxLength: 255
             type: string
            tag:
             description: The tag, such as "v3.6.0".
             maxLength: 128
             type: string
           required:
            - registry
            - repository
            - tag
           type: object
          buildOptions:
           description: Options for converting another image to a Kairos image.
           properties:
            baseImage:
             description: The image to convert, such as "debian:13".
             maxLength: 1024
             type: string
            fips:
             description: Use FIPS 140 approved cryptography.
             type: boolean
            kairosInitImage:
             description: "The image with kairos-init. If not set: the controller's default."
             maxLength: 1024
             type: string
            kubernetesDistro:
             description: "The Kubernetes distribution to install in the system: k3s or k0s. If not set: none."
             maxLength: 128
             type: string
            kubernetesVersion:
             description: "The version of the Kubernetes distribution, such as \"v1.35.2+k3s1\". If not set: the latest."
             maxLength: 128
             type: string
            model:
             description: "The model of the machine, as kairos-init names it, such as rpi4 or nvidia-jetson-agx-orin. With a model, the default of artifacts.arch is arm64. If not set: generic."
             maxLength: 128
             type: string
            trustedBoot:
             description: Build a system for Trusted Boot. It boots only from the signed images in artifacts.uki.
             type: boolean
            version:
             description: "The version that the new system reports, such as \"v3.6.0\". It is only a label: kairosInitImage decides which Kairos is installed. \"latest\" means the controller's default."
             maxLength: 128
             type: string
           required:
            - version
           type: object
          caCertificatesVolume:
           description: Name of a volume in spec.volumes with additional CA certificates to trust for registries.
           maxLength: 63
           type: string
          imageCredentialsSecretRef:
           description: A Secret with registry credentials, for pulling and pushing. It takes precedence over imagePullSecrets. The default key is ".dockerconfigjson".
           properties:
            key:
             description: The key in the Secret.
             maxLength: 253
             type: string
            name:
             description: The name of the Secret.
             maxLength: 253
             type: string
           required:
            - name
           type: object
          ociSpec:
           description: "Your own Dockerfile. Together with buildOptions it has no FROM: its instructions run on the base image, before the base image is converted to a Kairos image."
           properties:
            buildArgs:
             additionalProperties:
              type: string
             description: Values for the ARG instructions of the Dockerfile, as with docker build --build-arg. The history of the image shows them, so pass passwords in secrets instead.
             type: object
            buildContextVolume:
             description: Name of a volume in spec.volumes with the build context, from which COPY and ADD read.
             maxLength: 63
             type: string
            inline:
             description: The Dockerfile itself, instead of ref. An edit of it starts a build. It is a template only if templateValues or templateValuesFrom is set.
             maxLength: 32768
             type: string
            ref:
             description: The Secret with the Dockerfile. The default key is "ociSpec". An edit of the Secret starts no build.
             properties:
              key:
               description: The key in the Secret.
               maxLength: 253
               type: string
              name:
               description: The name of the Secret.
               maxLength: 253
               type: string
             required:
              - name
             type: object
            secrets:
             description: Entries of Secrets that instructions can read with RUN --mount=type=secret,id=ID. Their values are not part of the image or its history, and are replaced in the log.
             items:
              description: An entry of a Secret in the OSArtifact's namespace that a Dockerfile can mount.
              properties:
               id:
                description: The ID in the Dockerfile. By default, the instruction finds the value in /run/secrets/ID.
                maxLength: 128
                type: string
               key:
                description: "The key in the Secret. If not set: the ID."
                maxLength: 253
                type: string
               name:
                description: The name of the Secret.
                maxLength: 253
                type: string
              required:
               - id
               - name
              type: object
             maxItems: 32
             type: array
            templateValues:
             additionalProperties:
              type: string
             description: "Values for the template: {{ .Name }} becomes the value of Name. They take precedence over templateValuesFrom."
             type: object
            templateValuesFrom:
             description: A Secret whose entries are values for the template. With a key, only that entry is a value, and it must exist.
             properties:
              key:
               description: The key in the Secret.
               maxLength: 253
               type: string
              name:
               description: The name of the Secret.
               maxLength: 253
               type: string
             required:
              - name
             type: object
           type: object
          pullInsecureRegistry:
           description: Also pull from registries without TLS or with certificates that cannot be verified.
           type: boolean
          push:
           description: Push the built image to the registry in buildImage. This is the last step of a build, and replaces an image with the same tag. status.image shows the digest.
           type: boolean
          pushInsecureRegistry:
           description: Also push to a registry without TLS or with a certificate that cannot be verified.
           type: boolean
          ref:
           description: An existing image. If it is not a Kairos image, it is converted to one first.
           maxLength: 1024
           type: string
          storageVolume:
           description: "Name of a volume in spec.volumes for buildah's image storage, instead of the node's disk. Unless artifacts.rootfsVolume is set, it also holds the build's temporary files. Builds can share it: each uses a directory of its own, and removes it at its end."
           maxLength: 63
           type: string
         type: object
        imageName:
         description: The container image to build from or, together with baseImageName or baseImageDockerfile, the name of the image that is built from them. Flat form of image.ref.
         maxLength: 1024
         type: string
        imagePullSecrets:
         description: Image pull Secrets in the OSArtifact's namespace.
         items:
          properties:
           name:
            description: Name of the referent.
            maxLength: 253
            type: string
          required:
           - name
          type: object
         maxItems: 64
         type: array
        importers:
         description: Init containers that run before the build, to populate volumes.
         items:
          properties:
           args:
            description: Arguments to the entrypoint.
            items:
             type: string
            type: array
           command:
            description: Entrypoint array.
            items:
             type: string
            type: array
           env:
            description: List of environment variables to set in the container.
            items:
             properties:
              name:
               type: string
              value:
               type: string
              valueFrom:
               properties:
                configMapKeyRef:
                 properties:
                  key:
                   type: string
                  name:
                   type: string
                  optional:
                   type: boolean
                 required:
                  - key
                  - name
                 type: object
                fieldRef:
                 properties:
                  apiVersion:
                   type: string
                  fieldPath:
                   type: string
                 required:
                  - fieldPath
                 type: object
                fileKeyRef:
                 properties:
                  key:
                   type: string
                  optional:
                   type: boolean
                  path:
                   type: string
                  volumeName:
                   type: string
                 required:
                  - key
                  - path
                  - volumeName
                 type: object
                resourceFieldRef:
                 properties:
                  containerName:
                   type: string
                  divisor:
                   x-kubernetes-int-or-string: true
                  resource:
                   type: string
                 required:
                  - resource
                 type: object
                secretKeyRef:
                 properties:
                  key:
                   type: string
                  name:
                   type: string
                  optional:
                   type: boolean
                 required:
                  - key
                  - name
                 type: object
               type: object
             required:
              - name
             type: object
            type: array
           envFrom:
            description: List of sources to populate environment variables in the container.
            items:
             properties:
              configMapRef:
               properties:
                name:
                 type: string
                optional:
                 type: boolean
               required:
                - name
               type: object
              prefix:
               type: string
              secretRef:
               properties:
                name:
                 type: string
                optional:
                 type: boolean
               required:
                - name
               type: object
             type: object
            type: array
           image:
            description: Container image name.
            type: string
           imagePullPolicy:
            description: Image pull policy.
            type: string
           lifecycle:
            description: Actions that the management system should take in response to container lifecycle events.
            properties:
             postStart:
              properties:
               exec:
                properties:
                 command:
                  items:
                   type: string
                  type: array
                type: object
               httpGet:
                properties:
                 host:
                  type: string
                 httpHeaders:
                  items:
                   properties:
                    name:
                     type: string
                    value:
                     type: string
                   required:
                    - name
                    - value
                   type: object
                  type: array
                 path:
                  type: string
                 port:
                  x-kubernetes-int-or-string: true
                 protocol:
                  type: string
                 scheme:
                  type: string
                required:
                 - port
                type: object
               sleep:
                properties:
                 seconds:
                  format: int64
                  type: integer
                required:
                 - seconds
                type: object
               tcpSocket:
                properties:
                 host:
                  type: string
                 port:
                  x-kubernetes-int-or-string: true
                required:
                 - port
                type: object
              type: object
             preStop:
              properties:
               exec:
                properties:
                 command:
                  items:
                   type: string
                  type: array
                type: object
               httpGet:
                properties:
                 host:
                  type: string
                 httpHeaders:
                  items:
                   properties:
                    name:
                     type: string
                    value:
                     type: string
                   required:
                    - name
                    - value
                   type: object
                  type: array
                 path:
                  type: string
                 port:
                  x-kubernetes-int-or-string: true
                 protocol:
                  type: string
                 scheme:
                  type: string
                required:
                 - port
                type: object
               sleep:
                properties:
                 seconds:
                  format: int64
                  type: integer
                required:
                 - seconds
                type: object
               tcpSocket:
                properties:
                 host:
                  type: string
                 port:
                  x-kubernetes-int-or-string: true
                required:
                 - port
                type: object
              type: object
             stopSignal:
              type: string
            type: object
           livenessProbe:
            description: Periodic probe of container liveness.
            properties:
             exec:
              properties:
               command:
                items:
                 type: string
                type: array
              type: object
             failureThreshold:
              format: int32
              type: integer
             grpc:
              properties:
               mode:
                type: string
               port:
                format: int32
                type: integer
               service:
                type: string
              required:
               - port
              type: object
             httpGet:
              properties:
               host:
                type: string
               httpHeaders:
                items:
                 properties:
                  name:
                   type: string
                  value:
                   type: string
                 required:
                  - name
                  - value
                 type: object
                type: array
               path:
                type: string
               port:
                x-kubernetes-int-or-string: true
               protocol:
                type: string
               scheme:
                type: string
              required:
               - port
              type: object
             initialDelaySeconds:
              format: int32
              type: integer
             periodSeconds:
              format: int32
              type: integer
             successThreshold:
              format: int32
              type: integer
             tcpSocket:
              properties:
               host:
                type: string
               port:
                x-kubernetes-int-or-string: true
              required:
               - port
              type: object
             terminationGracePeriodSeconds:
              format: int64
              type: integer
             timeoutSeconds:
              format: int32
              type: integer
            type: object
           name:
            description: Name of the container specified as a DNS_LABEL.
            type: string
           ports:
            description: List of ports to expose from the container.
            items:
             properties:
              containerPort:
               format: int32
               type: integer
              hostIP:
               type: string
              hostPort:
               format: int32
               type: integer
              name:
               type: string
              protocol:
               type: string
             required:
              - containerPort
             type: object
            type: array
           readinessProbe:
            description: Periodic probe of container service readiness.
            properties:
             exec:
              properties:
               command:
                items:
                 type: string
                type: array
              type: object
             failureThreshold:
              format: int32
              type: integer
             grpc:
              properties:
               mode:
                type: string
               port:
                format: int32
                type: integer
               service:
                type: string
              required:
               - port
              type: object
             httpGet:
              properties:
               host:
                type: string
               httpHeaders:
                items:
                 properties:
                  name:
                   type: string
                  value:
                   type: string
                 required:
                  - name
                  - value
                 type: object
                type: array
               path:
                type: string
               port:
                x-kubernetes-int-or-string: true
               protocol:
                type: string
               scheme:
                type: string
              required:
               - port
              type: object
             initialDelaySeconds:
              format: int32
              type: integer
             periodSeconds:
              format: int32
              type: integer
             successThreshold:
              format: int32
              type: integer
             tcpSocket:
              properties:
               host:
                type: string
               port:
                x-kubernetes-int-or-string: true
              required:
               - port
              type: object
             terminationGracePeriodSeconds:
              format: int64
              type: integer
             timeoutSeconds:
              format: int32
              type: integer
            type: object
           resizePolicy:
            description: Resources resize policy for the container.
            items:
             properties:
              resourceName:
               type: string
              restartPolicy:
               type: string
             required:
              - resourceName
              - restartPolicy
             type: object
            type: array
           resources:
            description: Compute Resources required by this container.
            properties:
             claims:
              items:
               properties:
                name:
                 type: string
                request:
                 type: string
               required:
                - name
               type: object
              type: array
             limits:
              additionalProperties:
               x-kubernetes-int-or-string: true
              type: object
             requests:
              additionalProperties:
               x-kubernetes-int-or-string: true
              type: object
            type: object
           restartPolicy:
            description: RestartPolicy defines the restart behavior of individual containers in a pod.
            type: string
           restartPolicyRules:
            description: Represents a list of rules to be checked to determine if the container should be restarted on exit.
            items:
             properties:
              action:
               type: string
              exitCodes:
               properties:
                operator:
                 type: string
                values:
                 items:
                  format: int32
                  type: integer
                 type: array
               required:
                - operator
               type: object
             required:
              - action
             type: object
            type: array
           securityContext:
            description: SecurityContext defines the security options the container should be run with.
            properties:
             allowPrivilegeEscalation:
              type: boolean
             appArmorProfile:
              properties:
               localhostProfile:
                type: string
               type:
                type: string
              required:
               - type
              type: object
             capabilities:
              properties:
               add:
                items:
                 type: string
                type: array
               drop:
                items:
                 type: string
                type: array
              type: object
             privileged:
              type: boolean
             procMount:
              type: string
             readOnlyRootFilesystem:
              type: boolean
             runAsGroup:
              format: int64
              type: integer
             runAsNonRoot:
              type: boolean
             runAsUser:
              format: int64
              type: integer
             seLinuxOptions:
              properties:
               level:
                type: string
               role:
                type: string
               type:
                type: string
               user:
                type: string
              type: object
             seccompProfile:
              properties:
               localhostProfile:
                type: string
               type:
                type: string
              required:
               - type
              type: object
             windowsOptions:
              properties:
               gmsaCredentialSpec:
                type: string
               gmsaCredentialSpecName:
                type: string
               hostProcess:
                type: boolean
               runAsUserName:
                type: string
              type: object
            type: object
           startupProbe:
            description: StartupProbe indicates that the Pod has successfully initialized.
            properties:
             exec:
              properties:
               command:
                items:
                 type: string
                type: array
              type: object
             failureThreshold:
              format: int32
              type: integer
             grpc:
              properties:
               mode:
                type: string
               port:
                format: int32
                type: integer
               service:
                type: string
              required:
               - port
              type: object
             httpGet:
              properties:
               host:
                type: string
               httpHeaders:
                items:
                 properties:
                  name:
                   type: string
                  value:
                   type: string
                 required:
                  - name
                  - value
                 type: object
                type: array
               path:
                type: string
               port:
                x-kubernetes-int-or-string: true
               protocol:
                type: string
               scheme:
                type: string
              required:
               - port
              type: object
             initialDelaySeconds:
              format: int32
              type: integer
             periodSeconds:
              format: int32
              type: integer
             successThreshold:
              format: int32
              type: integer
             tcpSocket:
              properties:
               host:
                type: string
               port:
                x-kubernetes-int-or-string: true
              required:
               - port
              type: object
             terminationGracePeriodSeconds:
              format: int64
              type: integer
             timeoutSeconds:
              format: int32
              type: integer
            type: object
           stdin:
            description: Whether this container should allocate a buffer for stdin in the container runtime.
            type: boolean
           stdinOnce:
            description: Whether the container runtime should close the stdin channel after it has been opened by a single attach.
            type: boolean
           terminationMessagePath:
            description: "Optional: Path at which the file to which the container's termination message will be written is mounted into the container's filesystem."
            type: string
           terminationMessagePolicy:
            description: Indicate how the termination message should be populated.
            type: string
           tty:
            description: Whether this container should allocate a TTY for itself, also requires 'stdin' to be true.
            type: boolean
           volumeDevices:
            description: volumeDevices is the list of block devices to be used by the container.
            items:
             properties:
              devicePath:
               type: string
              name:
               type: string
             required:
              - devicePath
              - name
             type: object
            type: array
           volumeMounts:
            description: Pod volumes to mount into the container's filesystem.
            items:
             properties:
              bindMountOptions:
               items:
                type: string
               type: array
              mountPath:
               type: string
              mountPropagation:
               type: string
              name:
               type: string
              readOnly:
               type: boolean
              recursiveReadOnly:
               type: string
              subPath:
               type: string
              subPathExpr:
               type: string
             required:
              - mountPath
              - name
             type: object
            type: array
           workingDir:
            description: Container's working directory.
            type: string
          required:
           - name
          type: object
         type: array
        iso:
         description: "Build an ISO: NAME.iso. Flat form of artifacts.iso."
         type: boolean
        kairosRelease:
         description: "Changes to /etc/kairos-release: lines of KEY=value, or one word, which becomes the KAIROS_VERSION and KAIROS_RELEASE. Flat form of artifacts.kairosRelease."
         type: string
        nameOverride:
         description: "Names of the built files without their extension, by format. If not set: the name of the OSArtifact."
         properties:
          azureImage:
           description: Name of the disk image for Azure.
           maxLength: 200
           type: string
           x-kubernetes-validations:
            - 
             message: names in nameOverride may have only lower-case letters, digits and -, for example "edge-iso"
             optionalOldSelf: true
             rule: (self.matches('^([a-z0-9]([-a-z0-9]*[a-z0-9])?)?$')) || oldSelf.hasValue() && oldSelf.value() == self
          cloudImage:
           description: Name of the raw disk image.
           maxLength: 200
           type: string
           x-kubernetes-validations:
            - 
             message: names in nameOverride may have only lower-case letters, digits and -, for example "edge-iso"
             optionalOldSelf: true
             rule: (self.matches('^([a-z0-9]([-a-z0-9]*[a-z0-9])?)?$')) || oldSelf.hasValue() && oldSelf.value() == self
          gceImage:
           description: Name of the disk image for Google Cloud.
           maxLength: 200
           type: string
           x-kubernetes-validations:
            - 
             message: names in nameOverride may have only lower-case letters, digits and -, for example "edge-iso"
             optionalOldSelf: true
             rule: (self.matches('^([a-z0-9]([-a-z0-9]*[a-z0-9])?)?$')) || oldSelf.hasValue() && oldSelf.value() == self
          iso:
           description: Name of the ISO.
           maxLength: 200
           type: string
           x-kubernetes-validations:
            - 
             message: names in nameOverride may have only lower-case letters, digits and -, for example "edge-iso"
             optionalOldSelf: true
             rule: (self.matches('^([a-z0-9]([-a-z0-9]*[a-z0-9])?)?$')) || oldSelf.hasValue() && oldSelf.value() == self
          netboot:
           description: Name of the files for network boot.
           maxLength: 200
           type: string
           x-kubernetes-validations:
            - 
             message: names in nameOverride may have only lower-case letters, digits and -, for example "edge-iso"
             optionalOldSelf: true
             rule: (self.matches('^([a-z0-9]([-a-z0-9]*[a-z0-9])?)?$')) || oldSelf.hasValue() && oldSelf.value() == self
          uki:
           description: "Name of the signed images. If not set: the name of the OSArtifact, followed by -uki."
           maxLength: 200
           type: string
           x-kubernetes-validations:
            - 
             message: names in nameOverride may have only lower-case letters, digits and -, for example "edge-iso"
             optionalOldSelf: true
             rule: (self.matches('^([a-z0-9]([-a-z0-9]*[a-z0-9])?)?$')) || oldSelf.hasValue() && oldSelf.value() == self
         type: object
        netboot:
         description: "Build the files for network boot: NAME-kernel, NAME-initrd and NAME.squashfs. Flat form of artifacts.netboot."
         type: boolean
        netbootURL:
         description: URL from which machines download the files for network boot. If set, the iPXE script NAME.ipxe is built too. Flat form of artifacts.netbootURL.
         maxLength: 2048
         type: string
        nodeSelector:
         additionalProperties:
          type: string
         description: Labels of the nodes that may build, in addition to the labels that the controller is configured with, which take precedence.
         type: object
        osRelease:
         description: "Changes to /etc/os-release: lines of KEY=value, or one word, which becomes the IMAGE_ID. Flat form of artifacts.osRelease."
         type: string
        podAnnotations:
         additionalProperties:
          type: string
         description: Annotations of the builder Pod.
         type: object
        podLabels:
         additionalProperties:
          type: string
         description: Labels of the builder Pod.
         type: object
        resources:
         description: "Resources of the build steps, by format. If not set: the controller's default for each step."
         properties:
          azureImage:
           description: Resources of the step that builds the disk image, if cloudImage is not set.
           properties:
            claims:
             description: Claims lists the names of resources, defined in spec.resourceClaims, that are used by this container.
             items:
              properties:
               name:
                type: string
               request:
                type: string
              required:
               - name
              type: object
             type: array
            limits:
             additionalProperties:
              x-kubernetes-int-or-string: true
             description: Limits describes the maximum amount of compute resources allowed.
             type: object
            requests:
             additionalProperties:
              x-kubernetes-int-or-string: true
             description: Requests describes the minimum amount of compute resources required.
             type: object
           type: object
          buildah:
           description: Resources of the steps that build, convert and push an image.
           properties:
            claims:
             description: Claims lists the names of resources, defined in spec.resourceClaims, that are used by this container.
             items:
              properties:
               name:
                type: string
               request:
                type: string
              required:
               - name
              type: object
             type: array
            limits:
             additionalProperties:
              x-kubernetes-int-or-string: true
             description: Limits describes the maximum amount of compute resources allowed.
             type: object
            requests:
             additionalProperties:
              x-kubernetes-int-or-string: true
             description: Requests describes the minimum amount of compute resources required.
             type: object
           type: object
          cloudImage:
           description: Resources of the step that builds the disk image.
           properties:
            claims:
             description: Claims lists the names of resources, defined in spec.resourceClaims, that are used by this container.
             items:
              properties:
               name:
                type: string
               request:
                type: string
              required:
               - name
              type: object
             type: array
            limits:
             additionalProperties:
              x-kubernetes-int-or-string: true
             description: Limits describes the maximum amount of compute resources allowed.
             type: object
            requests:
             additionalProperties:
              x-kubernetes-int-or-string: true
             description: Requests describes the minimum amount of compute resources required.
             type: object
           type: object
          gceImage:
           description: Resources of the step that builds the disk image, if cloudImage and azureImage are not set.
           properties:
            claims:
             description: Claims lists the names of resources, defined in spec.resourceClaims, that are used by this container.
             items:
              properties:
               name:
                type: string
               request:
                type: string
              required:
               - name
              type: object
             type: array
            limits:
             additionalProperties:
              x-kubernetes-int-or-string: true
             description: Limits describes the maximum amount of compute resources allowed.
             type: object
            requests:
             additionalProperties:
              x-kubernetes-int-or-string: true
             description: Requests describes the minimum amount of compute resources required.
             type: object
           type: object
          imageExtractor:
           description: Resources of the steps that unpack an image to the root file system.
           properties:
            claims:
             description: Claims lists the names of resources, defined in spec.resourceClaims, that are used by this container.
             items:
              properties:
               name:
                type: string
               request:
                type: string
              required:
               - name
              type: object
             type: array
            limits:
             additionalProperties:
              x-kubernetes-int-or-string: true
             description: Limits describes the maximum amount of compute resources allowed.
             type: object
            requests:
             additionalProperties:
              x-kubernetes-int-or-string: true
             description: Requests describes the minimum amount of compute resources required.
             type: object
           type: object
          iso:
           description: Resources of the step that builds the ISO.
           properties:
            claims:
             description: Claims lists the names of resources, defined in spec.resourceClaims, that are used by this container.
             items:
              properties:
               name:
                type: string
               request:
                type: string
              required:
               - name
              type: object
             type: array
            limits:
             additionalProperties:
              x-kubernetes-int-or-string: true
             description: Limits describes the maximum amount of compute resources allowed.
             type: object
            requests:
             additionalProperties:
              x-kubernetes-int-or-string: true
             description: Requests describes the minimum amount of compute resources required.
             type: object
           type: object
          netboot:
           description: Resources of the step that builds the files for network boot.
           properties:
            claims:
             description: Claims lists the names of resources, defined in spec.resourceClaims, that are used by this container.
             items:
              properties:
               name:
                type: string
               request:
                type: string
              required:
               - name
              type: object
             type: array
            limits:
             additionalProperties:
              x-kubernetes-int-or-string: true
             description: Limits describes the maximum amount of compute resources allowed.
             type: object
            requests:
             additionalProperties:
              x-kubernetes-int-or-string: true
             description: Requests describes the minimum amount of compute resources required.
             type: object
           type: object
          pod:
           description: Resources of the whole Pod, in clusters that support Pod-level resources.
           properties:
            claims:
             description: Claims lists the names of resources, defined in spec.resourceClaims, that are used by this container.
             items:
              properties:
               name:
                type: string
               request:
                type: string
              required:
               - name
              type: object
             type: array
            limits:
             additionalProperties:
              x-kubernetes-int-or-string: true
             description: Limits describes the maximum amount of compute resources allowed.
             type: object
            requests:
             additionalProperties:
              x-kubernetes-int-or-string: true
             description: Requests describes the minimum amount of compute resources required.
             type: object
           type: object
          uki:
           description: Resources of the step that builds signed images.
           properties:
            claims:
             description: Claims lists the names of resources, defined in spec.resourceClaims, that are used by this container.
             items:
              properties:
               name:
                type: string
               request:
                type: string
              required:
               - name
              type: object
             type: array
            limits:
             additionalProperties:
              x-kubernetes-int-or-string: true
             description: Limits describes the maximum amount of compute resources allowed.
             type: object
            requests:
             additionalProperties:
              x-kubernetes-int-or-string: true
             description: Requests describes the minimum amount of compute resources required.
             type: object
           type: object
         type: object
        tolerations:
         description: Taints that the builder Pod tolerates. They have no effect unless the controller is configured with the labels or affinity of the nodes that build.
         items:
          properties:
           effect:
            description: Effect indicates the taint effect to match.
            type: string
           key:
            description: Key is the taint key that the toleration applies to.
            type: string
           operator:
            description: Operator represents a key's relationship to the value.
            type: string
           tolerationSeconds:
            description: TolerationSeconds represents the period of time the toleration (which must be of effect NoExecute, otherwise this field is ignored) tolerates the taint.
            format: int64
            type: integer
           value:
            description: Value is the taint value the toleration matches to.
            type: string
          type: object
         type: array
        volume:
         description: "Spec of the PersistentVolumeClaim NAME-artifacts, which holds the built files. If not set: 10Gi, ReadWriteOnce, of the default StorageClass. An edit replaces a claim that was never bound. A bound claim is left unchanged, and status.warnings says so."
         properties:
          accessModes:
           description: accessModes contains the desired access modes the volume should have.
           items:
            type: string
           type: array
          dataSource:
           description: "dataSource field can be used to specify either: * An existing VolumeSnapshot object (snapshot.storage.k8s.io/VolumeSnapshot) * An existing PVC (PersistentVolumeClaim) If the provisioner or an external controller can support the specified data source, it will create a new volume based on the contents of the specified data source."
           properties:
            apiGroup:
             type: string
            kind:
             type: string
            name:
             type: string
           required:
            - kind
            - name
           type: object
          dataSourceRef:
           description: dataSourceRef specifies the object from which to populate the volume with data, if a non-empty volume is desired.
           properties:
            apiGroup:
             type: string
            kind:
             type: string
            name:
             type: string
            namespace:
             type: string
           required:
            - kind
            - name
           type: object
          resources:
           description: resources represents the minimum resources the volume should have.
           properties:
            limits:
             additionalProperties:
              x-kubernetes-int-or-string: true
             type: object
            requests:
             additionalProperties:
              x-kubernetes-int-or-string: true
             type: object
           type: object
          selector:
           description: selector is a label query over volumes to consider for binding.
           properties:
            matchExpressions:
             items:
              properties:
               key:
                type: string
               operator:
                type: string
               values:
                items:
                 type: string
                type: array
              required:
               - key
               - operator
              type: object
             type: array
            matchLabels:
             additionalProperties:
              type: string
             type: object
           type: object
          storageClassName:
           description: storageClassName is the name of the StorageClass required by the claim.
           type: string
          volumeAttributesClassName:
           description: volumeAttributesClassName may be used to set the VolumeAttributesClass used by this claim.
           type: string
          volumeMode:
           description: volumeMode defines what type of volume is required by the claim.
           type: string
          volumeName:
           description: volumeName is the binding reference to the PersistentVolume backing this claim.
           type: string
         type: object
        volumeBindings:
         description: The volumes in spec.volumes that hold the build context and the overlays. Flat form of image.ociSpec.buildContextVolume, artifacts.overlayISOVolume and artifacts.overlayRootfsVolume.
         properties:
          buildContext:
           description: Volume with the build context, from which COPY and ADD read.
           maxLength: 63
           type: string
          overlayISO:
           description: Volume whose files are copied over the ISO.
           maxLength: 63
           type: string
          overlayRootfs:
           description: Volume whose files are copied over the root file system.
           maxLength: 63
           type: string
         type: object
        volumes:
         description: Additional volumes for importers and the build.
         items:
          properties:
           awsElasticBlockStore:
            description: awsElasticBlockStore represents an AWS Disk resource that is attached to a kubelet's host machine and then exposed to the pod.
            properties:
             fsType:
              type: string
             partition:
              format: int32
              type: integer
             readOnly:
              type: boolean
             volumeID:
              type: string
            required:
             - volumeID
            type: object
           azureDisk:
            description: azureDisk represents an Azure Data Disk mount on the host and bind mount to the pod.
            properties:
             cachingMode:
              type: string
             diskName:
              type: string
             diskURI:
              type: string
             fsType:
              type: string
             kind:
              type: string
             readOnly:
              type: boolean
            required:
             - diskName
             - diskURI
            type: object
           azureFile:
            description: azureFile represents an Azure File Service mount on the host and bind mount to the pod.
            properties:
             readOnly:
              type: boolean
             secretName:
              type: string
             shareName:
              type: string
            required:
             - secretName
             - shareName
            type: object
           cephfs:
            description: cephFS represents a Ceph FS mount on the host that shares a pod's lifetime.
            properties:
             monitors:
              items:
               type: string
              type: array
             path:
              type: string
             readOnly:
              type: boolean
             secretFile:
              type: string
             secretRef:
              properties:
               name:
                type: string
              required:
               - name
              type: object
             user:
              type: string
            required:
             - monitors
            type: object
           cinder:
            description: cinder represents a cinder volume attached and mounted on kubelets host machine.
            properties:
             fsType:
              type: string
             readOnly:
              type: boolean
             secretRef:
              properties:
               name:
                type: string
              required:
               - name
              type: object
             volumeID:
              type: string
            required:
             - volumeID
            type: object
           configMap:
            description: configMap represents a configMap that should populate this volume
            properties:
             defaultMode:
              format: int32
              type: integer
             defaultUser:
              format: int64
              type: integer
             items:
              items:
               properties:
                key:
                 type: string
                mode:
                 format: int32
                 type: integer
                path:
                 type: string
                user:
                 format: int64
                 type: integer
               required:
                - key
                - path
               type: object
              type: array
             name:
              type: string
             optional:
              type: boolean
            required:
             - name
            type: object
           csi:
            description: csi (Container Storage Interface) represents ephemeral storage that is handled by certain external CSI drivers.
            properties:
             driver:
              type: string
             fsType:
              type: string
             nodePublishSecretRef:
              properties:
               name:
                type: string
              required:
               - name
              type: object
             readOnly:
              type: boolean
             volumeAttributes:
              additionalProperties:
               type: string
              type: object
            required:
             - driver
            type: object
           downwardAPI:
            description: downwardAPI represents downward API about the pod that should populate this volume
            properties:
             defaultMode:
              format: int32
              type: integer
             defaultUser:
              format: int64
              type: integer
             items:
              items:
               properties:
                fieldRef:
                 properties:
                  apiVersion:
                   type: string
                  fieldPath:
                   type: string
                 required:
                  - fieldPath
                 type: object
                mode:
                 format: int32
                 type: integer
                path:
                 type: string
                resourceFieldRef:
                 properties:
                  containerName:
                   type: string
                  divisor:
                   x-kubernetes-int-or-string: true
                  resource:
                   type: string
                 required:
                  - resource
                 type: object
                user:
                 format: int64
                 type: integer
               required:
                - path
               type: object
              type: array
            type: object
           emptyDir:
            description: emptyDir represents a temporary directory that shares a pod's lifetime.
            properties:
             medium:
              type: string
             mode:
              format: int32
              type: integer
             sizeLimit:
              x-kubernetes-int-or-string: true
            type: object
           ephemeral:
            description: ephemeral represents a volume that is handled by a cluster storage driver.
            properties:
             volumeClaimTemplate:
              properties:
               metadata:
                properties:
                 annotations:
                  additionalProperties:
                   type: string
                  type: object
                 creationTimestamp:
                  format: date-time
                  type: string
                 finalizers:
                  items:
                   type: string
                  type: array
                 generateName:
                  type: string
                 labels:
                  additionalProperties:
                   type: string
                  type: object
                 name:
                  type: string
                 namespace:
                  type: string
                type: object
               spec:
                properties:
                 accessModes:
                  items:
                   type: string
                  type: array
                 dataSource:
                  properties:
                   apiGroup:
                    type: string
                   kind:
                    type: string
                   name:
                    type: string
                  required:
                   - kind
                   - name
                  type: object
                 dataSourceRef:
                  properties:
                   apiGroup:
                    type: string
                   kind:
                    type: string
                   name:
                    type: string
                   namespace:
                    type: string
                  required:
                   - kind
                   - name
                  type: object
                 resources:
                  properties:
                   limits:
                    additionalProperties:
                     x-kubernetes-int-or-string: true
                    type: object
                   requests:
                    additionalProperties:
                     x-kubernetes-int-or-string: true
                    type: object
                  type: object
                 selector:
                  properties:
                   matchExpressions:
                    items:
                     properties:
                      key:
                       type: string
                      operator:
                       type: string
                      values:
                       items:
                        type: string
                       type: array
                     required:
                      - key
                      - operator
                     type: object
                    type: array
                   matchLabels:
                    additionalProperties:
                     type: string
                    type: object
                  type: object
                 storageClassName:
                  type: string
                 volumeAttributesClassName:
                  type: string
                 volumeMode:
                  type: string
                 volumeName:
                  type: string
                type: object
              required:
               - spec
              type: object
            type: object
           fc:
            description: fc represents a Fibre Channel resource that is attached to a kubelet's host machine and then exposed to the pod.
            properties:
             fsType:
              type: string
             lun:
              format: int32
              type: integer
             readOnly:
              type: boolean
             targetWWNs:
              items:
               type: string
              type: array
             wwids:
              items:
               type: string
              type: array
            type: object
           flexVolume:
            description: flexVolume represents a generic volume resource that is provisioned/attached using an exec based plugin.
            properties:
             driver:
              type: string
             fsType:
              type: string
             options:
              additionalProperties:
               type: string
              type: object
             readOnly:
              type: boolean
             secretRef:
              properties:
               name:
                type: string
              required:
               - name
              type: object
            required:
             - driver
            type: object
           flocker:
            description: flocker represents a Flocker volume attached to a kubelet's host machine.
            properties:
             datasetName:
              type: string
             datasetUUID:
              type: string
            type: object
           gcePersistentDisk:
            description: gcePersistentDisk represents a GCE Disk resource that is attached to a kubelet's host machine and then exposed to the pod.
            properties:
             fsType:
              type: string
             partition:
              format: int32
              type: integer
             pdName:
              type: string
             readOnly:
              type: boolean
            required:
             - pdName
            type: object
           gitRepo:
            description: gitRepo represents a git repository at a particular revision.
            properties:
             directory:
              type: string
             repository:
              type: string
             revision:
              type: string
            required:
             - repository
            type: object
           glusterfs:
            description: glusterfs represents a Glusterfs mount on the host that shares a pod's lifetime.
            properties:
             endpoints:
              type: string
             path:
              type: string
             readOnly:
              type: boolean
            required:
             - endpoints
             - path
            type: object
           hostPath:
            description: hostPath represents a pre-existing file or directory on the host machine that is directly exposed to the container.
            properties:
             path:
              type: string
             type:
              type: string
            required:
             - path
            type: object
           image:
            description: image represents an OCI object (a container image or artifact) pulled and mounted on the kubelet's host machine.
            properties:
             pullPolicy:
              type: string
             reference:
              type: string
            type: object
           iscsi:
            description: iscsi represents an ISCSI Disk resource that is attached to a kubelet's host machine and then exposed to the pod.
            properties:
             chapAuthDiscovery:
              type: boolean
             chapAuthSession:
              type: boolean
             fsType:
              type: string
             initiatorName:
              type: string
             iqn:
              type: string
             iscsiInterface:
              type: string
             lun:
              format: int32
              type: integer
             portals:
              items:
               type: string
              type: array
             readOnly:
              type: boolean
             secretRef:
              properties:
               name:
                type: string
              required:
               - name
              type: object
             targetPortal:
              type: string
            required:
             - iqn
             - lun
             - targetPortal
            type: object
           name:
            description: name of the volume.
            maxLength: 63
            type: string
           nfs:
            description: "nfs represents an NFS mount on the host that shares a pod's lifetime More info: https://kubernetes.io/docs/concepts/storage/volumes#nfs"
            properties:
             path:
              type: string
             readOnly:
              type: boolean
             server:
              type: string
            required:
             - path
             - server
            type: object
           persistentVolumeClaim:
            description: persistentVolumeClaimVolumeSource represents a reference to a PersistentVolumeClaim in the same namespace.
            properties:
             claimName:
              type: string
             readOnly:
              type: boolean
            required:
             - claimName
            type: object
           photonPersistentDisk:
            description: photonPersistentDisk represents a PhotonController persistent disk attached and mounted on kubelets host machine.
            properties:
             fsType:
              type: string
             pdID:
              type: string
            required:
             - pdID
            type: object
           portworxVolume:
            description: portworxVolume represents a portworx volume attached and mounted on kubelets host machine.
            properties:
             fsType:
              type: string
             readOnly:
              type: boolean
             volumeID:
              type: string
            required:
             - volumeID
            type: object
           projected:
            description: projected items for all in one resources secrets, configmaps, and downward API
            properties:
             defaultMode:
              format: int32
              type: integer
             defaultUser:
              format: int64
              type: integer
             sources:
              items:
               properties:
                clusterTrustBundle:
                 properties:
                  labelSelector:
                   properties:
                    matchExpressions:
                     items:
                      properties:
                       key:
                        type: string
                       operator:
                        type: string
                       values:
                        items:
                         type: string
                        type: array
                      required:
                       - key
                       - operator
                      type: object
                     type: array
                    matchLabels:
                     additionalProperties:
                      type: string
                     type: object
                   type: object
                  name:
                   type: string
                  optional:
                   type: boolean
                  path:
                   type: string
                  signerName:
                   type: string
                  user:
                   format: int64
                   type: integer
                 required:
                  - path
                 type: object
                configMap:
                 properties:
                  items:
                   items:
                    properties:
                     key:
                      type: string
                     mode:
                      format: int32
                      type: integer
                     path:
                      type: string
                     user:
                      format: int64
                      type: integer
                    required:
                     - key
                     - path
                    type: object
                   type: array
                  name:
                   type: string
                  optional:
                   type: boolean
                 required:
                  - name
                 type: object
                downwardAPI:
                 properties:
                  items:
                   items:
                    properties:
                     fieldRef:
                      properties:
                       apiVersion:
                        type: string
                       fieldPath:
                        type: string
                      required:
                       - fieldPath
                      type: object
                     mode:
                      format: int32
                      type: integer
                     path:
                      type: string
                     resourceFieldRef:
                      properties:
                       containerName:
                        type: string
                       divisor:
                        x-kubernetes-int-or-string: true
                       resource:
                        type: string
                      required:
                       - resource
                      type: object
                     user:
                      format: int64
                      type: integer
                    required:
                     - path
                    type: object
                   type: array
                 type: object
                podCertificate:
                 properties:
                  certificateChainPath:
                   type: string
                  credentialBundlePath:
                   type: string
                  keyPath:
                   type: string
                  keyType:
                   type: string
                  maxExpirationSeconds:
                   format: int32
                   type: integer
                  signerName:
                   type: string
                  user:
                   format: int64
                   type: integer
                  userAnnotations:
                   additionalProperties:
                    type: string
                   type: object
                 required:
                  - keyType
                  - signerName
                 type: object
                secret:
                 properties:
                  items:
                   items:
                    properties:
                     key:
                      type: string
                     mode:
                      format: int32
                      type: integer
                     path:
                      type: string
                     user:
                      format: int64
                      type: integer
                    required:
                     - key
                     - path
                    type: object
                   type: array
                  name:
                   type: string
                  optional:
                   type: boolean
                 required:
                  - name
                 type: object
                serviceAccountToken:
                 properties:
                  audience:
                   type: string
                  expirationSeconds:
                   format: int64
                   type: integer
                  path:
                   type: string
                  user:
                   format: int64
                   type: integer
                 required:
                  - path
                 type: object
               type: object
              type: array
            type: object
           quobyte:
            description: quobyte represents a Quobyte mount on the host that shares a pod's lifetime.
            properties:
             group:
              type: string
             readOnly:
              type: boolean
             registry:
              type: string
             tenant:
              type: string
             user:
              type: string
             volume:
              type: string
            required:
             - registry
             - volume
            type: object
           rbd:
            description: rbd represents a Rados Block Device mount on the host that shares a pod's lifetime.
            properties:
             fsType:
              type: string
             image:
              type: string
             keyring:
              type: string
             monitors:
              items:
               type: string
              type: array
             pool:
              type: string
             readOnly:
              type: boolean
             secretRef:
              properties:
               name:
                type: string
              required:
               - name
              type: object
             user:
              type: string
            required:
             - image
             - monitors
            type: object
           scaleIO:
            description: scaleIO represents a ScaleIO persistent volume attached and mounted on Kubernetes nodes.
            properties:
             fsType:
              type: string
             gateway:
              type: string
             protectionDomain:
              type: string
             readOnly:
              type: boolean
             secretRef:
              properties:
               name:
                type: string
              required:
               - name
              type: object
             sslEnabled:
              type: boolean
             storageMode:
              type: string
             storagePool:
              type: string
             system:
              type: string
             volumeName:
              type: string
            required:
             - gateway
             - secretRef
             - system
            type: object
           secret:
            description: secret represents a secret that should populate this volume.
            properties:
             defaultMode:
              format: int32
              type: integer
             defaultUser:
              format: int64
              type: integer
             items:
              items:
               properties:
                key:
                 type: string
                mode:
                 format: int32
                 type: integer
                path:
                 type: string
                user:
                 format: int64
                 type: integer
               required:
                - key
                - path
               type: object
              type: array
             optional:
              type: boolean
             secretName:
              type: string
            type: object
           storageos:
            description: storageOS represents a StorageOS volume attached and mounted on Kubernetes nodes.
            properties:
             fsType:
              type: string
             readOnly:
              type: boolean
             secretRef:
              properties:
               name:
                type: string
              required:
               - name
              type: object
             volumeName:
              type: string
             volumeNamespace:
              type: string
            type: object
           vsphereVolume:
            description: vsphereVolume represents a vSphere volume attached and mounted on kubelets host machine.
            properties:
             fsType:
              type: string
             storagePolicyID:
              type: string
             storagePolicyName:
              type: string
             volumePath:
              type: string
            required:
             - volumePath
            type: object
          required:
           - name
          type: object
         maxItems: 64
         type: array
         x-kubernetes-validations:
          - 
           message: the build itself uses the volume names artifacts, rootfs, config and cloudconfig; rename the volume
           optionalOldSelf: true
           rule: (self.all(volume, !(volume.name in ['artifacts', 'rootfs', 'config', 'cloudconfig']))) || oldSelf.hasValue() && oldSelf.value() == self
          - 
           message: two volumes have the same name; rename one
           optionalOldSelf: true
           rule: (self.all(volume, self.exists_one(other, other.name == volume.name))) || oldSelf.hasValue() && oldSelf.value() == self
       type: object
       x-kubernetes-validations:
        - 
         message: spec has no image to build from. Set image.ref or imageName to a Kairos image, image.buildOptions.baseImage to another image, or image.ociSpec.ref to a Secret with a Dockerfile.
         optionalOldSelf: true
         rule: (has(self.imageName) || has(self.baseImageName) || has(self.baseImageDockerfile) || has(self.image) && (has(self.image.ref) || has(self.image.buildOptions) || has(self.image.ociSpec))) || oldSelf.hasValue() && oldSelf.value() == self
        - 
         message: older fields cannot be combined with image and artifacts; write imageName as image.ref, baseImageName as image.buildOptions.baseImage, baseImageDockerfile as image.ociSpec.ref, and the others below artifacts
         optionalOldSelf: true
         rule: (!(has(self.image) || has(self.artifacts)) || !(has(self.imageName) && self.imageName != '' || has(self.baseImageName) && self.baseImageName != '' || has(self.baseImageDockerfile) || has(self.dockerfileTemplateValuesFrom) || has(self.cloudConfigRef) || has(self.dockerfileTemplateValues) && self.dockerfileTemplateValues.size() > 0 || has(self.volumeBindings) && (has(self.volumeBindings.buildContext) || has(self.volumeBindings.overlayISO) || has(self.volumeBindings.overlayRootfs)) || has(self.iso) && self.iso || has(self.cloudImage) && self.cloudImage || has(self.azureImage) && self.azureImage || has(self.gceImage) && self.gceImage || has(self.netboot) && self.netboot || has(self.diskSize) && self.diskSize != '' || has(self.netbootURL) && self.netbootURL != '' || has(self.arch) || has(self.grubConfig) && self.grubConfig != '' || has(self.osRelease) && self.osRelease != '' || has(self.kairosRelease) && self.kairosRelease != '' || has(self.bundles) && self.bundles.size() > 0)) || oldSelf.hasValue() && oldSelf.value() == self
        - 
         message: "image.ref has no output format. Set one, for example artifacts.iso: true."
         optionalOldSelf: true
         rule: (!(has(self.image) && has(self.image.ref) && self.image.ref != '') || has(self.artifacts) && (has(self.artifacts.arch) || has(self.artifacts.iso) && self.artifacts.iso || has(self.artifacts.cloudImage) && self.artifacts.cloudImage || has(self.artifacts.qcow2) && self.artifacts.qcow2 || has(self.artifacts.azureImage) && self.artifacts.azureImage || has(self.artifacts.gceImage) && self.artifacts.gceImage || has(self.artifacts.netboot) && self.artifacts.netboot || has(self.artifacts.uki) && (has(self.artifacts.uki.iso) && self.artifacts.uki.iso || has(self.artifacts.uki.container) && self.artifacts.uki.container || has(self.artifacts.uki.efi) && self.artifacts.uki.efi))) || oldSelf.hasValue() && oldSelf.value() == self
        - 
         message: volumeBindings names a volume that is not in spec.volumes; add the volume there, or correct the name
         optionalOldSelf: true
         rule: (!has(self.volumeBindings) || [self.volumeBindings.?buildContext, self.volumeBindings.?overlayISO, self.volumeBindings.?overlayRootfs].all(binding, !binding.hasValue() || (has(self.volumes) && self.volumes.exists(volume, volume.name == binding.value())))) || oldSelf.hasValue() && oldSelf.value() == self
      status:
       default:
        observedGeneration: -1
       description: The state of the build.
       properties:
        artifacts:
         description: The files in the volume, with their sizes and checksums at the end of their build. They stay until those of the next build are complete.
         items:
          description: A file that was built.
          properties:
           bytes:
            description: The size of the file, or of all files in the directory, in bytes.
            format: int64
            type: integer
           file:
            description: The name of the file in the volume. A directory has a slash at the end.
            type: string
           kind:
            description: "The output to which the file belongs: image, or a field of spec.nameOverride such as iso."
            type: string
           sha256:
            description: "The SHA-256 checksum of the file in hexadecimal. For a directory: of what sha256sum prints for its files, sorted by their paths."
            type: string
          type: object
         type: array
        builderNode:
         description: The node of the builder Pod. Exporters prefer it, because the volume is there.
         type: string
        builderPod:
         description: The name of the builder Pod. It changes with every edit that changes the built files.
         type: string
        builderPodUID:
         description: The UID of the builder Pod, once the controller has seen it. If this Pod disappears before the build is finished, that counts as an interruption.
         type: string
        claimName:
         description: The PersistentVolumeClaim that holds the built files. Not set if artifacts.volume names another kind of volume.
         type: string
        conditions:
         description: Built, Exported, Ready and Finished. Finished is True in the phases Ready and Error, so that kubectl wait --for=condition=Finished also returns when the build fails. Stalled is present in the phase Error, for tools such as Flux.
         items:
          properties:
           lastTransitionTime:
            description: lastTransitionTime is the last time the condition transitioned from one status to another.
            format: date-time
            type: string
           message:
            description: message is a human readable message indicating details about the transition.
            type: string
           observedGeneration:
            description: observedGeneration represents the .metadata.generation that the condition was set based upon.
            format: int64
            type: integer
           reason:
            description: reason contains a programmatic identifier indicating the reason for the condition's last transition.
            type: string
           status:
            description: status of the condition, one of True, False, Unknown.
            type: string
           type:
            description: type of condition in CamelCase or in foo.example.com/CamelCase.
            type: string
          required:
           - lastTransitionTime
           - message
           - reason
           - status
           - type
          type: object
         type: array
         x-kubernetes-list-map-keys:
          - type
         x-kubernetes-list-type: map
        exporters:
         description: The state of each exporter.
         items:
          description: The state of one exporter.
          properties:
           hash:
            description: Hash of the exporter, the build and the retry. The Job has it as an annotation.
            type: string
           index:
            description: The index of the exporter in spec.exporters, from 0.
            format: int32
            type: integer
           message:
            description: The reason why the exporter failed.
            type: string
           phase:
            description: "The state of the exporter: Running, Succeeded or Failed."
            enum:
             - Succeeded
             - Failed
             - Running
            type: string
           retry:
            description: The value of the annotation build.kairos.io/retry with which the exporter was started. Another value starts it again if it has failed.
            type: string
          type: object
         type: array
        image:
         description: "The image that was pushed, with its digest: REGISTRY/REPOSITORY@DIGEST."
         type: string
        interruptions:
         description: How many times this build was restarted because it was interrupted, for example by a drain of its node.
         format: int64
         type: integer
        lastHandledRetry:
         description: The last value of the annotation build.kairos.io/retry that the controller has seen.
         type: string
        message:
         description: The current state, or the cause of a failure followed by what to do.
         type: string
        minDiskSize:
         description: The smallest disk on which the built disk images finish their first boot, such as "13Gi".
         type: string
        observedGeneration:
         description: The generation of the spec that this status describes.
         format: int64
         type: integer
        phase:
         description: "The state of the build: Pending, Building, Exporting, Ready or Error."
         enum:
          - Pending
          - Building
          - Exporting
          - Ready
          - Error
         type: string
        rebuild:
         description: The last value of the annotation build.kairos.io/rebuild. It is kept when the annotation is removed, so that the removal does not start a build.
         type: string
        retry:
         description: The value of the annotation build.kairos.io/retry with which this build started.
         type: string
        step:
         description: The current step within the phase, such as "3/6 build-iso".
         type: string
        steps:
         description: The steps of the build that have started, in order.
         items:
          description: One step of a build.
          properties:
           finishedAt:
            description: Time at which the step finished.
            format: date-time
            type: string
           name:
            description: The name of the step and of its container in the builder Pod.
            type: string
           startedAt:
            description: Time at which the step started.
            format: date-time
            type: string
          type: object
         type: array
        warnings:
         description: Problems that do not fail the build, such as a disk that is too small.
         items:
          description: A problem that does not fail the build.
          properties:
           message:
            description: The problem, followed by what to do.
            type: string
           reason:
            description: "The kind of problem: DefaultPassword, DiskTooSmall, SuspiciousInput, ClaimNotUpdated or ImageReused."
            enum:
             - DefaultPassword
             - DiskTooSmall
             - ClaimNotUpdated
             - ImageReused
             - SuspiciousInput
            type: string
          required:
           - message
           - reason
          type: object
         type: array
       type: object
     required:
      - spec
     title: OSArtifact
     type: object
     x-kubernetes-validations:
      - 
       message: metadata.name is too long, because names of files start with it; use at most 200 characters
       optionalOldSelf: true
       rule: oldSelf.hasValue() || self.metadata.name.size() <= 200
   served: true
   storage: true
   subresources:
    status: {}
