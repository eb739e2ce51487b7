# Made by `cargo xtask generate`; edits here are lost.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
 name: nodeops.operator.kairos.io
spec:
 group: operator.kairos.io
 names:
  categories:
   - kairos
  kind: NodeOp
  plural: nodeops
  shortNames:
   - nop
  singular: nodeop
 scope: Namespaced
 versions:
  - 
   additionalPrinterColumns:
    - 
     description: Where the operation stands
     jsonPath: .status.phase
     name: Phase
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
     description: "A NodeOp runs one command on each selected node: on a few at once, with cordon, drain, reboot and checks where asked for. It runs once: to repeat it, delete it and create it again, as kubectl replace --force does."
     properties:
      spec:
       description: The command to run, the nodes to run it on, and the precautions to take.
       properties:
        activeDeadlineSeconds:
         description: "Seconds that the command may take on one node, all retries together. If not set: no limit."
         format: int32
         minimum: 1.0
         type: integer
        allowControlPlaneParallel:
         default: false
         description: Allow several control-plane nodes to be cordoned or rebooted at once. This can cost the cluster its quorum. Defaults to false.
         type: boolean
        backoffLimit:
         default: 6
         description: Number of times that a failed command is retried on the same node. It is not retried if the node has rebooted meanwhile. Defaults to 6.
         format: int32
         minimum: 0.0
         type: integer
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
        command:
         description: The program to run on each node and its arguments. It runs as root in a privileged container, with the node's root file system mounted at hostMountPath. For a shell command write ["sh", "-c", "..."].
         items:
          maxLength: 131071
          type: string
         maxItems: 1024
         type: array
         x-kubernetes-validations:
          - 
           message: command must name at least a program, for example ["sh", "-c", "uname -a"]
           rule: self.size() > 0 && self[0].trim() != ''
        concurrency:
         description: "Number of nodes to work on at once: a whole number, or a percentage of the matching nodes such as \"25%\", rounded down but at least one. 0 means all nodes at once. If not set: one node at a time if nodes are cordoned, drained or rebooted, otherwise all at once. The type is integer or string."
         x-kubernetes-int-or-string: true
         x-kubernetes-validations:
          - 
           message: concurrency must be a whole number of nodes from 0 (0 means all at once), or a percentage of the matching nodes from "1%" to "100%"
           messageExpression: "type(self) == string && self.matches('^[0-9]{1,9}$') ? 'write ' + self + ' without quotes for a number of nodes, or \"' + self + '%\" for a percentage' : 'concurrency must be a whole number of nodes from 0 (0 means all at once), or a percentage of the matching nodes from \"1%\" to \"100%\"'"
           rule: "type(self) == int ? self >= 0 : self.matches('^([1-9][0-9]?|100)%$')"
        cordon:
         default: false
         description: Make the node unschedulable before the command runs, and schedulable again when it has succeeded. Defaults to false.
         type: boolean
        drainOptions:
         description: Options for evicting Pods from the node before the command runs. A node that reboots is not drained of Pods that fit no other node.
         properties:
          deleteEmptyDirData:
           default: false
           description: Also evict Pods with emptyDir volumes, whose data is lost. If false, they stay, keep their data and restart with a node that reboots; any other node fails before anything is changed. Defaults to false.
           type: boolean
          enabled:
           default: false
           description: "Evict the node's Pods before the command runs. The node is cordoned for this, even without cordon: true. Defaults to false."
           type: boolean
          force:
           default: false
           description: Also evict Pods that no controller will replace. If false, they stay and restart with a node that reboots; any other node fails before anything is changed. Defaults to false.
           type: boolean
          gracePeriodSeconds:
           description: "Seconds that each Pod gets to end. If negative or not set: as long as the Pod itself asks for."
           format: int32
           type: integer
          ignoreDaemonSets:
           default: true
           description: Leave Pods of DaemonSets on the node. If false, a node with such Pods fails before anything is changed, unless it reboots. Defaults to true.
           type: boolean
          timeoutSeconds:
           default: 3600
           description: Seconds that the drain of one node may take before the node counts as failed and is uncordoned. 0 means no limit. Defaults to 3600.
           format: int32
           minimum: 0.0
           type: integer
         type: object
        excludeNodes:
         description: Names of nodes that do not belong to the operation, although nodeSelector selects them.
         items:
          maxLength: 253
          type: string
         maxItems: 10000
         type: array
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
        hostMountPath:
         default: /host
         description: Absolute path at which the node's root file system is mounted in the container. The command also finds it in the environment variable HOST_DIR. Defaults to "/host".
         maxLength: 4096
         type: string
         x-kubernetes-validations:
          - 
           message: hostMountPath must be an absolute path below / without ':' and without '/' at its end, for example /host
           rule: self.matches('^/[^:]*[^/:]$')
        image:
         description: "Image of the container that runs the command. If not set: the default image of the operator, which is busybox:1.37 unless the administrator has chosen another."
         maxLength: 1024
         type: string
         x-kubernetes-validations:
          - 
           message: this is not an image reference; write REGISTRY/NAME:TAG or NAME:TAG, for example registry.example.com/tools:v2 or busybox:1.37
           rule: self.matches('^(([a-zA-Z0-9.-]+|[[][0-9a-fA-F:]+[]])(:[0-9]+)?/)?[a-z0-9]+([._-]+[a-z0-9]+|/[a-z0-9]+)*(:[a-zA-Z0-9_][a-zA-Z0-9_.-]*)?(@[a-zA-Z0-9._+-]+:[0-9a-fA-F]{32,})?$')
        imagePullSecrets:
         description: Secrets in the NodeOp's namespace for pulling the images.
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
        includeNodes:
         description: Names of nodes that belong to the operation whatever their labels are, besides those that nodeSelector selects.
         items:
          maxLength: 253
          type: string
         maxItems: 10000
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
        nodeReadyTimeoutSeconds:
         default: 3600
         description: Seconds that a selected node may be not Ready before it counts as failed. A control-plane node that waits for another control-plane node that is not Ready fails after the same time. Repeated outages within a step add up. Time in which the operation is paused or outside its windows does not count for a node that has not started. 0 means no timeout. Defaults to 3600.
         format: int32
         minimum: 0.0
         type: integer
        nodeSelector:
         description: "The nodes to run the command on, by their labels. If not set: all nodes."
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
        preflight:
         description: A command that checks on each node, before anything is changed, whether there is something to do.
         properties:
          activeDeadlineSeconds:
           default: 120
           description: Seconds that the check may take on one node. Defaults to 120.
           format: int32
           minimum: 1.0
           type: integer
          command:
           description: The program to run and its arguments. The node's root file system is mounted read-only. If the program fails, the node fails. If it writes a reason to /dev/termination-log, the node is skipped with this reason.
           items:
            maxLength: 131071
            type: string
           maxItems: 1024
           type: array
           x-kubernetes-validations:
            - 
             message: command must name at least a program, for example ["sh", "-c", "uname -a"]
             rule: self.size() > 0 && self[0].trim() != ''
          image:
           description: "Image of the container that runs the check. If not set: the image of the operation."
           maxLength: 1024
           type: string
           x-kubernetes-validations:
            - 
             message: this is not an image reference; write REGISTRY/NAME:TAG or NAME:TAG, for example registry.example.com/tools:v2 or busybox:1.37
             rule: self.matches('^(([a-zA-Z0-9.-]+|[[][0-9a-fA-F:]+[]])(:[0-9]+)?/)?[a-z0-9]+([._-]+[a-z0-9]+|/[a-z0-9]+)*(:[a-zA-Z0-9_][a-zA-Z0-9_.-]*)?(@[a-zA-Z0-9._+-]+:[0-9a-fA-F]{32,})?$')
          privileged:
           default: false
           description: Run the check in a privileged container, so that it can read the node's devices, for example a partition that is not mounted. Defaults to false.
           type: boolean
         required:
          - command
         type: object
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
        rebootOnSuccess:
         default: false
         description: Reboot the node when the command has succeeded. The node counts as done only when it is Ready with a new boot ID. Defaults to false.
         type: boolean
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
         default: 1800
         description: Seconds that a node may take from the reboot request until it is Ready again. No reboot is requested or forced after two thirds of this time, or after ten minutes. Defaults to 1800.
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
         default: false
         description: Start no further node once a node has failed. Nodes that have started are finished. Workers that were never Ready do not count as failed here. Defaults to false.
         type: boolean
        ttlSecondsAfterFinished:
         default: 86400
         description: Seconds for which a finished Job and its logs are kept. The result in the status stays. Defaults to 86400.
         format: int32
         minimum: 600.0
         type: integer
        uncordonOnFailure:
         default: false
         description: Make a cordoned node schedulable again also when it has failed. If a reboot was not proven, the node stays cordoned all the same, because its state is unknown. Whatever is set here, a node that fails becomes schedulable again if no other node can take its Pods. Defaults to false.
         type: boolean
        verify:
         description: A command that must succeed on each node after the command (and the reboot) before the node counts as done.
         properties:
          activeDeadlineSeconds:
           default: 300
           description: Seconds that the check may take on one node. Defaults to 300.
           format: int32
           minimum: 1.0
           type: integer
          command:
           description: The program to run and its arguments. The node's root file system is mounted read-only. If the program fails, the node fails.
           items:
            maxLength: 131071
            type: string
           maxItems: 1024
           type: array
           x-kubernetes-validations:
            - 
             message: command must name at least a program, for example ["sh", "-c", "uname -a"]
             rule: self.size() > 0 && self[0].trim() != ''
          image:
           description: "Image of the container that runs the check. If not set: the image of the operation."
           maxLength: 1024
           type: string
           x-kubernetes-validations:
            - 
             message: this is not an image reference; write REGISTRY/NAME:TAG or NAME:TAG, for example registry.example.com/tools:v2 or busybox:1.37
             rule: self.matches('^(([a-zA-Z0-9.-]+|[[][0-9a-fA-F:]+[]])(:[0-9]+)?/)?[a-z0-9]+([._-]+[a-z0-9]+|/[a-z0-9]+)*(:[a-zA-Z0-9_][a-zA-Z0-9_.-]*)?(@[a-zA-Z0-9._+-]+:[0-9a-fA-F]{32,})?$')
         required:
          - command
         type: object
       required:
        - command
       type: object
       x-kubernetes-validations:
        - 
         message: "stopOnFailure and maxFailures exclude each other; remove stopOnFailure, which means the same as maxFailures: 0"
         rule: "!(self.stopOnFailure && has(self.maxFailures))"
      status:
       default:
        observedGeneration: -1
       description: The state of the operation, as a whole and on each node.
       properties:
        completionTime:
         description: Time at which the last node was done, or the operation had failed.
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
        lastUpdated:
         description: Time at which this status was last written.
         format: date-time
         type: string
        message:
         description: The current state in a sentence, or what went wrong and where.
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
         description: "The state of the operation: Pending, Running, Completed or Failed."
         enum:
          - Pending
          - Running
          - Completed
          - Failed
         type: string
        preview:
         description: Preview of what the operation would do, and of what would block it. Only set while it is paused and no node has started.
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
        scope:
         description: Facts about the operation that later edits of the spec or of node labels cannot reduce. Set when the first node starts.
         properties:
          cordons:
           description: True if the operation cordons nodes. It keeps doing so if its drain is switched off.
           type: boolean
          nodes:
           description: Number of nodes that a percentage in concurrency refers to.
           format: int64
           type: integer
          workers:
           description: Number of workers that a percentage in maxFailures refers to.
           format: int64
           type: integer
         type: object
        startTime:
         description: Time at which the first node started. From then on, only some fields of the spec may be edited, and nodes that are created later do not belong to the operation.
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
     title: NodeOp
     type: object
     x-kubernetes-validations:
      - 
       message: "this NodeOp has started, so some fields cannot change any more: nodeSelector, includeNodes, excludeNodes, image, imagePullSecrets, command, hostMountPath, cordon, rebootOnSuccess, backoffLimit, allowControlPlaneParallel, preflight.command, preflight.image, preflight.privileged, verify.command, verify.image; create a new NodeOp instead, and delete this one if it still runs (all other fields may be edited)"
       rule: "!(has(oldSelf.status) && has(oldSelf.status.startTime)) || (has(self.spec.nodeSelector) == has(oldSelf.spec.nodeSelector) && (!has(self.spec.nodeSelector) || (self.spec.nodeSelector == oldSelf.spec.nodeSelector)) && has(self.spec.includeNodes) == has(oldSelf.spec.includeNodes) && (!has(self.spec.includeNodes) || (self.spec.includeNodes == oldSelf.spec.includeNodes)) && has(self.spec.excludeNodes) == has(oldSelf.spec.excludeNodes) && (!has(self.spec.excludeNodes) || (self.spec.excludeNodes == oldSelf.spec.excludeNodes)) && has(self.spec.image) == has(oldSelf.spec.image) && (!has(self.spec.image) || (self.spec.image == oldSelf.spec.image)) && has(self.spec.imagePullSecrets) == has(oldSelf.spec.imagePullSecrets) && (!has(self.spec.imagePullSecrets) || (self.spec.imagePullSecrets == oldSelf.spec.imagePullSecrets)) && has(self.spec.command) == has(oldSelf.spec.command) && (!has(self.spec.command) || (self.spec.command == oldSelf.spec.command)) && has(self.spec.hostMountPath) == has(oldSelf.spec.hostMountPath) && (!has(self.spec.hostMountPath) || (self.spec.hostMountPath == oldSelf.spec.hostMountPath)) && has(self.spec.cordon) == has(oldSelf.spec.cordon) && (!has(self.spec.cordon) || (self.spec.cordon == oldSelf.spec.cordon)) && has(self.spec.rebootOnSuccess) == has(oldSelf.spec.rebootOnSuccess) && (!has(self.spec.rebootOnSuccess) || (self.spec.rebootOnSuccess == oldSelf.spec.rebootOnSuccess)) && has(self.spec.backoffLimit) == has(oldSelf.spec.backoffLimit) && (!has(self.spec.backoffLimit) || (self.spec.backoffLimit == oldSelf.spec.backoffLimit)) && has(self.spec.allowControlPlaneParallel) == has(oldSelf.spec.allowControlPlaneParallel) && (!has(self.spec.allowControlPlaneParallel) || (self.spec.allowControlPlaneParallel == oldSelf.spec.allowControlPlaneParallel)) && has(self.spec.preflight) == has(oldSelf.spec.preflight) && (!has(self.spec.preflight) || (has(self.spec.preflight.command) == has(oldSelf.spec.preflight.command) && (!has(self.spec.preflight.command) || (self.spec.preflight.command == oldSelf.spec.preflight.command)))) && has(self.spec.preflight) == has(oldSelf.spec.preflight) && (!has(self.spec.preflight) || (has(self.spec.preflight.image) == has(oldSelf.spec.preflight.image) && (!has(self.spec.preflight.image) || (self.spec.preflight.image == oldSelf.spec.preflight.image)))) && has(self.spec.preflight) == has(oldSelf.spec.preflight) && (!has(self.spec.preflight) || (has(self.spec.preflight.privileged) == has(oldSelf.spec.preflight.privileged) && (!has(self.spec.preflight.privileged) || (self.spec.preflight.privileged == oldSelf.spec.preflight.privileged)))) && has(self.spec.verify) == has(oldSelf.spec.verify) && (!has(self.spec.verify) || (has(self.spec.verify.command) == has(oldSelf.spec.verify.command) && (!has(self.spec.verify.command) || (self.spec.verify.command == oldSelf.spec.verify.command)))) && has(self.spec.verify) == has(oldSelf.spec.verify) && (!has(self.spec.verify) || (has(self.spec.verify.image) == has(oldSelf.spec.verify.image) && (!has(self.spec.verify.image) || (self.spec.verify.image == oldSelf.spec.verify.image)))))"
      - 
       message: this NodeOp has started, and a plain command cannot begin to drain nodes; create a new NodeOp instead
       rule: "!(has(oldSelf.status) && has(oldSelf.status.startTime)) || (self.spec.cordon || self.spec.rebootOnSuccess || !has(self.spec.drainOptions) || !self.spec.drainOptions.enabled || (has(oldSelf.spec.drainOptions) && oldSelf.spec.drainOptions.enabled))"
   served: true
   storage: true
   subresources:
    status: {}
