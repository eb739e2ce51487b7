- case: a Kairos image is enough
  spec: {imageName: "quay.io/kairos/opensuse:v3.6.0"}
- case: another image is enough
  spec: {baseImageName: "opensuse/leap:15.6"}
- case: a Dockerfile is enough
  spec: {baseImageDockerfile: {name: my-dockerfile}}
- case: every field
  spec:
    imageName: registry.example.com/result:v1
    baseImageName: opensuse/leap:15.6
    baseImageDockerfile: {name: my-dockerfile, key: Containerfile}
    dockerfileTemplateValues: {Version: 2.0.0}
    dockerfileTemplateValuesFrom: {name: values}
    iso: true
    cloudImage: true
    diskSize: 20Gi
    azureImage: true
    gceImage: true
    netboot: true
    netbootURL: http://example.com/netboot
    arch: arm64
    cloudConfigRef: {name: cloud-config, key: userdata}
    grubConfig: set timeout=5
    osRelease: opensuse-leap-15.6
    kairosRelease: v3.6.0
    bundles: [docker, k3s]
    imagePullSecrets: [{name: registry}]
    exporters:
      - backoffLimit: 1
        ttlSecondsAfterFinished: 60
        template:
          spec:
            restartPolicy: Never
            containers: [{name: copy, image: "debian:12", command: [cp, /artifacts/a.iso, /b]}]
    volume:
      accessModes: [ReadWriteOnce]
      storageClassName: fast
      resources: {requests: {storage: 50Gi}}
    volumes:
      - {name: context, emptyDir: {sizeLimit: 1Gi}}
      - {name: iso-files, configMap: {name: iso-files}}
      - name: rootfs-files
        ephemeral:
          volumeClaimTemplate:
            metadata: {labels: {for: build}}
            spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1}}}
    importers:
      - name: fetch
        image: alpine/git
        args: [clone, "https://example.com/context.git", /context]
        env: [{name: HOME, value: /tmp}]
        resources: {limits: {cpu: 1, memory: 64Mi}}
        volumeMounts: [{name: context, mountPath: /context}]
    volumeBindings: {buildContext: context, overlayISO: iso-files, overlayRootfs: rootfs-files}
- case: every field of the status
  spec: {imageName: "kairos:v1"}
  status:
    phase: Building
    step: 3/6 build-iso
    message: the ISO is being built
    observedGeneration: 1
    interruptions: 1
    retry: again
    builderPod: my-0123456789
    builderNode: worker-1
    steps: [{name: prepare, startedAt: "2026-01-01T00:00:00Z", finishedAt: "2026-01-01T00:00:01Z"}]
    image: registry.example.com/os@sha256:abab
    minDiskSize: 13Gi
    artifacts: [{file: my.iso, kind: iso, bytes: 12, sha256: abab}]
    exporters: [{index: 0, hash: "0123456789", retry: again, phase: Failed, message: exited with 1}]
    conditions:
      - {type: Progressing, status: "True", reason: Running, message: "", lastTransitionTime: "2026-01-01T00:00:00Z"}
- case: fields of Kubernetes 1.37, also on older API servers
  spec:
    imageName: kairos:v1
    volumes:
      - {name: space, emptyDir: {mode: 493}}
      - {name: login, secret: {secretName: login, defaultUser: 1000, items: [{key: a, path: a, user: 0}]}}
      - {name: files, configMap: {name: files, defaultUser: 1000, items: [{key: a, path: a, user: 0}]}}
      - {name: labels, downwardAPI: {defaultUser: 1000, items: [{path: a, user: 0, fieldRef: {fieldPath: metadata.labels}}]}}
    importers:
      - name: fetch
        image: busybox
        volumeMounts: [{name: space, mountPath: /space, bindMountOptions: [nodev, nosuid]}]
    exporters:
      - scheduling:
          disruptionMode: {single: {}}
          resourceClaims: [{name: network, resourceClaimTemplateName: network}]
          schedulingConstraints: {topology: [{key: topology.kubernetes.io/zone}]}
          schedulingPolicy: {gang: {minCount: 1}}
        template:
          spec:
            containers:
              - name: upload
                image: curl
                volumeMounts: [{name: artifacts, mountPath: /artifacts, bindMountOptions: [noexec]}]
- case: an exporter's Pod keeps its labels and annotations
  spec:
    imageName: kairos:v1
    exporters:
      - template:
          metadata:
            labels: {app: upload, team: os}
            annotations: {example.com/note: keep me}
          spec: {containers: [{name: upload, image: curl}]}
- case: nothing to build from
  spec: {iso: true}
  rejected: spec has no image to build from. Set image.ref or imageName to a Kairos image
- case: an image without a source
  spec: {image: {buildImage: {registry: registry.example.com, repository: os, tag: v1}}, artifacts: {iso: true}}
  rejected: spec has no image to build from. Set image.ref or imageName to a Kairos image
- case: a disk size in MiB
  spec: {imageName: "kairos:v1", diskSize: "16000"}
- case: a disk size with a unit
  spec: {imageName: "kairos:v1", diskSize: 10.5 GiB}
- case: an invalid disk size
  spec: {imageName: "kairos:v1", diskSize: large}
  rejected: diskSize is not a size; write a number with M, G, T, Mi, Gi or Ti
- case: a disk size that would end the shell's quotes
  spec: {imageName: "kairos:v1", diskSize: "1'; reboot '"}
  rejected: diskSize is not a size
- case: an architecture that is not built for
  spec: {imageName: "kairos:v1", arch: riscv64}
  rejected: 'supported values: "amd64", "arm64"'
- case: a volume with a name of the build
  spec: {imageName: "kairos:v1", volumes: [{name: mine, emptyDir: {}}, {name: rootfs, emptyDir: {}}]}
  rejected: the build itself uses the volume names artifacts, rootfs, config and cloudconfig; rename the volume
- case: a volume named artifacts
  spec: {imageName: "kairos:v1", volumes: [{name: artifacts, emptyDir: {}}]}
  rejected: the build itself uses the volume names
- case: a volume named config
  spec: {imageName: "kairos:v1", volumes: [{name: config, emptyDir: {}}]}
  rejected: the build itself uses the volume names
- case: a volume named cloudconfig
  spec: {imageName: "kairos:v1", volumes: [{name: cloudconfig, emptyDir: {}}]}
  rejected: the build itself uses the volume names
- case: a phase that artifacts do not have
  spec: {imageName: "kairos:v1"}
  status: {phase: Sleeping}
  rejected: 'phase: Unsupported value: "Sleeping"'
- case: two volumes of one name
  spec: {imageName: "kairos:v1", volumes: [{name: mine, emptyDir: {}}, {name: mine, emptyDir: {}}]}
  rejected: two volumes have the same name
- case: a binding to no volume
  spec: {imageName: "kairos:v1", volumeBindings: {buildContext: context}}
  rejected: volumeBindings names a volume that is not in spec.volumes
- case: a binding to another volume
  spec: {imageName: "kairos:v1", volumes: [{name: mine, emptyDir: {}}], volumeBindings: {overlayISO: yours}}
  rejected: add the volume there, or correct the name
- case: the longest name
  metadata: {name: a123456789a123456789a123456789a123456789a123456789a123456789a123456789a123456789a123456789a123456789a123456789a123456789a123456789a123456789a123456789a123456789a123456789a123456789a123456789a123456789}
  spec: {imageName: "kairos:v1"}
- case: a name that is too long
  metadata: {name: a123456789a123456789a123456789a123456789a123456789a123456789a123456789a123456789a123456789a123456789a123456789a123456789a123456789a123456789a123456789a123456789a123456789a123456789a123456789a123456789b}
  spec: {imageName: "kairos:v1"}
  rejected: metadata.name is too long, because names of files start with it; use at most 200 characters
- case: a deadline without time
  spec: {imageName: "kairos:v1", activeDeadlineSeconds: 0}
  rejected: should be greater than or equal to 1
- case: the nested form
  spec: {image: {ref: "quay.io/kairos/opensuse:v3.6.0"}, artifacts: {iso: true}}
- case: a single disk image
  spec: {image: {ref: "kairos:v1"}, artifacts: {qcow2: true}}
- case: a disk for a BIOS
  spec: {image: {ref: "kairos:v1"}, artifacts: {cloudImage: true, qcow2: true, iso: true, disk: {bios: true, bootActive: false}}}
- case: a BIOS on Azure
  spec: {image: {ref: "kairos:v1"}, artifacts: {qcow2: true, azureImage: true, disk: {bios: true}}}
  rejected: disk.bios works only for cloudImage and qcow2
- case: a BIOS on Google Cloud
  spec: {image: {ref: "kairos:v1"}, artifacts: {cloudImage: true, gceImage: true, disk: {bios: true}}}
  rejected: build azureImage and gceImage in another OSArtifact
- case: a BIOS without a disk
  spec: {image: {ref: "kairos:v1"}, artifacts: {iso: true, disk: {bios: true}}}
  rejected: disk.bios works only for cloudImage and qcow2
- case: a BIOS that boots the installed system
  spec: {image: {ref: "kairos:v1"}, artifacts: {qcow2: true, disk: {bios: true, bootActive: true}}}
  rejected: bootActive works only with UEFI
- case: the smallest disk
  spec: {image: {ref: "kairos:v1"}, artifacts: {qcow2: true, disk: {bootActive: true, stateSlots: 1, noRecovery: true}}}
- case: a first boot without a disk
  spec: {image: {ref: "kairos:v1"}, artifacts: {iso: true, disk: {bootActive: true}}}
  rejected: disk.bootActive needs a disk image
- case: slots that the first boot would create
  spec: {image: {ref: "kairos:v1"}, artifacts: {qcow2: true, disk: {stateSlots: 2}}}
  rejected: stateSlots needs bootActive
- case: too many slots
  spec: {image: {ref: "kairos:v1"}, artifacts: {qcow2: true, disk: {bootActive: true, stateSlots: 4}}}
  rejected: should be less than or equal to 3
- case: no recovery system with the default slots
  spec: {image: {ref: "kairos:v1"}, artifacts: {qcow2: true, disk: {bootActive: true, noRecovery: true}}}
  rejected: a disk without a recovery system has room for only one system
- case: no recovery system for the first boot
  spec: {image: {ref: "kairos:v1"}, artifacts: {qcow2: true, disk: {noRecovery: true, stateSlots: 1}}}
  rejected: stateSlots needs bootActive
- case: a single signed file
  spec: {image: {ref: "kairos:v1"}, artifacts: {uki: {efi: true, keysVolume: keys}}, volumes: [{name: keys, emptyDir: {}}]}
- case: files of no kind
  spec: {image: {ref: "kairos:v1"}, artifacts: {}}
  rejected: 'image.ref has no output format. Set one, for example artifacts.iso: true'
- case: files of kinds that are switched off
  spec: {image: {ref: "kairos:v1"}, artifacts: {iso: false, uki: {iso: false}}}
  rejected: image.ref has no output format
- case: what the official web UI sends for an image alone
  spec: {image: {buildOptions: {version: latest, baseImage: "debian:13"}}, artifacts: {arch: amd64}}
- case: what it sends for an image alone without a version, which the status rejects
  spec: {image: {ref: "debian:13"}, artifacts: {arch: amd64}}
- case: every field of the nested form
  spec:
    image:
      ref: quay.io/kairos/opensuse:v3.6.0
      buildOptions:
        version: v3.6.0
        baseImage: debian:13
        model: generic
        trustedBoot: true
        fips: true
        kubernetesDistro: k3s
        kubernetesVersion: v1.35.2+k3s1
        kairosInitImage: quay.io/kairos/kairos-init:v0.17.3
      ociSpec:
        ref: {name: dockerfile, key: ociSpec}
        templateValuesFrom: {name: values}
        templateValues: {A: b}
        buildContextVolume: mine
        inline: FROM debian:13
        secrets: [{id: token, name: subscription, key: password}]
      buildImage: {registry: "registry.example.com:5000", repository: edge/debian, tag: v1}
      push: true
      imageCredentialsSecretRef: {name: login}
      buildEnv: [{name: HTTPS_PROXY, value: "http://proxy:3128"}, {name: A, valueFrom: {secretKeyRef: {name: a, key: b}}}]
      caCertificatesVolume: mine
      storageVolume: mine
      pullInsecureRegistry: true
      pushInsecureRegistry: true
    artifacts:
      iso: true
      cloudImage: true
      qcow2: true
      azureImage: true
      gceImage: true
      netboot: true
      netbootURL: http://example.com/netboot
      diskSize: 20Gi
      arch: arm64
      cloudConfigRef: {name: cloud-config, key: userdata}
      grubConfig: set timeout=5
      bundles: [docker]
      osRelease: A=b
      kairosRelease: v3.6.0
      overlayISOVolume: mine
      overlayRootfsVolume: mine
      rootfsVolume: mine
      volume: mine
      uki: {iso: true, container: true, efi: true, keysVolume: mine}
    volumes: [{name: mine, persistentVolumeClaim: {claimName: mine}}]
    nodeSelector: {disk: fast}
    tolerations: [{key: a, operator: Exists, effect: NoSchedule}]
    affinity: {nodeAffinity: {requiredDuringSchedulingIgnoredDuringExecution: {nodeSelectorTerms: [{matchExpressions: [{key: a, operator: Exists}]}]}}}
    podLabels: {team: edge}
    podAnnotations: {example.com/a: b}
    activeDeadlineSeconds: 7200
    resources:
      iso: {requests: {cpu: 1}, limits: {memory: 4Gi}}
      pod: {limits: {cpu: 2}}
      uki: {limits: {memory: 1Gi}}
      buildah: {limits: {memory: 2Gi}}
      imageExtractor: {limits: {memory: 2Gi}}
    nameOverride: {iso: a, cloudImage: b, azureImage: c, gceImage: d, netboot: e, uki: f}
- case: what the official web UI sends without a meaning
  spec:
    image: {buildOptions: {version: latest, baseImage: "debian:13"}}
    artifacts: {iso: false, diskSize: "", uki: {iso: true, keysVolume: ""}}
    resources: {}
    nameOverride: {iso: ""}
- case: the nested form beside empty fields of the flat one
  spec: {image: {ref: "kairos:v1"}, artifacts: {iso: true}, imageName: "", iso: false, bundles: [], volumeBindings: {}, dockerfileTemplateValues: {}}
- case: files of the nested form beside an image of the flat one
  spec: {imageName: "kairos:v1", artifacts: {iso: true}}
  rejected: write imageName as image.ref
- case: an image of the nested form beside files of the flat one
  spec: {image: {ref: "kairos:v1"}, netboot: true}
  rejected: older fields cannot be combined with image and artifacts
- case: the nested form put over a flat one
  spec: {imageName: "kairos:v1"}
  edit: {artifacts: {iso: true}}
  rejected: and the others below artifacts
- case: the flat form replaced by the nested one
  spec: {imageName: "kairos:v1", iso: true}
  edit: {imageName: null, iso: null, image: {ref: "kairos:v1"}, artifacts: {iso: true}}
- case: an invalid file name
  spec: {image: {ref: "kairos:v1"}, artifacts: {iso: true}, nameOverride: {iso: ../my}}
  rejected: names in nameOverride may have only lower-case letters, digits and -
- case: a spec may change at any time
  spec: {imageName: "kairos:v1", iso: true}
  status: {phase: Ready}
  edit: {imageName: "kairos:v2"}
