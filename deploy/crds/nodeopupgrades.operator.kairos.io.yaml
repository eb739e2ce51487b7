# Made by `cargo xtask generate`; edits here are lost.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
 name: nodeopupgrades.operator.kairos.io
spec:
 group: operator.kairos.io
 names:
  categories:
   - kairos
  kind: NodeOpUpgrade
  plural: nodeopupgrades
  shortNames:
   - nopup
  singular: nodeopupgrade
 scope: Namespaced
 versions:
  - 
   additionalPrinterColumns:
    - 
     description: Where the upgrade stands
     jsonPath: .status.phase
     name: Phase
     type: string
    - 
     description: The image that nodes are brought to
     jsonPath: .spec.image
     name: Image
     type: string
    - 
     description: Nodes that are done, of all that are selected
     jsonPath: .status.summary.done
     name: Done
     type: string
    - 
     description: Nodes that failed
     jsonPath: .status.summary.failed
     name: Failed
     type: integer
    - 
     description: Nodes that are being worked on
     jsonPath: .status.current
     name: Current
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
   name: v1alpha1
   schema:
    openAPIV3Schema:
     description: A NodeOpUpgrade brings the selected Kairos nodes to the version of an image, with cordon, drain, reboot and a check of the booted version. Every field can be edited at any time, and the nodes follow; those that have the version are skipped. It acts only after its creation, an edit, or a new value of the annotation operator.kairos.io/retry. A NodeOp of the same name does the work.
     properties:
      spec:
       description: The image to upgrade to, the nodes to upgrade, and the precautions to take.
       properties:
        allow:
         description: "Upgrade nodes although the image does not suit them in these points. The message of a node that was refused names the word to write here. Remove it after the upgrade, because it also applies to the next image. Allowed values: NoKubernetes, OtherKubernetes, OtherDistribution, KubernetesDowngrade, KubernetesSkew, ImageDiskFull."
         items:
          description: A reason to refuse an image for a node, before anything is changed there.
          enum:
           - NoKubernetes
           - OtherKubernetes
           - OtherDistribution
           - KubernetesDowngrade
           - KubernetesSkew
           - ImageDiskFull
          type: string
         maxItems: 8
         type: array
        beforeFirstNode:
         description: What must succeed once before the first node starts, such as a backup. Edits have no effect after that.
         properties:
          cronJob:
           description: The name of a CronJob in the same namespace, which may be suspended. One Job is created from it, as by kubectl create job --from. If this Job fails, the operation fails, and no node starts.
           maxLength: 253
           type: string
           x-kubernetes-validations:
            - 
             message: cronJob must be the name of a CronJob in the same namespace, for example etcd-snapshot
             rule: self.matches('^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$')
         required:
          - cronJob
         type: object
        concurrency:
         default: 1
         description: "Number of nodes to upgrade at once: a whole number, or a percentage of the matching nodes such as \"25%\", rounded down but at least one. If not set: one node at a time. 0 means all nodes at once. Control-plane nodes are always upgraded one at a time. The type is integer or string. Defaults to 1."
         x-kubernetes-int-or-string: true
         x-kubernetes-validations:
          - 
           message: concurrency must be a whole number of nodes from 0 (0 means all at once), or a percentage of the matching nodes from "1%" to "100%"
           messageExpression: "type(self) == string && self.matches('^[0-9]{1,9}$') ? 'write ' + self + ' without quotes for a number of nodes, or \"' + self + '%\" for a percentage' : 'concurrency must be a whole number of nodes from 0 (0 means all at once), or a percentage of the matching nodes from \"1%\" to \"100%\"'"
           rule: "type(self) == int ? self >= 0 : self.matches('^([1-9][0-9]?|100)%$')"
        debug:
         default: false
         description: Write detailed logs of the upgrade. Defaults to false.
         type: boolean
        drainOptions:
         default:
          deleteEmptyDirData: true
          enabled: true
          force: false
          ignoreDaemonSets: true
          timeoutSeconds: 3600
         description: Options for evicting Pods from a node before it is upgraded and rebooted.
         properties:
          deleteEmptyDirData:
           default: true
           description: Also evict Pods with emptyDir volumes, whose data is lost. If false, such a Pod stays and restarts with the node. Defaults to true.
           type: boolean
          enabled:
           default: true
           description: Evict the node's Pods before the upgrade. Defaults to true.
           type: boolean
          force:
           default: false
           description: Also evict Pods that no controller will replace. If false, such a Pod stays and restarts with the node. Defaults to false.
           type: boolean
          gracePeriodSeconds:
           description: "Seconds that each Pod gets to end. If negative or not set: as long as the Pod itself asks for."
           format: int32
           type: integer
          ignoreDaemonSets:
           default: true
           description: Leave Pods of DaemonSets on the node. If false, such a Pod stays too and restarts with the node, and the status names it. Defaults to true.
           type: boolean
          timeoutSeconds:
           default: 3600
           description: Seconds that the drain of one node may take before the node counts as failed. 0 means no limit. Defaults to 3600.
           format: int32
           minimum: 0.0
           type: integer
         type: object
        excludePaths:
         description: Paths of the image that the upgrade leaves out, such as /opt/vendor. An asterisk stands for any characters except slashes, a question mark for one character.
         items:
          maxLength: 4096
          type: string
         maxItems: 256
         type: array
         x-kubernetes-validations:
          - 
           message: excludePaths must be absolute paths below / without commas, //, . and .., which the upgrade would not find, for example /opt/vendor; write ? in place of a comma, for example /opt/a?b
           rule: self.all(path, path.matches('^/[^/,][^,]*$') && !path.matches('//|/[.][.]?(/|$)|^/[*]+/?$'))
        fallbackAfterSeconds:
         default: 1800
         description: Seconds after which a node boots its former system again by itself, if it has not joined the cluster with the new one. If the node cannot reach the API server, it waits twice as long. 0 means that it never does. Defaults to 1800.
         format: int32
         maximum: 86400.0
         minimum: 0.0
         type: integer
         x-kubernetes-validations:
          - 
           message: a node needs some minutes to join its cluster; set fallbackAfterSeconds to 300 or more, or to 0 to keep nodes from going back by themselves
           rule: self == 0 || self >= 300
        force:
         default: false
         description: Also upgrade nodes that already have the version of the image, or a newer one, for example because the tag latest has new content. Nodes that have pulled any other tag do not pull it again. Defaults to false.
         type: boolean
        healthChecks:
         description: Conditions on objects of the cluster. While one of them does not hold, no further node starts. Nodes that have started are finished.
         items:
          description: A condition that objects of the cluster must meet before further nodes start.
          properties:
           apiVersion:
            description: The API version of the object, such as ceph.rook.io/v1.
            maxLength: 317
            type: string
           expression:
            description: A CEL expression that must be true, such as object.status.ceph.health == 'HEALTH_OK'.
            maxLength: 1024
            type: string
           kind:
            description: The kind of the object, such as CephCluster.
            maxLength: 63
            type: string
           name:
            description: "The name of the object. If not set: every object of the kind in the namespace must pass."
            maxLength: 253
            type: string
           namespace:
            description: The namespace of the object. Leave it out for kinds without namespaces.
            maxLength: 63
            type: string
          required:
           - apiVersion
           - expression
           - kind
          type: object
         maxItems: 16
         type: array
        image:
         description: The Kairos image to upgrade to, with the Linux distribution and Kubernetes of the nodes, such as quay.io/kairos/hadron:v0.6.3-standard-amd64-generic-v4.7.0-k3s-v1.37.2-k3s1. Its version is the version of the nodes after the upgrade.
         maxLength: 1024
         type: string
         x-kubernetes-validations:
          - 
           message: image must name the Kairos image to upgrade to, for example quay.io/kairos/hadron:v0.6.3-standard-amd64-generic-v4.7.0-k3s-v1.37.2-k3s1
           rule: self.matches('^(([a-zA-Z0-9.-]+|[[][0-9a-fA-F:]+[]])(:[0-9]+)?/)?[a-z0-9]+([._-]+[a-z0-9]+|/[a-z0-9]+)*(:[a-zA-Z0-9_][a-zA-Z0-9_.-]*)?(@[a-zA-Z0-9._+-]+:[0-9a-fA-F]{32,})?$')
          - 
           message: images with -img at the end of their tag contain a disk, and those with -uki a system for Trusted Boot; name the image without this end
           rule: "!self.matches('-(img|uki)(@.*)?$')"
        imagePullSecrets:
         description: Secrets in the NodeOpUpgrade's namespace for pulling the image.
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
        maintenanceWindows:
         description: "Times at which nodes may start. Nodes start while at least one window is open. If all windows close before the command of a node has started, the node is released, and starts in a later window. Nodes whose command has started are finished. Images are pulled before a window opens. If not set: nodes start at any time."
         items:
          description: A recurring time at which nodes may start.
          properties:
           duration:
            description: Length of the window, such as 6h or 90m.
            maxLength: 16
            type: string
            x-kubernetes-validations:
             - 
              message: write a duration in hours, minutes and seconds, for example 6h, 90m or 1h30m
              rule: self.matches('^([0-9]{1,4}h)?([0-9]{1,5}m)?([0-9]{1,6}s)?$') && self != ''
           schedule:
            description: "When the window opens, as in a CronJob: minute, hour, day of month, month and day of week. For example, \"0 22 * * 6\" means Saturdays at 22:00."
            maxLength: 128
            type: string
           spread:
            description: Each cluster opens the window later by its own fixed part of this time, such as 30m, so that not all clusters start at once.
            maxLength: 16
            type: string
            x-kubernetes-validations:
             - 
              message: write a duration in hours, minutes and seconds, for example 6h, 90m or 1h30m
              rule: self.matches('^([0-9]{1,4}h)?([0-9]{1,5}m)?([0-9]{1,6}s)?$') && self != ''
           timeZone:
            description: "The time zone of the schedule, such as Europe/Berlin. If not set: UTC."
            maxLength: 64
            type: string
          required:
           - duration
           - schedule
          type: object
         maxItems: 16
         type: array
        maxFailures:
         description: "Number of workers that may fail: a whole number, or a percentage of the selected workers such as \"5%\", rounded down. After one more failure, or after the failure of a control-plane node, no further node starts. Workers that were never Ready do not count. Not allowed together with stopOnFailure: true. The type is integer or string."
         x-kubernetes-int-or-string: true
         x-kubernetes-validations:
          - 
           message: write a whole number of nodes from 0 without quotes, or a percentage from "1%" to "100%"
           rule: "type(self) == int ? self >= 0 : self in ['1%', '2%', '3%', '4%', '5%', '6%', '7%', '8%', '9%', '10%', '11%', '12%', '13%', '14%', '15%', '16%', '17%', '18%', '19%', '20%', '21%', '22%', '23%', '24%', '25%', '26%', '27%', '28%', '29%', '30%', '31%', '32%', '33%', '34%', '35%', '36%', '37%', '38%', '39%', '40%', '41%', '42%', '43%', '44%', '45%', '46%', '47%', '48%', '49%', '50%', '51%', '52%', '53%', '54%', '55%', '56%', '57%', '58%', '59%', '60%', '61%', '62%', '63%', '64%', '65%', '66%', '67%', '68%', '69%', '70%', '71%', '72%', '73%', '74%', '75%', '76%', '77%', '78%', '79%', '80%', '81%', '82%', '83%', '84%', '85%', '86%', '87%', '88%', '89%', '90%', '91%', '92%', '93%', '94%', '95%', '96%', '97%', '98%', '99%', '100%']"
        minReadySeconds:
         description: Seconds that a node must be Ready without interruption, after everything else succeeded, before it counts as done and the next node starts. The node is schedulable during this time.
         format: int32
         minimum: 0.0
         type: integer
        nodeSelector:
         description: "The nodes to upgrade, by their labels. If not set: all nodes. Nodes that do not run Kairos are skipped."
         properties:
          matchExpressions:
           description: matchExpressions is a list of label selector requirements.
           items:
            properties:
             key:
              maxLength: 317
              type: string
             operator:
              enum:
               - In
               - NotIn
               - Exists
               - DoesNotExist
              type: string
             values:
              items:
               maxLength: 63
               type: string
              maxItems: 1024
              type: array
            required:
             - key
             - operator
            type: object
            x-kubernetes-validations:
             - 
              message: the operators In and NotIn need values to compare with, and Exists and DoesNotExist take none; add or remove values
              rule: (self.operator in ['In', 'NotIn']) == (has(self.values) && self.values.size() > 0)
           maxItems: 64
           type: array
          matchLabels:
           additionalProperties:
            maxLength: 63
            type: string
           description: matchLabels is a map of {key,value} pairs.
           maxProperties: 64
           type: object
         type: object
         x-kubernetes-validations:
          - 
           message: nodeSelector has neither matchLabels nor matchExpressions; write one of them, or remove nodeSelector to select all nodes
           optionalOldSelf: true
           rule: has(self.matchLabels) && self.matchLabels.size() > 0 || has(self.matchExpressions) && self.matchExpressions.size() > 0 || oldSelf.hasValue() && oldSelf.value() == self
        paused:
         default: false
         description: Start no further node and permit no further reboot while this is true. Nodes that await their reboot stay cordoned. Others that have started are finished. Defaults to false.
         type: boolean
        preflightResources:
         description: "Requests and limits of the containers that check a node before and after the command. If not set, or {}: as for resources."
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
        rebootResources:
         description: "Requests and limits of the container that reboots a node, and of the other containers with the operator's own program, which pull images and check the boot ID before the command. If not set, or {}: as for resources."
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
        rebootTimeoutSeconds:
         description: "Seconds that a node may take from the permission to reboot until it is Ready again. This includes an automatic fallback, so it must be at least 300 plus twice fallbackAfterSeconds, unless that is 0. If not set: 1800 plus twice fallbackAfterSeconds."
         format: int32
         minimum: 1.0
         type: integer
        resources:
         description: "Requests and limits of the container that runs the command. If not set: it requests nothing, so that full nodes accept it, and has no limit except from a LimitRange of the namespace. With {}, the namespace's defaults apply to requests too."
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
        stopOnFailure:
         description: "Start no further node once a node has failed. If not set: true, unless maxFailures is set. Nodes that have started are finished. Workers that were never Ready do not count as failed here. Whatever is set here, no worker is upgraded after a control-plane node has failed."
         type: boolean
        uncordonOnFailure:
         default: false
         description: Make a node schedulable again also when its upgrade has failed. If a reboot was not proven, the node stays cordoned all the same, because its state is unknown. Whatever is set here, a node that fails becomes schedulable again if no other node can take its Pods. Defaults to false.
         type: boolean
        upgradeActive:
         default: true
         description: Upgrade the system that the node boots, and reboot into it. Defaults to true.
         type: boolean
        upgradeRecovery:
         default: false
         description: "Upgrade the recovery system, also on nodes whose active system has the version already. With upgradeActive: false, only the recovery system is upgraded, without cordon, drain and reboot. Defaults to false."
         type: boolean
        verifyTimeoutSeconds:
         default: 900
         description: Seconds that the verification may take after the node is Ready again. This includes the start of the network plugin, and another pull of the image if the kubelet has deleted it. Defaults to 900.
         format: int32
         minimum: 180.0
         type: integer
       required:
        - image
       type: object
       x-kubernetes-validations:
        - 
         message: "stopOnFailure and maxFailures exclude each other; remove stopOnFailure, which means the same as maxFailures: 0"
         rule: "!(has(self.stopOnFailure) && self.stopOnFailure && has(self.maxFailures))"
        - 
         message: the reboot would time out before the node can fall back; set rebootTimeoutSeconds to at least 300 plus twice fallbackAfterSeconds (default 1800), lower fallbackAfterSeconds, or set it to 0
         rule: "!has(self.rebootTimeoutSeconds) || !self.upgradeActive || self.fallbackAfterSeconds == 0 || self.rebootTimeoutSeconds >= 300 + 2 * self.fallbackAfterSeconds"
      status:
       default:
        observedGeneration: -1
       description: The state of the upgrade, as a whole and on each node.
       properties:
        accepted:
         description: What was last asked for. The upgrade begins again if the spec asks for something else, except in fields that only steer a running upgrade, or if the annotation operator.kairos.io/retry has another value.
         properties:
          generation:
           description: The generation of the spec.
           format: int64
           type: integer
          keepsNewer:
           description: True if the upgrade had to wait for another one. Then it leaves nodes alone that have a newer version.
           type: boolean
          retry:
           description: The value of the annotation operator.kairos.io/retry.
           type: string
          spec:
           description: The spec. It is stored as it was, so that a later version of this type can compare it.
           type: object
           x-kubernetes-preserve-unknown-fields: true
         type: object
        completionTime:
         description: Time at which the last node was done, or the upgrade had failed.
         format: date-time
         type: string
        conditions:
         description: Complete, Failed and Progressing, each with a reason. Use them with kubectl wait. Ready, Reconciling and Stalled follow from them, for tools such as Flux.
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
        current:
         description: The nodes that are being worked on, as one line that is cut if there are many.
         type: string
        history:
         description: The last ten images of finished upgrades, the newest first.
         items:
          description: An image, and how its upgrade ended.
          properties:
           failedNodes:
            description: The names of the first 50 nodes that failed.
            items:
             type: string
            type: array
           image:
            description: The image that was set.
            type: string
           result:
            description: How the upgrade ended.
            enum:
             - Completed
             - Failed
             - Replaced
            type: string
           time:
            description: Time at which the upgrade ended.
            format: date-time
            type: string
          required:
           - image
           - result
          type: object
         type: array
        lastUpdated:
         description: Time at which this status was last written.
         format: date-time
         type: string
        message:
         description: The current state in a sentence, or what went wrong and where.
         type: string
        nodeOpName:
         description: The NodeOp that carries out the upgrade, in the same namespace.
         type: string
        nodeStatuses:
         description: "The state of each node, by the name of the node. Each entry has:\n\nbootID: The boot in which the command runs. A reboot is proven when the node is Ready with another boot ID.\n\nclaimTime: Time at which the operation claimed and cordoned the node. Newer Pods that tolerate the cordon are not evicted, because they would return.\n\ncordon: Whose cordon the node still had when it finished. Not set if it was schedulable.\n\ndeadline: Time at which the current wait times out. It moves later by the time in which the controller or the API server was unavailable. Not set if the wait was requested, or is queued behind another node or operation.\n\njobName: The Job that runs the command on this node, in the namespace of the NodeOp. Not set before the Job is created.\n\nlastUpdated: Time at which this entry last changed.\n\nmessage: The current state in a sentence, or what went wrong and what to do.\n\nnodeUID: The UID of the Node when it started. It shows if another machine has taken the name.\n\nphase: The state of the node: Pending, Preflight, Running, Completed or Failed. A skipped node is Completed with the reason Skipped.\n\npreflight: What the result of the preflight is based on. If the node reboots before its command starts, or another operation works on it, the preflight runs again.\n\nreason: Reason why the node waits, or how it ended, as one word that does not change between versions, such as Skipped, DrainBlocked or CommandFailed. Not set if there is nothing to explain.\n\nrebootNotAfter: Time after which the reboot Pod neither requests nor forces a reboot.\n\nrebootStatus: The state of the reboot. Not set if no reboot was asked for.\n\nreport: Report of preflight, verify, a failed command or a command before its reboot about the node, such as Upgraded v3.4.2: the text before the first semicolon of its termination message. Not set if this text is longer than 128 bytes, or is not one word that begins with a capital letter, optionally followed by a second word.\n\nrole: The role of the node. A node that was a control-plane node at any time during the operation remains one, even if its labels change or its Node is deleted.\n\nsince: Time at which the node entered this step.\n\nsoak: The uninterrupted time in which the node has been Ready, for minReadySeconds.\n\nstate: The state in which a failure has left the node. Set only if the node has failed.\n\nstep: The current step on the node. Not set before the node starts and after it ends.\n\ntimers: Time that has counted against each timeout so far.\n\nwarnings: Things that an administrator should know although they did not fail the node, such as a forced reboot, or Pods that restarted in place. At most one for each reason."
         type: object
         x-kubernetes-map-type: atomic
         x-kubernetes-preserve-unknown-fields: true
        observedGeneration:
         description: The generation of the spec that this status describes.
         format: int64
         type: integer
        phase:
         description: "The state of the upgrade: Initializing until the NodeOp has a status, then the phase of the NodeOp."
         enum:
          - Initializing
          - Pending
          - Running
          - Completed
          - Failed
         type: string
        preview:
         description: Preview of what the upgrade would do, and of what stands in the way. Only set while it is paused and no node has started.
         properties:
          groups:
           description: "The nodes that could start now, in starting order: control plane, then workers."
           items:
            description: Nodes that would start before those of the next group.
            properties:
             first:
              description: The names of the first 20 nodes, in starting order.
              items:
               type: string
              type: array
             name:
              description: ControlPlane or Workers.
              type: string
             nodes:
              description: Number of nodes in the group.
              format: int64
              type: integer
            type: object
           type: array
          nodes:
           description: Number of nodes that are selected.
           format: int64
           type: integer
          obstacleCount:
           description: Number of obstacles that were found.
           format: int64
           type: integer
          obstacles:
           description: "The first 20 obstacles: those of the whole operation, then those of nodes in starting order. Pods that only stay until the reboot of their node come last."
           items:
            description: Something that would keep nodes from starting, or Pods from leaving their node.
            properties:
             message:
              description: The obstacle in a sentence, and what to do.
              type: string
             node:
              description: The name of the node. Not set if the obstacle concerns the whole operation.
              type: string
             reason:
              description: The reason as one word, such as DrainBlocked or WindowClosed.
              type: string
            type: object
           type: array
          time:
           description: Time at which the cluster was read. The preview is made again while the operation is paused.
           format: date-time
           type: string
         type: object
        rollout:
         description: The next maintenance window, and the state of the Job before the first node. Not set if there is nothing to say about them.
         properties:
          beforeFirstNode:
           description: State of the Job that comes before the first node.
           enum:
            - Running
            - Succeeded
            - Failed
           type: string
          nextOpening:
           description: The next opening of a maintenance window in the time zone of the window, such as 2026-12-26T22:00:00+01:00[Europe/Berlin]. Not set while a window is open.
           type: string
         type: object
        startTime:
         description: Time at which the first node began.
         format: date-time
         type: string
        summary:
         description: Number of nodes in each state.
         properties:
          completed:
           description: Nodes on which the operation succeeded.
           format: int64
           type: integer
          done:
           description: Nodes that are done (completed or skipped) of all that are selected, such as "3/5".
           type: string
          failed:
           description: Nodes on which the operation failed.
           format: int64
           type: integer
          pending:
           description: Nodes that have not started.
           format: int64
           type: integer
          running:
           description: Nodes that are being worked on.
           format: int64
           type: integer
          skipped:
           description: Nodes on which there was nothing to do.
           format: int64
           type: integer
          total:
           description: Nodes that are selected.
           format: int64
           type: integer
         type: object
       type: object
     required:
      - spec
     title: NodeOpUpgrade
     type: object
     x-kubernetes-validations:
      - 
       message: nothing would be upgraded; set upgradeActive or upgradeRecovery to true, or leave both out to upgrade the active system
       rule: self.spec.upgradeActive || self.spec.upgradeRecovery
   served: true
   storage: true
   subresources:
    status: {}
