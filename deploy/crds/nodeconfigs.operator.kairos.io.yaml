# Made by `cargo xtask generate`; edits here are lost.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
 name: nodeconfigs.operator.kairos.io
spec:
 group: operator.kairos.io
 names:
  categories:
   - kairos
  kind: NodeConfig
  plural: nodeconfigs
  singular: nodeconfig
 scope: Namespaced
 versions:
  - 
   additionalPrinterColumns:
    - 
     description: The phase of the rollout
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
     description: The hash of the cloud config that nodes get
     jsonPath: .status.contentHash
     name: Hash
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
     description: A NodeConfig puts a cloud config on the selected Kairos nodes, as /oem/91_NAME.yaml. Each node is drained and boots with the file, and undoes the change if it does not come back. It acts only when it is created or edited, when the annotation operator.kairos.io/retry gets a new value, or when a node joins. Deleting it changes no node. A NodeOp of the same name does the work.
     properties:
      spec:
       description: The cloud config, the nodes that get it, and the precautions to take.
       properties:
        cloudConfig:
         description: The cloud config, of at most 64 KiB. It is visible in Pods, so put one with passwords into a Secret. An empty string removes the file from the nodes.
         maxLength: 65536
         type: string
         x-kubernetes-validations:
          - 
           message: cloudConfig exceeds 64 KiB; put it into a Secret, and name that in cloudConfigRef
           optionalOldSelf: true
           rule: (bytes(self).size() <= 65536) || oldSelf.hasValue() && oldSelf.value() == self
        cloudConfigRef:
         description: "A Secret in the NodeConfig's namespace with the cloud config. The default key is \"cloud-config.yaml\". An edit inside the Secret starts nothing: name another Secret, or retry."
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
         x-kubernetes-validations:
          - 
           message: "cloudConfigRef must name a Secret in the same namespace, and optionally one of its keys, for example {name: tuning, key: config.yaml}"
           optionalOldSelf: true
           rule: (self.name.matches('^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$') && (!has(self.key) || self.key.matches('^[-._a-zA-Z0-9]+$'))) || oldSelf.hasValue() && oldSelf.value() == self
        concurrency:
         default: 1
         description: "An integer or a string. Maximum number of nodes to change at once: an integer, or a percentage of the matching nodes such as \"25%\" (rounded down, but at least one). 0 means all nodes at once. The first worker, control-plane nodes and nodes that join after the rollout always go one at a time. Defaults to 1."
         x-kubernetes-int-or-string: true
         x-kubernetes-validations:
          - 
           message: concurrency must be a whole number of nodes from 0 (0 means all at once), or a percentage of the matching nodes from "1%" to "100%"
           messageExpression: "type(self) == string && self.matches('^[0-9]{1,9}$') ? 'write ' + self + ' without quotes for a number of nodes, or \"' + self + '%\" for a percentage' : 'concurrency must be a whole number of nodes from 0 (0 means all at once), or a percentage of the matching nodes from \"1%\" to \"100%\"'"
           optionalOldSelf: true
           rule: "(type(self) == int ? self >= 0 : self.matches('^([1-9][0-9]?|100)%$')) || oldSelf.hasValue() && oldSelf.value() == self"
        drainOptions:
         default:
          enabled: true
          force: false
          ignoreDaemonSets: true
          timeoutSeconds: 3600
         description: Options for evicting Pods from a node before it is changed and rebooted.
         properties:
          deleteEmptyDirData:
           description: Also evict Pods with emptyDir volumes, whose data is lost. If false, they restart in place when the node reboots. If not set, only those restart in place whose emptyDir may hold data.
           type: boolean
          enabled:
           default: true
           description: Evict the node's Pods before it is changed. Defaults to true.
           type: boolean
          force:
           default: false
           description: Also evict Pods that are not managed by a controller. If false, they restart in place when the node reboots. Defaults to false.
           type: boolean
          gracePeriodSeconds:
           description: Termination grace period in seconds for each Pod. If negative or not set, the Pod's own grace period is used.
           format: int32
           type: integer
          ignoreDaemonSets:
           default: true
           description: Ignore Pods that are managed by a DaemonSet. If false, they still restart in place when the node reboots, but the status lists them. Defaults to true.
           type: boolean
          timeoutSeconds:
           default: 3600
           description: Timeout in seconds for draining one node. When it expires, the node fails. 0 means no timeout. Defaults to 3600.
           format: int32
           minimum: 0.0
           type: integer
         type: object
        fallbackAfterSeconds:
         default: 600
         description: Seconds after which a node undoes the change and reboots, if it has not joined the cluster or starts no Pod. A node that cannot reach the API server waits twice as long. Defaults to 600.
         format: int32
         maximum: 86400.0
         minimum: 300.0
         type: integer
        healthChecks:
         description: Conditions that objects in the cluster must meet. While any of them fails, no more nodes start. After the last reboot, the checks must pass within workloadTimeoutSeconds.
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
        maintenanceWindows:
         description: Periods during which nodes may start, also nodes that join later. If not set, nodes start at any time.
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
         description: "An integer or a string. Maximum number of workers that may fail: an integer, or a percentage of the selected workers such as \"5%\" (rounded down). Cannot be combined with stopOnFailure: true."
         x-kubernetes-int-or-string: true
         x-kubernetes-validations:
          - 
           message: write a whole number of nodes from 0 without quotes, or a percentage from "1%" to "100%"
           optionalOldSelf: true
           rule: "(type(self) == int ? self >= 0 : self in ['1%', '2%', '3%', '4%', '5%', '6%', '7%', '8%', '9%', '10%', '11%', '12%', '13%', '14%', '15%', '16%', '17%', '18%', '19%', '20%', '21%', '22%', '23%', '24%', '25%', '26%', '27%', '28%', '29%', '30%', '31%', '32%', '33%', '34%', '35%', '36%', '37%', '38%', '39%', '40%', '41%', '42%', '43%', '44%', '45%', '46%', '47%', '48%', '49%', '50%', '51%', '52%', '53%', '54%', '55%', '56%', '57%', '58%', '59%', '60%', '61%', '62%', '63%', '64%', '65%', '66%', '67%', '68%', '69%', '70%', '71%', '72%', '73%', '74%', '75%', '76%', '77%', '78%', '79%', '80%', '81%', '82%', '83%', '84%', '85%', '86%', '87%', '88%', '89%', '90%', '91%', '92%', '93%', '94%', '95%', '96%', '97%', '98%', '99%', '100%']) || oldSelf.hasValue() && oldSelf.value() == self"
        minReadySeconds:
         description: Seconds for which a rebooted node and its workloads must be continuously Ready before the next node starts.
         format: int32
         minimum: 0.0
         type: integer
        nodeSelector:
         description: Selects the nodes by label. If not set, all nodes are selected. Nodes that do not run Kairos are skipped, and a node that is no longer selected keeps the file.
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
         description: While true, no more nodes start and no more reboots are permitted. Nodes that are awaiting their reboot stay cordoned. Defaults to false.
         type: boolean
        stopOnFailure:
         description: Do not start any more nodes once a node has failed. If not set, this is true unless maxFailures is set.
         type: boolean
        workloadTimeoutSeconds:
         description: Timeout in seconds for each wait for workloads, as in a NodeOpUpgrade. If not set, it is 600. 0 turns these waits off.
         format: int32
         minimum: 0.0
         type: integer
       type: object
       x-kubernetes-validations:
        - 
         message: set either cloudConfig or cloudConfigRef; to replace one with the other, also set the old one to null, or swap them with kubectl edit
         optionalOldSelf: true
         rule: (has(self.cloudConfig) != has(self.cloudConfigRef)) || oldSelf.hasValue() && oldSelf.value() == self
        - 
         message: "stopOnFailure and maxFailures exclude each other; remove stopOnFailure, which means the same as maxFailures: 0"
         optionalOldSelf: true
         rule: (!(has(self.stopOnFailure) && self.stopOnFailure && has(self.maxFailures))) || oldSelf.hasValue() && oldSelf.value() == self
      status:
       default:
        observedGeneration: -1
       description: The observed state of the rollout. The state of each node is in the NodeOp of the same name.
       properties:
        accepted:
         description: Unstable. The most recently accepted request, with which the controller compares the spec and the annotation operator.kairos.io/retry.
         properties:
          fixedFields:
           description: A hash of nodeSelector and fallbackAfterSeconds, which a NodeOp cannot change.
           type: string
          generation:
           description: The generation of the spec in which this request was accepted.
           format: int64
           type: integer
          replaces:
           description: The UID of the previous NodeOp, which is deleted before the next one is created.
           type: string
          retry:
           description: The value of the annotation operator.kairos.io/retry.
           type: string
          source:
           description: A hash of cloudConfig, or of the name and key in cloudConfigRef.
           type: string
         type: object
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
         description: The hash of the cloud config that all nodes get. Set by the first node that reads it.
         type: string
        message:
         description: A human-readable summary of the current state, or of what failed and where.
         type: string
        nodeOpName:
         description: The NodeOp that this status describes, in the same namespace. Not set while an edit or a retry replaces the NodeOp.
         type: string
        observedGeneration:
         description: The generation of the spec that this status describes.
         format: int64
         type: integer
        phase:
         description: "The phase of the rollout: Pending, Running, Completed or Failed."
         enum:
          - Pending
          - Completed
          - Failed
          - Running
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
     title: NodeConfig
     type: object
     x-kubernetes-validations:
      - 
       message: the name is part of a file name and of a label; shorten it to 63 characters
       optionalOldSelf: true
       rule: oldSelf.hasValue() || self.metadata.name.size() <= 63
   served: true
   storage: true
   subresources:
    status: {}
