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
     description: The phase of the operation
     jsonPath: .status.phase
     name: Phase
     type: string
    - 
     description: Why it is in this phase; see docs/reasons.md
     jsonPath: .status.conditions[?(@.type=="Ready")].reason
     name: Reason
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
     description: Time since creation
     jsonPath: .metadata.creationTimestamp
     name: Age
     type: date
    - 
     description: Nodes that are being worked on
     jsonPath: .status.current
     name: Current
     priority: 1
     type: string
    - 
     description: The current state in a sentence
     jsonPath: .status.message
     name: Message
     priority: 1
     type: string
   name: v1alpha1
   schema:
    openAPIV3Schema:
     description: "A NodeOp runs one command on each selected node, with limited concurrency and optional preflight, cordon, drain, reboot and verification. It runs once per node: to repeat it, delete and recreate it, for example with kubectl replace --force."
     properties:
      spec:
       description: The command to run, the nodes to run it on, and the precautions to take.
       properties:
        activeDeadlineSeconds:
         description: Timeout in seconds for the command on one node, including all retries. If not set, there is no timeout.
         format: int32
         minimum: 1.0
         type: integer
        advanced:
         default:
          mountAgent: false
          preflightNeedsImageDigest: false
          requireControlPlane: false
         description: Settings that a NodeOpUpgrade or a rollback needs. A NodeOp that you write rarely does.
         properties:
          agentImage:
           description: "Image that has the node agent at /node-agent. The agent checks images, and reboots nodes. If not set: that of the nodeop-controller, which changes when the operator is updated."
           maxLength: 1024
           type: string
           x-kubernetes-validations:
            - 
             message: this is not an image reference; write REGISTRY/NAME:TAG or NAME:TAG, for example registry.example.com/tools:v2 or busybox:1.37
             optionalOldSelf: true
             rule: (self.matches('^(([a-zA-Z0-9.-]+|[[][0-9a-fA-F:]+[]])(:[0-9]+)?/)?[a-z0-9]+([._-]+[a-z0-9]+|/[a-z0-9]+)*(:[a-zA-Z0-9_][a-zA-Z0-9_.-]*)?(@[a-zA-Z0-9._+-]+:[0-9a-fA-F]{32,})?$')) || oldSelf.hasValue() && oldSelf.value() == self
          mountAgent:
           default: false
           description: Make the node agent available at /tmp/kairos-node-agent/node-agent in the containers of the command, the preflight and the verification. It is a static binary that runs in any image. Defaults to false.
           type: boolean
          preflightNeedsImageDigest:
           default: false
           description: The preflight depends on the digest of the operation's image, which it finds in the environment variable IMAGE_DIGEST. It is repeated on the nodes that ran it before the tag was resolved. The variable is not set if the nodes use their own copies of the image. Defaults to false.
           type: boolean
          requireControlPlane:
           default: false
           description: Start workers only after every selected control-plane node has succeeded or was skipped, and none if one is left out because of the annotation operator.kairos.io/do-not-disrupt. Set this if workers must not get ahead of the control plane. Defaults to false.
           type: boolean
         type: object
        afterLastNode:
         description: A post-rollout Job, such as a notification, that runs once each time a rollout that has started nodes completes or fails. It does not run after a deletion.
         properties:
          cronJob:
           description: The name of a CronJob in the same namespace, which may be suspended. One Job is created from it, with Completed or Failed in the environment variable ROLLOUT_RESULT. If that Job fails, there is a Warning Event, and the result stays the same.
           maxLength: 253
           type: string
           x-kubernetes-validations:
            - 
             message: cronJob must be the name of a CronJob in the same namespace, for example etcd-snapshot
             optionalOldSelf: true
             rule: (self.matches('^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$')) || oldSelf.hasValue() && oldSelf.value() == self
         required:
          - cronJob
         type: object
        allowControlPlaneParallel:
         default: false
         description: Allow several control-plane nodes to be cordoned or rebooted at once. This can cost the cluster its quorum. Defaults to false.
         type: boolean
        backoffLimit:
         default: 6
         description: Number of times that a failed command is retried on the same node. It is not retried if the node has rebooted meanwhile, unless it is idempotent. Defaults to 6.
         format: int32
         minimum: 0.0
         type: integer
        beforeFirstNode:
         description: A pre-rollout Job, such as a backup, that must succeed once before the first node starts. Later edits have no effect.
         properties:
          cronJob:
           description: The name of a CronJob in the same namespace, which may be suspended. One Job is created from it, as with kubectl create job --from. If that Job fails, the operation fails and no node starts.
           maxLength: 253
           type: string
           x-kubernetes-validations:
            - 
             message: cronJob must be the name of a CronJob in the same namespace, for example etcd-snapshot
             optionalOldSelf: true
             rule: (self.matches('^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$')) || oldSelf.hasValue() && oldSelf.value() == self
         required:
          - cronJob
         type: object
        command:
         description: The command to run on each node and its arguments. It runs as root in a privileged container, with the node's root file system mounted at hostMountPath. It shares the node's processes, network and host name. For a shell command write ["sh", "-c", "..."].
         items:
          maxLength: 131071
          type: string
         maxItems: 1024
         type: array
         x-kubernetes-validations:
          - 
           message: command must name at least a binary, for example ["sh", "-c", "uname -a"]
           optionalOldSelf: true
           rule: (self.size() > 0 && self[0].trim() != '') || oldSelf.hasValue() && oldSelf.value() == self
        concurrency:
         description: "An integer or a string. Maximum number of nodes in progress at once: an integer, or a percentage of the matching nodes such as \"25%\" (rounded down, but at least one). 0 means all nodes at once. If not set, nodes are processed one at a time if they are cordoned, drained or rebooted, and all at once otherwise."
         x-kubernetes-int-or-string: true
         x-kubernetes-validations:
          - 
           message: concurrency must be a whole number of nodes from 0 (0 means all at once), or a percentage of the matching nodes from "1%" to "100%"
           messageExpression: "type(self) == string && self.matches('^[0-9]{1,9}$') ? 'write ' + self + ' without quotes for a number of nodes, or \"' + self + '%\" for a percentage' : 'concurrency must be a whole number of nodes from 0 (0 means all at once), or a percentage of the matching nodes from \"1%\" to \"100%\"'"
           optionalOldSelf: true
           rule: "(type(self) == int ? self >= 0 : self.matches('^([1-9][0-9]?|100)%$')) || oldSelf.hasValue() && oldSelf.value() == self"
        cordon:
         default: false
         description: Cordon the node before the command runs, and uncordon it once it has succeeded. Defaults to false.
         type: boolean
        drainOptions:
         description: Options for evicting Pods from the node before the command runs. If the node reboots, Pods that fit no other node may restart in place instead.
         properties:
          deleteEmptyDirData:
           description: "Also evict Pods with emptyDir volumes, whose data is lost. If false, they keep their data and restart in place on a node that reboots; any other node fails before anything is changed. If not set: false, unless the NodeOp is a rollback, belongs to an upgrade or a NodeConfig, or has the annotation operator.kairos.io/drain-defaults: upgrade."
           type: boolean
          enabled:
           default: false
           description: "Evict the node's Pods before the command runs. This cordons the node, even without cordon: true. Defaults to false."
           type: boolean
          force:
           default: false
           description: Also evict Pods that are not managed by a controller. If false, they restart in place on a node that reboots; any other node fails before anything is changed. Defaults to false.
           type: boolean
          gracePeriodSeconds:
           description: Termination grace period in seconds for each Pod. If negative or not set, the Pod's own grace period is used.
           format: int32
           type: integer
          ignoreDaemonSets:
           default: true
           description: Ignore Pods that are managed by a DaemonSet. If false, a node with such Pods fails before anything is changed, unless it reboots. Defaults to true.
           type: boolean
          timeoutSeconds:
           default: 3600
           description: Timeout in seconds for draining one node. When it expires, the node fails and is uncordoned. 0 means no timeout. Defaults to 3600.
           format: int32
           minimum: 0.0
           type: integer
         type: object
        env:
         description: Environment variables of the command, the preflight and the verification, as in a container. If a ConfigMap or Secret is missing, no node is cordoned, and the status names it.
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
         maxItems: 64
         type: array
        envFrom:
         description: ConfigMaps and Secrets in the NodeOp's namespace whose keys become environment variables of the command, the preflight and the verification.
         items:
          properties:
           configMapRef:
            description: The ConfigMap to select from
            properties:
             name:
              type: string
             optional:
              type: boolean
            required:
             - name
            type: object
           prefix:
            description: Optional text to prepend to the name of each environment variable.
            type: string
           secretRef:
            description: The Secret to select from
            properties:
             name:
              type: string
             optional:
              type: boolean
            required:
             - name
            type: object
          type: object
         maxItems: 64
         type: array
        excludeNodes:
         description: Names or UIDs of nodes to exclude even if nodeSelector selects them.
         items:
          maxLength: 253
          type: string
         maxItems: 10000
         type: array
        fallbackAfterSeconds:
         description: Seconds after which a node undoes the command's changes to /oem, /usr/local/cloud-config and the persistent directories in /etc, and reboots, if it has not joined the cluster or starts no Pod. A node that cannot reach the API server waits twice as long. A failure or a deletion before the reboot undoes the changes too. Requires rebootOnSuccess, and Kairos nodes with systemd. If not set, nothing is undone.
         format: int32
         maximum: 86400.0
         minimum: 300.0
         type: integer
        healthChecks:
         description: Conditions that objects in the cluster must meet. While any of them fails, no more nodes start, except those on which an earlier operation has failed. Nodes in progress run to completion. After the last reboot, the checks must pass within workloadTimeoutSeconds.
         items:
          description: A condition that objects in the cluster must meet before more nodes start.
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
            description: The name of the object. If not set, every object of the kind in the namespace must pass.
            maxLength: 253
            type: string
           namespace:
            description: The namespace of the object. Omit it for cluster-scoped kinds.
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
           message: hostMountPath must be an absolute path below / without ':', for example /host
           optionalOldSelf: true
           rule: (self.matches('^/[^:]*[^/:]/?$')) || oldSelf.hasValue() && oldSelf.value() == self
        idempotent:
         default: false
         description: The command may safely run more than once on a node. A retry then also runs after the node has rebooted, which otherwise fails the node. Defaults to false.
         type: boolean
        image:
         description: Image of the container that runs the command. If not set, the operator's default image is used, which is busybox:1.37 unless the administrator has configured another. If the operation has a preflight, cordons or reboots, a tag is resolved once, and all nodes run that digest.
         maxLength: 1024
         type: string
         x-kubernetes-validations:
          - 
           message: this is not an image reference; write REGISTRY/NAME:TAG or NAME:TAG, for example registry.example.com/tools:v2 or busybox:1.37
           optionalOldSelf: true
           rule: (self.matches('^(([a-zA-Z0-9.-]+|[[][0-9a-fA-F:]+[]])(:[0-9]+)?/)?[a-z0-9]+([._-]+[a-z0-9]+|/[a-z0-9]+)*(:[a-zA-Z0-9_][a-zA-Z0-9_.-]*)?(@[a-zA-Z0-9._+-]+:[0-9a-fA-F]{32,})?$')) || oldSelf.hasValue() && oldSelf.value() == self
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
        includeNewNodes:
         description: Also run on matching nodes that join later, even after the operation has finished, which then is Running again. A node is new if the operation has not seen the UID of its Node. No new node starts once the operation has stopped after a failure, or has lost a node that it was working on.
         type: boolean
        includeNodes:
         description: Names or UIDs of nodes to include regardless of their labels, in addition to those that nodeSelector selects.
         items:
          maxLength: 253
          type: string
         maxItems: 10000
         type: array
        jobTTLSecondsAfterFinished:
         description: The Go operator's name for ttlSecondsAfterFinished, which it overrides. With 0, a node's Job is deleted as soon as the status has the result of that node.
         format: int32
         minimum: 0.0
         type: integer
        maintenanceWindows:
         description: Periods during which nodes may start. Nodes start while at least one window is open. If all windows close before a node's command has started, the node is released and starts in a later window. Nodes whose command has started run to completion. Images are pulled before a window opens. If not set, nodes start at any time.
         items:
          description: A recurring period during which nodes may start.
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
            description: Maximum delay of the window's opening, such as 30m. Each cluster delays it by its own fixed fraction of this duration, so that clusters do not all start at once.
            maxLength: 16
            type: string
            x-kubernetes-validations:
             - 
              message: write a duration in hours, minutes and seconds, for example 6h, 90m or 1h30m
              rule: self.matches('^([0-9]{1,4}h)?([0-9]{1,5}m)?([0-9]{1,6}s)?$') && self != ''
           timeZone:
            description: The time zone of the schedule, such as Europe/Berlin. If not set, UTC is used.
            maxLength: 64
            type: string
          required:
           - duration
           - schedule
          type: object
         maxItems: 16
         type: array
        maxFailures:
         description: "An integer or a string. Maximum number of workers that may fail: an integer, or a percentage of the selected workers such as \"5%\" (rounded down). Once it is exceeded, or a control-plane node fails, no more nodes start. Workers that were never Ready do not count. Cannot be combined with stopOnFailure: true."
         x-kubernetes-int-or-string: true
         x-kubernetes-validations:
          - 
           message: write a whole number of nodes from 0 without quotes, or a percentage from "1%" to "100%"
           optionalOldSelf: true
           rule: "(type(self) == int ? self >= 0 : self in ['1%', '2%', '3%', '4%', '5%', '6%', '7%', '8%', '9%', '10%', '11%', '12%', '13%', '14%', '15%', '16%', '17%', '18%', '19%', '20%', '21%', '22%', '23%', '24%', '25%', '26%', '27%', '28%', '29%', '30%', '31%', '32%', '33%', '34%', '35%', '36%', '37%', '38%', '39%', '40%', '41%', '42%', '43%', '44%', '45%', '46%', '47%', '48%', '49%', '50%', '51%', '52%', '53%', '54%', '55%', '56%', '57%', '58%', '59%', '60%', '61%', '62%', '63%', '64%', '65%', '66%', '67%', '68%', '69%', '70%', '71%', '72%', '73%', '74%', '75%', '76%', '77%', '78%', '79%', '80%', '81%', '82%', '83%', '84%', '85%', '86%', '87%', '88%', '89%', '90%', '91%', '92%', '93%', '94%', '95%', '96%', '97%', '98%', '99%', '100%']) || oldSelf.hasValue() && oldSelf.value() == self"
        minReadySeconds:
         description: Seconds for which a node must be continuously Ready, after everything else has succeeded, before it is complete and the next node starts. The node is schedulable during this time. After a reboot, the Pods of its workloads must stay Ready too, for at least ten seconds.
         format: int32
         minimum: 0.0
         type: integer
        nodeReadyTimeoutSeconds:
         default: 3600
         description: Seconds that a selected node may be NotReady before it fails. The same timeout applies to a control-plane node that is waiting for another control-plane node to become Ready. Repeated outages within a step add up. For a node that has not started, time during which the operation is paused or outside its maintenance windows does not count. 0 means no timeout. Defaults to 3600.
         format: int32
         minimum: 0.0
         type: integer
        nodeSelector:
         description: Selects the nodes to run the command on, by label. If not set, all nodes are selected.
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
           maxItems: 64
           type: array
           x-kubernetes-validations:
            - 
             message: the operators In and NotIn need values to compare with, and Exists and DoesNotExist take none; add or remove values
             optionalOldSelf: true
             rule: (self.all(expression, (expression.operator in ['In', 'NotIn']) == (has(expression.values) && expression.values.size() > 0))) || oldSelf.hasValue() && oldSelf.value() == self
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
           rule: (has(self.matchLabels) && self.matchLabels.size() > 0 || has(self.matchExpressions) && self.matchExpressions.size() > 0) || oldSelf.hasValue() && oldSelf.value() == self
        paused:
         default: false
         description: While true, no more nodes start and no more reboots are permitted. Nodes that are awaiting their reboot stay cordoned. Other nodes in progress run to completion, unless they are still waiting for their cordon. Defaults to false.
         type: boolean
        preflight:
         description: A command that runs on each node before anything is changed, and determines whether the node needs the operation.
         properties:
          activeDeadlineSeconds:
           default: 120
           description: Timeout in seconds for the check on one node. Defaults to 120.
           format: int32
           minimum: 1.0
           type: integer
          command:
           description: The command to run and its arguments. The node's root file system is mounted read-only. If the command fails, the node fails. If it writes a reason to /dev/termination-log, the node is skipped with that reason.
           items:
            maxLength: 131071
            type: string
           maxItems: 1024
           type: array
           x-kubernetes-validations:
            - 
             message: command must name at least a binary, for example ["sh", "-c", "uname -a"]
             optionalOldSelf: true
             rule: (self.size() > 0 && self[0].trim() != '') || oldSelf.hasValue() && oldSelf.value() == self
          image:
           description: Image of the container that runs the check. If not set, the operation's image is used.
           maxLength: 1024
           type: string
           x-kubernetes-validations:
            - 
             message: this is not an image reference; write REGISTRY/NAME:TAG or NAME:TAG, for example registry.example.com/tools:v2 or busybox:1.37
             optionalOldSelf: true
             rule: (self.matches('^(([a-zA-Z0-9.-]+|[[][0-9a-fA-F:]+[]])(:[0-9]+)?/)?[a-z0-9]+([._-]+[a-z0-9]+|/[a-z0-9]+)*(:[a-zA-Z0-9_][a-zA-Z0-9_.-]*)?(@[a-zA-Z0-9._+-]+:[0-9a-fA-F]{32,})?$')) || oldSelf.hasValue() && oldSelf.value() == self
          privileged:
           default: false
           description: Run the check in a privileged container, so that it can read the node's devices, for example a partition that is not mounted. Defaults to false.
           type: boolean
         required:
          - command
         type: object
        preflightResources:
         description: Requests and limits of the containers that check a node before and after the command. An unset or empty ({}) value has the same meaning as for resources.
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
         description: Reboot the node after the command has succeeded. The node is complete only once it is Ready with a new boot ID. Defaults to false.
         type: boolean
        rebootResources:
         description: Requests and limits of the container that reboots a node, and of the other containers that run the operator's own binary to pull images and to check the boot ID before the command. An unset or empty ({}) value has the same meaning as for resources.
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
         description: Timeout in seconds from the reboot request until the node is Ready again. No reboot is requested or forced after two thirds of this time, or after ten minutes. Defaults to 1800.
         format: int32
         minimum: 1.0
         type: integer
        resources:
         description: Requests and limits of the container that runs the command. If not set, it requests nothing, so that fully allocated nodes admit it, and has no limits other than those from a LimitRange in the namespace. With {}, the namespace's defaults also apply to requests.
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
         description: Do not start any more nodes once a node has failed. If neither this nor maxFailures is set, an operation that cordons, drains or reboots stops, and any other continues. Nodes in progress run to completion, unless they are still waiting for their cordon. Workers that were never Ready do not count as failures.
         type: boolean
        tolerations:
         description: Accepted for manifests of the Go operator. All Pods of an operation tolerate every taint without a time limit, whatever this field says.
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
        ttlSecondsAfterFinished:
         default: 86400
         description: Seconds for which a finished Job and its logs are retained, unless jobTTLSecondsAfterFinished is set. The result remains in the status. Defaults to 86400.
         format: int32
         minimum: 600.0
         type: integer
        uncordonOnFailure:
         default: false
         description: Uncordon a node even if it has failed. A node whose reboot could not be confirmed stays cordoned, because its state is unknown. Regardless of this field, a failed node is uncordoned if no other node can take its Pods. Defaults to false.
         type: boolean
        verify:
         description: A command that runs on each node after the main command and the reboot, if any. The node is complete only if it succeeds.
         properties:
          activeDeadlineSeconds:
           default: 300
           description: Timeout in seconds for the check on one node. Defaults to 300.
           format: int32
           minimum: 1.0
           type: integer
          command:
           description: The command to run and its arguments. The node's root file system is mounted read-only. If the command fails, the node fails.
           items:
            maxLength: 131071
            type: string
           maxItems: 1024
           type: array
           x-kubernetes-validations:
            - 
             message: command must name at least a binary, for example ["sh", "-c", "uname -a"]
             optionalOldSelf: true
             rule: (self.size() > 0 && self[0].trim() != '') || oldSelf.hasValue() && oldSelf.value() == self
          image:
           description: Image of the container that runs the check. If not set, the operation's image is used.
           maxLength: 1024
           type: string
           x-kubernetes-validations:
            - 
             message: this is not an image reference; write REGISTRY/NAME:TAG or NAME:TAG, for example registry.example.com/tools:v2 or busybox:1.37
             optionalOldSelf: true
             rule: (self.matches('^(([a-zA-Z0-9.-]+|[[][0-9a-fA-F:]+[]])(:[0-9]+)?/)?[a-z0-9]+([._-]+[a-z0-9]+|/[a-z0-9]+)*(:[a-zA-Z0-9_][a-zA-Z0-9_.-]*)?(@[a-zA-Z0-9._+-]+:[0-9a-fA-F]{32,})?$')) || oldSelf.hasValue() && oldSelf.value() == self
         required:
          - command
         type: object
        volumeMounts:
         description: Where the command, the preflight and the verification find the volumes.
         items:
          description: The place of a volume in the containers.
          properties:
           mountPath:
            description: Absolute path in the container at which the volume is mounted.
            maxLength: 4096
            type: string
           name:
            description: The name of an entry in volumes.
            maxLength: 58
            type: string
           readOnly:
            description: Accepted as in a Pod. ConfigMaps and Secrets are always mounted read-only.
            type: boolean
           subPath:
            description: Mount only this file of the volume.
            maxLength: 4096
            type: string
          required:
           - mountPath
           - name
          type: object
         maxItems: 64
         type: array
        volumes:
         description: ConfigMaps and Secrets in the NodeOp's namespace that volumeMounts can name.
         items:
          description: A ConfigMap or a Secret as a volume.
          properties:
           configMap:
            description: The ConfigMap whose keys are the files, as in a Pod.
            properties:
             defaultMode:
              description: "defaultMode is optional: mode bits used to set permissions on created files by default."
              format: int32
              type: integer
             defaultUser:
              description: "defaultUser is Optional: The owner UID of the created files by default."
              format: int64
              type: integer
             items:
              description: items if unspecified, each key-value pair in the Data field of the referenced ConfigMap will be projected into the volume as a file whose name is the key and content is the value.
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
              description: Name of the referent.
              type: string
             optional:
              description: optional specify whether the ConfigMap or its keys must be defined
              type: boolean
            required:
             - name
            type: object
           name:
            description: The name by which volumeMounts refers to the volume.
            maxLength: 58
            type: string
           secret:
            description: The Secret whose keys are the files, as in a Pod.
            properties:
             defaultMode:
              description: "defaultMode is Optional: mode bits used to set permissions on created files by default."
              format: int32
              type: integer
             defaultUser:
              description: "defaultUser is Optional: The owner UID of the created files by default."
              format: int64
              type: integer
             items:
              description: items If unspecified, each key-value pair in the Data field of the referenced Secret will be projected into the volume as a file whose name is the key and content is the value.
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
              description: optional field specify whether the Secret or its keys must be defined
              type: boolean
             secretName:
              description: secretName is the name of the secret in the pod's namespace to use.
              type: string
            type: object
          required:
           - name
          type: object
          x-kubernetes-validations:
           - 
            message: a volume needs either configMap or secret; the node's files are below hostMountPath
            rule: has(self.configMap) != has(self.secret)
         maxItems: 64
         type: array
        workloadTimeoutSeconds:
         description: Timeout in seconds for each wait for workloads. A drain waits before it evicts the last Ready Pod of a workload with several replicas, a drained node waits for the replacements of its Pods, and a rebooted node waits until its workloads are Ready again. If their Pods do not start on a rebooted node, that node fails. If any other workload stays down after the reboots, the operation waits. If not set, it is 600. 0 turns these waits off.
         format: int32
         minimum: 0.0
         type: integer
       required:
        - command
       type: object
       x-kubernetes-validations:
        - 
         message: "stopOnFailure and maxFailures exclude each other; remove stopOnFailure, which means the same as maxFailures: 0"
         optionalOldSelf: true
         rule: (!(has(self.stopOnFailure) && self.stopOnFailure && has(self.maxFailures))) || oldSelf.hasValue() && oldSelf.value() == self
        - 
         message: volumeMounts names a volume that is not in volumes; add it there, or correct the name
         optionalOldSelf: true
         rule: (!has(self.volumeMounts) || self.volumeMounts.all(mount, has(self.volumes) && self.volumes.exists(volume, volume.name == mount.name))) || oldSelf.hasValue() && oldSelf.value() == self
        - 
         message: only a reboot tries a change; set rebootOnSuccess to true, or remove fallbackAfterSeconds
         optionalOldSelf: true
         rule: (!has(self.fallbackAfterSeconds) || self.rebootOnSuccess) || oldSelf.hasValue() && oldSelf.value() == self
      status:
       default:
        observedGeneration: -1
       description: The observed state of the operation, overall and per node.
       properties:
        completionTime:
         description: Time at which the last node finished or the operation failed.
         format: date-time
         type: string
        conditions:
         description: The conditions Complete, Failed and Progressing, for use with kubectl wait. Ready, Reconciling and Stalled are derived from them for tools such as Flux, and have the most specific reason.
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
        contentHash:
         description: "Only for a NodeConfig: the first 16 digits of the SHA-256 of the cloud config that all nodes get. Set by the first preflight that passes."
         type: string
        current:
         description: The nodes in progress, as one line that is truncated if there are many.
         type: string
        image:
         description: The image that all nodes run, with its digest. Set by the first preflight, so never for a plain command.
         properties:
          digest:
           description: The digest by which every node pulls the image, such as sha256:0123. For a multi-architecture image, this is the digest of its index.
           type: string
          localIDs:
           additionalProperties:
            type: string
           description: "Set instead of digest if the source is Node: the ID of the first copy for each CPU architecture. A node whose copy has another ID fails before it is cordoned."
           type: object
          name:
           description: The image as the spec names it.
           type: string
          pending:
           description: Set while it is undecided whether the nodes use their own copies.
           enum:
            - Node
            - Registry
           type: string
          source:
           description: "Where the digest comes from: Spec, Registry, or Node if the registry did not answer and the nodes use their own copies, such as images that were imported from a file."
           enum:
            - Spec
            - Node
            - Registry
           type: string
         type: object
        lastUpdated:
         description: Time at which this status was last written.
         format: date-time
         type: string
        message:
         description: A human-readable summary of the current state, or of what failed and where.
         type: string
        nodeStatuses:
         description: "The state of each node, keyed by node name. Each entry has:\n\ncordon: The owner of the cordon that remained when the node finished. Not set if the node was schedulable.\n\ndeadline: Time at which the current wait times out. It is extended by any time during which the controller or the API server was unavailable. Not set if the wait was requested, or is queued behind another node or operation.\n\nfallback: The automatic fallback of a node that has failed in an upgrade. Only set if the rollback watchdog was still waiting for the verification of the new image.\n\ninternal: Unstable. The controller's bookkeeping. Fields marked as shared are read by the upgrade-controller or the kubectl plugin. The others may change or disappear in any version.\n\njobName: The Job that runs the command on this node, in the namespace of the NodeOp. Not set before the Job is created.\n\njoinedLater: True if the Node was created after the operation had started.\n\nlastUpdated: Time at which this entry last changed.\n\nmessage: A human-readable summary of the current state, or of the failure and its remedy.\n\nphase: The phase of the node: Pending, Preflight, Running, Completed or Failed. A skipped node is Completed with the reason Skipped.\n\nreason: A machine-readable reason for the node's wait or result, such as Skipped, DrainBlocked or CommandFailed. Reasons are stable across versions. Not set if there is nothing to report.\n\nrebootStatus: The state of the reboot. Not set if no reboot was requested.\n\nreport: What the preflight, the verification, a failed command or a command before its reboot reported about the node, such as Upgraded v3.4.2. This is its termination message up to the first semicolon. Not set unless that text has at most 128 bytes and consists of one capitalized word, optionally followed by a second word.\n\nrole: The role of the node. A node that was a control-plane node at any time during the operation remains one, even if its labels change or its Node is deleted.\n\nsince: Time at which the node entered this step.\n\nstate: The state in which a failure has left the node. Set only if the node has failed.\n\nstep: The node's current step. Not set before the node starts or after it finishes.\n\nwarnings: Problems that did not fail the node, such as a forced reboot or Pods that restarted in place. There is at most one warning per reason."
         type: object
         x-kubernetes-map-type: atomic
         x-kubernetes-preserve-unknown-fields: true
        observedGeneration:
         description: The generation of the spec that this status describes.
         format: int64
         type: integer
        phase:
         description: "The phase of the operation: Pending, Running, Completed or Failed."
         enum:
          - Pending
          - Completed
          - Failed
          - Running
         type: string
        preview:
         description: Preview of what the operation would do, and of what would block it. Only set while it is paused and no node has started.
         properties:
          blockerCount:
           description: Number of blockers that were found.
           format: int64
           type: integer
          blockers:
           description: "The first 20 blockers: those of the whole operation, then those of nodes in starting order."
           items:
            description: A blocker that would keep nodes from starting or Pods from being evicted, or a warning.
            properties:
             message:
              description: A human-readable description of the problem and its remedy.
              type: string
             node:
              description: The name of the node. Not set if this affects the whole operation.
              type: string
             reason:
              description: A machine-readable reason, such as DrainBlocked or WindowClosed.
              type: string
            type: object
           type: array
          groups:
           description: The nodes that could start now, in starting order.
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
          time:
           description: Time at which the cluster was read. The preview is refreshed while the operation is paused.
           format: date-time
           type: string
          warningCount:
           description: Number of warnings that were found.
           format: int64
           type: integer
          warnings:
           description: "The first 20 warnings, which block nothing: those about the whole cluster, then workloads that will have no Ready Pod while a node reboots, then Pods that restart in place."
           items:
            description: A blocker that would keep nodes from starting or Pods from being evicted, or a warning.
            properties:
             message:
              description: A human-readable description of the problem and its remedy.
              type: string
             node:
              description: The name of the node. Not set if this affects the whole operation.
              type: string
             reason:
              description: A machine-readable reason, such as DrainBlocked or WindowClosed.
              type: string
            type: object
           type: array
         type: object
        rollout:
         description: The next maintenance window, the state of the pre-rollout Job, and why new nodes are not included. Not set if there is nothing to report.
         properties:
          afterLastNode:
           description: The state of the post-rollout Job.
           enum:
            - Pending
            - Succeeded
            - Failed
            - Running
           type: string
          baseline:
           description: Unstable. What was Ready in the cluster before the reboots. Only set in a NodeOp.
           properties:
            compared:
             description: The nodes that had succeeded at the count, or at the last comparison that has passed.
             properties:
              controlPlane:
               description: The number of control-plane nodes.
               minimum: 0.0
               type: integer
              workers:
               description: The number of workers.
               minimum: 0.0
               type: integer
             required:
              - controlPlane
              - workers
             type: object
            followsFailure:
             description: True if nodes may still run an image that has failed.
             type: boolean
            lastReadyTime:
             description: Time at which all of them were last seen Ready.
             format: date-time
             type: string
            nodes:
             description: The number of Nodes.
             minimum: 0.0
             type: integer
            templates:
             description: "One word for each Pod template: a hash, its Ready Pods and, if it had any, its other Pods."
             type: string
            time:
             description: Time at which the Pods were counted.
             format: date-time
             type: string
            unavailableNodes:
             description: One hash for each Node that was down or cordoned.
             type: string
            wait:
             description: Set while the operation waits for workloads, or for the health checks after its last node.
             properties:
              elapsedSeconds:
               description: Time that has counted against workloadTimeoutSeconds.
               format: int64
               type: integer
              namespace:
               description: The namespace of the first of these templates.
               type: string
              templates:
               description: The hashes of the templates that lack Ready Pods. Not set in the wait for health checks.
               type: string
              updated:
               description: Time at which elapsedSeconds was last brought up to date.
               format: date-time
               type: string
             required:
              - elapsedSeconds
              - updated
             type: object
           required:
            - compared
            - lastReadyTime
            - nodes
            - templates
            - time
           type: object
          beforeFirstNode:
           description: The state of the pre-rollout Job.
           enum:
            - Pending
            - Succeeded
            - Failed
            - Running
           type: string
          damage:
           description: Unstable. What the operation waits for with the reason ClusterDegraded. Only set in a NodeOp.
           properties:
            counted:
             description: The nodes that had succeeded at the last count.
             properties:
              controlPlane:
               description: The number of control-plane nodes.
               minimum: 0.0
               type: integer
              workers:
               description: The number of workers.
               minimum: 0.0
               type: integer
             required:
              - controlPlane
              - workers
             type: object
            deadline:
             description: Time at which the operation fails if it is stalled.
             format: date-time
             type: string
            wait:
             description: Set while no further node starts.
             properties:
              awaitsHealth:
               description: True if the health checks have to pass too.
               type: boolean
              brokenSince:
               description: Time since which an excused workload has had a broken Pod on a changed node.
               format: date-time
               type: string
              cause:
               description: What has not recovered, and what to check.
               type: string
              changedNodes:
               additionalProperties:
                type: string
               description: "For the hash of each changed node: a hash of its boot and its cordon."
               type: object
              excused:
               additionalProperties:
                additionalProperties:
                 minimum: 0.0
                 type: integer
                type: object
               description: "For each node that has not failed for them: the workloads that lack an image or a node."
               type: object
              stallTime:
               description: Time at which the operation stalls. Not set once it has stalled.
               format: date-time
               type: string
              wholeSince:
               description: Time since which no count has found damage.
               format: date-time
               type: string
              workload:
               description: The workload that the cause is about. Empty for a health check.
               type: string
             type: object
            workloads:
             additionalProperties:
              minimum: 0.0
              type: integer
             description: The workloads that are counted after every node, each with the Ready Pods that it needs.
             type: object
           type: object
          degradation:
           description: What has stopped the operation with the reason ClusterDegraded.
           type: string
          hasUnwatchedWorkloads:
           description: True if the cluster has too many Pod templates to compare them all.
           type: boolean
          newNodesExcluded:
           description: Why new nodes are not included although spec.includeNewNodes is true.
           type: string
          nextOpening:
           description: The next opening of a maintenance window in the time zone of the window, such as 2026-12-26T22:00:00+01:00[Europe/Berlin]. Not set while a window is open.
           type: string
          notStarted:
           description: Unstable. The selected nodes that a finished upgrade has not started. Not set if their names exceed 128 KiB.
           items:
            type: string
           type: array
          workloadsDown:
           description: Up to 20 workloads that have stopped this operation or an earlier attempt of its upgrade, and have not been seen Ready since.
           items:
            type: string
           type: array
         type: object
        scope:
         description: Unstable. Properties of the operation that later edits of the spec or of node labels cannot reduce. Set when the first node starts.
         properties:
          cordons:
           description: True if the operation cordons nodes. It continues to do so if its drain is disabled later.
           type: boolean
          nodes:
           description: Number of nodes that a percentage in concurrency refers to.
           format: int64
           type: integer
          prunedFailures:
           description: Number of failed workers whose entries were removed with their Nodes. They still count against maxFailures.
           minimum: 0.0
           type: integer
          resumed:
           description: True once the operation has finished and then continued for new nodes.
           type: boolean
          workers:
           description: Number of workers that a percentage in maxFailures refers to.
           format: int64
           type: integer
         type: object
        startTime:
         description: Time at which the first node started. From then on, some spec fields are immutable, and newly created nodes are not added to the operation unless includeNewNodes is true.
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
           description: Completed or skipped nodes out of all selected nodes, such as "3/5".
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
           description: Nodes that are in progress.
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
       fieldPath: .spec.drainOptions
       message: this NodeOp has started, and a plain command cannot start draining nodes; create a new NodeOp instead
       rule: "!(has(oldSelf.status) && has(oldSelf.status.startTime)) || (self.spec.cordon || self.spec.rebootOnSuccess || !has(self.spec.drainOptions) || !self.spec.drainOptions.enabled || (has(oldSelf.spec.drainOptions) && oldSelf.spec.drainOptions.enabled))"
      - 
       fieldPath: .spec.advanced
       message: this NodeOp has started, so the field cannot change; create a new NodeOp instead, under another name
       reason: FieldValueForbidden
       rule: "!(has(oldSelf.status) && has(oldSelf.status.startTime)) || (has(self.spec.advanced) == has(oldSelf.spec.advanced))"
      - 
       fieldPath: .spec.advanced.agentImage
       message: this NodeOp has started, so the field cannot change; create a new NodeOp instead, under another name
       reason: FieldValueForbidden
       rule: "!(has(oldSelf.status) && has(oldSelf.status.startTime)) || (!has(self.spec.advanced) || !has(oldSelf.spec.advanced) || has(self.spec.advanced.agentImage) == has(oldSelf.spec.advanced.agentImage) && (!has(self.spec.advanced.agentImage) || self.spec.advanced.agentImage == oldSelf.spec.advanced.agentImage))"
      - 
       fieldPath: .spec.advanced.mountAgent
       message: this NodeOp has started, so the field cannot change; create a new NodeOp instead, under another name
       reason: FieldValueForbidden
       rule: "!(has(oldSelf.status) && has(oldSelf.status.startTime)) || (!has(self.spec.advanced) || !has(oldSelf.spec.advanced) || has(self.spec.advanced.mountAgent) == has(oldSelf.spec.advanced.mountAgent) && (!has(self.spec.advanced.mountAgent) || self.spec.advanced.mountAgent == oldSelf.spec.advanced.mountAgent))"
      - 
       fieldPath: .spec.advanced.preflightNeedsImageDigest
       message: this NodeOp has started, so the field cannot change; create a new NodeOp instead, under another name
       reason: FieldValueForbidden
       rule: "!(has(oldSelf.status) && has(oldSelf.status.startTime)) || (!has(self.spec.advanced) || !has(oldSelf.spec.advanced) || has(self.spec.advanced.preflightNeedsImageDigest) == has(oldSelf.spec.advanced.preflightNeedsImageDigest) && (!has(self.spec.advanced.preflightNeedsImageDigest) || self.spec.advanced.preflightNeedsImageDigest == oldSelf.spec.advanced.preflightNeedsImageDigest))"
      - 
       fieldPath: .spec.allowControlPlaneParallel
       message: this NodeOp has started, so the field cannot change; create a new NodeOp instead, under another name
       reason: FieldValueForbidden
       rule: "!(has(oldSelf.status) && has(oldSelf.status.startTime)) || (has(self.spec.allowControlPlaneParallel) == has(oldSelf.spec.allowControlPlaneParallel) && (!has(self.spec.allowControlPlaneParallel) || self.spec.allowControlPlaneParallel == oldSelf.spec.allowControlPlaneParallel))"
      - 
       fieldPath: .spec.backoffLimit
       message: this NodeOp has started, so the field cannot change; create a new NodeOp instead, under another name
       reason: FieldValueForbidden
       rule: "!(has(oldSelf.status) && has(oldSelf.status.startTime)) || (has(self.spec.backoffLimit) == has(oldSelf.spec.backoffLimit) && (!has(self.spec.backoffLimit) || self.spec.backoffLimit == oldSelf.spec.backoffLimit))"
      - 
       fieldPath: .spec.command
       message: this NodeOp has started, so the field cannot change; create a new NodeOp instead, under another name
       reason: FieldValueForbidden
       rule: "!(has(oldSelf.status) && has(oldSelf.status.startTime)) || (has(self.spec.command) == has(oldSelf.spec.command) && (!has(self.spec.command) || self.spec.command == oldSelf.spec.command))"
      - 
       fieldPath: .spec.cordon
       message: this NodeOp has started, so the field cannot change; create a new NodeOp instead, under another name
       reason: FieldValueForbidden
       rule: "!(has(oldSelf.status) && has(oldSelf.status.startTime)) || (has(self.spec.cordon) == has(oldSelf.spec.cordon) && (!has(self.spec.cordon) || self.spec.cordon == oldSelf.spec.cordon))"
      - 
       fieldPath: .spec.env
       message: this NodeOp has started, so the field cannot change; create a new NodeOp instead, under another name
       reason: FieldValueForbidden
       rule: "!(has(oldSelf.status) && has(oldSelf.status.startTime)) || (has(self.spec.env) == has(oldSelf.spec.env) && (!has(self.spec.env) || self.spec.env == oldSelf.spec.env))"
      - 
       fieldPath: .spec.envFrom
       message: this NodeOp has started, so the field cannot change; create a new NodeOp instead, under another name
       reason: FieldValueForbidden
       rule: "!(has(oldSelf.status) && has(oldSelf.status.startTime)) || (has(self.spec.envFrom) == has(oldSelf.spec.envFrom) && (!has(self.spec.envFrom) || self.spec.envFrom == oldSelf.spec.envFrom))"
      - 
       fieldPath: .spec.excludeNodes
       message: this NodeOp has started, so the field cannot change; create a new NodeOp instead, under another name
       reason: FieldValueForbidden
       rule: "!(has(oldSelf.status) && has(oldSelf.status.startTime)) || (has(self.spec.excludeNodes) == has(oldSelf.spec.excludeNodes) && (!has(self.spec.excludeNodes) || self.spec.excludeNodes == oldSelf.spec.excludeNodes))"
      - 
       fieldPath: .spec.fallbackAfterSeconds
       message: this NodeOp has started, so the field cannot change; create a new NodeOp instead, under another name
       reason: FieldValueForbidden
       rule: "!(has(oldSelf.status) && has(oldSelf.status.startTime)) || (has(self.spec.fallbackAfterSeconds) == has(oldSelf.spec.fallbackAfterSeconds) && (!has(self.spec.fallbackAfterSeconds) || self.spec.fallbackAfterSeconds == oldSelf.spec.fallbackAfterSeconds))"
      - 
       fieldPath: .spec.hostMountPath
       message: this NodeOp has started, so the field cannot change; create a new NodeOp instead, under another name
       reason: FieldValueForbidden
       rule: "!(has(oldSelf.status) && has(oldSelf.status.startTime)) || (has(self.spec.hostMountPath) == has(oldSelf.spec.hostMountPath) && (!has(self.spec.hostMountPath) || self.spec.hostMountPath == oldSelf.spec.hostMountPath))"
      - 
       fieldPath: .spec.idempotent
       message: this NodeOp has started, so the field cannot change; create a new NodeOp instead, under another name
       reason: FieldValueForbidden
       rule: "!(has(oldSelf.status) && has(oldSelf.status.startTime)) || (has(self.spec.idempotent) == has(oldSelf.spec.idempotent) && (!has(self.spec.idempotent) || self.spec.idempotent == oldSelf.spec.idempotent))"
      - 
       fieldPath: .spec.image
       message: this NodeOp has started, so the field cannot change; create a new NodeOp instead, under another name
       reason: FieldValueForbidden
       rule: "!(has(oldSelf.status) && has(oldSelf.status.startTime)) || (has(self.spec.image) == has(oldSelf.spec.image) && (!has(self.spec.image) || self.spec.image == oldSelf.spec.image))"
      - 
       fieldPath: .spec.imagePullSecrets
       message: this NodeOp has started, so the field cannot change; create a new NodeOp instead, under another name
       reason: FieldValueForbidden
       rule: "!(has(oldSelf.status) && has(oldSelf.status.startTime)) || (has(self.spec.imagePullSecrets) == has(oldSelf.spec.imagePullSecrets) && (!has(self.spec.imagePullSecrets) || self.spec.imagePullSecrets == oldSelf.spec.imagePullSecrets))"
      - 
       fieldPath: .spec.includeNodes
       message: this NodeOp has started, so the field cannot change; create a new NodeOp instead, under another name
       reason: FieldValueForbidden
       rule: "!(has(oldSelf.status) && has(oldSelf.status.startTime)) || (has(self.spec.includeNodes) == has(oldSelf.spec.includeNodes) && (!has(self.spec.includeNodes) || self.spec.includeNodes == oldSelf.spec.includeNodes))"
      - 
       fieldPath: .spec.nodeSelector
       message: this NodeOp has started, so the field cannot change; create a new NodeOp instead, under another name
       reason: FieldValueForbidden
       rule: "!(has(oldSelf.status) && has(oldSelf.status.startTime)) || (has(self.spec.nodeSelector) == has(oldSelf.spec.nodeSelector) && (!has(self.spec.nodeSelector) || self.spec.nodeSelector == oldSelf.spec.nodeSelector))"
      - 
       fieldPath: .spec.preflight
       message: this NodeOp has started, so the field cannot change; create a new NodeOp instead, under another name
       reason: FieldValueForbidden
       rule: "!(has(oldSelf.status) && has(oldSelf.status.startTime)) || (has(self.spec.preflight) == has(oldSelf.spec.preflight))"
      - 
       fieldPath: .spec.preflight.command
       message: this NodeOp has started, so the field cannot change; create a new NodeOp instead, under another name
       reason: FieldValueForbidden
       rule: "!(has(oldSelf.status) && has(oldSelf.status.startTime)) || (!has(self.spec.preflight) || !has(oldSelf.spec.preflight) || has(self.spec.preflight.command) == has(oldSelf.spec.preflight.command) && (!has(self.spec.preflight.command) || self.spec.preflight.command == oldSelf.spec.preflight.command))"
      - 
       fieldPath: .spec.preflight.image
       message: this NodeOp has started, so the field cannot change; create a new NodeOp instead, under another name
       reason: FieldValueForbidden
       rule: "!(has(oldSelf.status) && has(oldSelf.status.startTime)) || (!has(self.spec.preflight) || !has(oldSelf.spec.preflight) || has(self.spec.preflight.image) == has(oldSelf.spec.preflight.image) && (!has(self.spec.preflight.image) || self.spec.preflight.image == oldSelf.spec.preflight.image))"
      - 
       fieldPath: .spec.preflight.privileged
       message: this NodeOp has started, so the field cannot change; create a new NodeOp instead, under another name
       reason: FieldValueForbidden
       rule: "!(has(oldSelf.status) && has(oldSelf.status.startTime)) || (!has(self.spec.preflight) || !has(oldSelf.spec.preflight) || has(self.spec.preflight.privileged) == has(oldSelf.spec.preflight.privileged) && (!has(self.spec.preflight.privileged) || self.spec.preflight.privileged == oldSelf.spec.preflight.privileged))"
      - 
       fieldPath: .spec.rebootOnSuccess
       message: this NodeOp has started, so the field cannot change; create a new NodeOp instead, under another name
       reason: FieldValueForbidden
       rule: "!(has(oldSelf.status) && has(oldSelf.status.startTime)) || (has(self.spec.rebootOnSuccess) == has(oldSelf.spec.rebootOnSuccess) && (!has(self.spec.rebootOnSuccess) || self.spec.rebootOnSuccess == oldSelf.spec.rebootOnSuccess))"
      - 
       fieldPath: .spec.verify
       message: this NodeOp has started, so the field cannot change; create a new NodeOp instead, under another name
       reason: FieldValueForbidden
       rule: "!(has(oldSelf.status) && has(oldSelf.status.startTime)) || (has(self.spec.verify) == has(oldSelf.spec.verify))"
      - 
       fieldPath: .spec.verify.command
       message: this NodeOp has started, so the field cannot change; create a new NodeOp instead, under another name
       reason: FieldValueForbidden
       rule: "!(has(oldSelf.status) && has(oldSelf.status.startTime)) || (!has(self.spec.verify) || !has(oldSelf.spec.verify) || has(self.spec.verify.command) == has(oldSelf.spec.verify.command) && (!has(self.spec.verify.command) || self.spec.verify.command == oldSelf.spec.verify.command))"
      - 
       fieldPath: .spec.verify.image
       message: this NodeOp has started, so the field cannot change; create a new NodeOp instead, under another name
       reason: FieldValueForbidden
       rule: "!(has(oldSelf.status) && has(oldSelf.status.startTime)) || (!has(self.spec.verify) || !has(oldSelf.spec.verify) || has(self.spec.verify.image) == has(oldSelf.spec.verify.image) && (!has(self.spec.verify.image) || self.spec.verify.image == oldSelf.spec.verify.image))"
      - 
       fieldPath: .spec.volumeMounts
       message: this NodeOp has started, so the field cannot change; create a new NodeOp instead, under another name
       reason: FieldValueForbidden
       rule: "!(has(oldSelf.status) && has(oldSelf.status.startTime)) || (has(self.spec.volumeMounts) == has(oldSelf.spec.volumeMounts) && (!has(self.spec.volumeMounts) || self.spec.volumeMounts == oldSelf.spec.volumeMounts))"
      - 
       fieldPath: .spec.volumes
       message: this NodeOp has started, so the field cannot change; create a new NodeOp instead, under another name
       reason: FieldValueForbidden
       rule: "!(has(oldSelf.status) && has(oldSelf.status.startTime)) || (has(self.spec.volumes) == has(oldSelf.spec.volumes) && (!has(self.spec.volumes) || self.spec.volumes == oldSelf.spec.volumes))"
   served: true
   storage: true
   subresources:
    status: {}
