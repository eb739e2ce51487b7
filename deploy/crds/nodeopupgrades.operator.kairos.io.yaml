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
     description: The phase of the upgrade
     jsonPath: .status.phase
     name: Phase
     type: string
    - 
     description: Why it is in this phase; see docs/reasons.md
     jsonPath: .status.conditions[?(@.type=="Ready")].reason
     name: Reason
     type: string
    - 
     description: The version that nodes are brought to
     jsonPath: .status.targetVersion
     name: Version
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
     description: Failed nodes that are back on their previous image
     jsonPath: .status.rolledBack
     name: Rolled-Back
     type: string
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
     description: The image that nodes are brought to
     jsonPath: .spec.image
     name: Image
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
     description: "A NodeOpUpgrade upgrades the selected Kairos nodes to an image: it cordons, drains and reboots each node, and verifies the booted version. Every field can be edited at any time; nodes that already run the image are skipped. It acts only when it is created or edited, when the annotation operator.kairos.io/retry gets a new value, or, with includeNewNodes, when a node joins. A NodeOp of the same name does the work."
     properties:
      spec:
       description: The image to upgrade to, the nodes to upgrade, and the precautions to take.
       properties:
        activeDeadlineSeconds:
         default: 7200
         description: Timeout in seconds for writing the image on one node, including retries. An edit applies to the nodes that have not started to write it. Defaults to 7200.
         format: int32
         minimum: 60.0
         type: integer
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
        allow:
         description: "Compatibility checks to override. The message of a node that has rejected the image names the value to add here. Remove it after the upgrade, because it also applies to the next image. Allowed values: NoKubernetes, OtherKubernetes, OtherDistribution, KubernetesDowngrade, KubernetesUpgrade, KubernetesSkew, ImageDiskFull, OtherModel, NoFips, OlderImage, LostKernelArguments, Downgrade, UnconfirmedBoot, MissingComponent, NewTaintOrLostDevice."
         items:
          description: A reason to reject an image for a node, which `allow` can override.
          enum:
           - NoKubernetes
           - OtherKubernetes
           - OtherDistribution
           - KubernetesDowngrade
           - KubernetesUpgrade
           - KubernetesSkew
           - ImageDiskFull
           - OtherModel
           - NoFips
           - OlderImage
           - LostKernelArguments
           - Downgrade
           - UnconfirmedBoot
           - MissingComponent
           - NewTaintOrLostDevice
          type: string
         maxItems: 16
         type: array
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
        concurrency:
         default: 1
         description: "An integer or a string. Maximum number of nodes to upgrade at once: an integer, or a percentage of the matching nodes such as \"25%\" (rounded down, but at least one). 0 means all nodes at once. Control-plane nodes are always upgraded one at a time. Defaults to 1."
         x-kubernetes-int-or-string: true
         x-kubernetes-validations:
          - 
           message: concurrency must be a whole number of nodes from 0 (0 means all at once), or a percentage of the matching nodes from "1%" to "100%"
           messageExpression: "type(self) == string && self.matches('^[0-9]{1,9}$') ? 'write ' + self + ' without quotes for a number of nodes, or \"' + self + '%\" for a percentage' : 'concurrency must be a whole number of nodes from 0 (0 means all at once), or a percentage of the matching nodes from \"1%\" to \"100%\"'"
           optionalOldSelf: true
           rule: "(type(self) == int ? self >= 0 : self.matches('^([1-9][0-9]?|100)%$')) || oldSelf.hasValue() && oldSelf.value() == self"
        debug:
         default: false
         description: Write detailed logs of the upgrade. Defaults to false.
         type: boolean
        drainOptions:
         default:
          enabled: true
          force: false
          ignoreDaemonSets: true
          timeoutSeconds: 3600
         description: Options for evicting Pods from a node before it is upgraded and rebooted.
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
        excludePaths:
         description: Paths in the image to exclude from the upgrade, such as /opt/vendor. An asterisk matches any characters except slashes, and a question mark matches one character.
         items:
          maxLength: 4096
          type: string
         maxItems: 256
         type: array
         x-kubernetes-validations:
          - 
           message: excludePaths must be absolute paths below / without commas, //, . and .., which the upgrade would not find, for example /opt/vendor; write ? in place of a comma, for example /opt/a?b
           optionalOldSelf: true
           rule: (self.all(path, path.matches('^/[^/,][^,]*$') && !path.matches('//|/[.][.]?(/|$)|^/[*]+/?$'))) || oldSelf.hasValue() && oldSelf.value() == self
        fallbackAfterSeconds:
         default: 1800
         description: Seconds after which a node automatically falls back to its previous image if it has not joined the cluster with the new one, or has joined but has not passed its verification. A node that cannot reach the API server waits twice as long. 0 disables this fallback. Defaults to 1800.
         format: int32
         maximum: 86400.0
         minimum: 0.0
         type: integer
         x-kubernetes-validations:
          - 
           message: a node needs some minutes to join its cluster; set fallbackAfterSeconds to 300 or more, or to 0 to disable the automatic fallback
           optionalOldSelf: true
           rule: (self == 0 || self >= 300) || oldSelf.hasValue() && oldSelf.value() == self
        force:
         default: false
         description: Also upgrade nodes that already run the image, or that run a newer version. A node that joins later is downgraded only if allow has Downgrade. Defaults to false.
         type: boolean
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
        image:
         description: The Kairos image to upgrade to, with the Linux distribution and Kubernetes of the nodes, such as quay.io/kairos/hadron:v0.6.3-standard-amd64-generic-v4.7.0-k3s-v1.37.2-k3s1. Its version is the version of the nodes after the upgrade. A node is skipped if it runs the same digest. A node whose digest is unknown is compared by its version, unless this field names a digest.
         maxLength: 1024
         type: string
         x-kubernetes-validations:
          - 
           message: image must name the Kairos image to upgrade to, for example quay.io/kairos/hadron:v0.6.3-standard-amd64-generic-v4.7.0-k3s-v1.37.2-k3s1
           optionalOldSelf: true
           rule: (self.matches('^(([a-zA-Z0-9.-]+|[[][0-9a-fA-F:]+[]])(:[0-9]+)?/)?[a-z0-9]+([._-]+[a-z0-9]+|/[a-z0-9]+)*(:[a-zA-Z0-9_][a-zA-Z0-9_.-]*)?(@[a-zA-Z0-9._+-]+:[0-9a-fA-F]{32,})?$')) || oldSelf.hasValue() && oldSelf.value() == self
          - 
           message: images with -img at the end of their tag contain a disk; name the image without this end
           optionalOldSelf: true
           rule: (!self.matches('-img(@.*)?$')) || oldSelf.hasValue() && oldSelf.value() == self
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
        includeNewNodes:
         description: Also run on matching nodes that join later, even after the operation has finished, which then is Running again. A node is new if the operation has not seen the UID of its Node. No new node starts once the operation has stopped after a failure, or has lost a node that it was working on.
         type: boolean
        jobTTLSecondsAfterFinished:
         description: Seconds for which the finished Job of a node and its logs are retained. With 0, the Job is deleted as soon as the status has the result of that node. If not set, it is 86400.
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
        nodeSelector:
         description: Selects the nodes to upgrade, by label. If not set, all nodes are selected. Nodes that do not run Kairos are skipped.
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
         description: Timeout in seconds from when the reboot is permitted until the node is Ready again. This includes an automatic fallback, so it must be at least 300 plus twice fallbackAfterSeconds, unless that is 0. If not set, it is 1800 plus twice fallbackAfterSeconds.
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
        rollbackOnFailure:
         description: "If the upgrade fails, roll the failed nodes back to their previous image, with a drain and a reboot. Completed nodes follow if that shows that the image breaks a workload. The upgrade stays Failed. If not set, this is true for an upgrade that stops at its first failure. true also rolls back an upgrade that has already failed, and cannot be combined with stopOnFailure: false or maxFailures. false also stops a rollback in progress."
         type: boolean
        stopOnFailure:
         description: Do not start any more nodes once a node has failed. If not set, this is true unless maxFailures is set. Nodes in progress run to completion, unless they are still waiting for their cordon. Workers that were never Ready do not count as failures. Regardless of this field, no worker is upgraded after a control-plane node has failed.
         type: boolean
        uncordonOnFailure:
         default: false
         description: Uncordon a node even if its upgrade has failed. A node whose reboot could not be confirmed stays cordoned, because its state is unknown. Regardless of this field, a failed node is uncordoned if no other node can take its Pods. Defaults to false.
         type: boolean
        upgradeActive:
         default: true
         description: Upgrade the active system, which the node normally boots, and reboot into it. Defaults to true.
         type: boolean
        upgradeRecovery:
         default: false
         description: "Upgrade the recovery system once the active system of all nodes is upgraded and verified, also on nodes that already ran the image. With upgradeActive: false, only the recovery system is upgraded. Writing it does not cordon, drain or reboot a node. Defaults to false."
         type: boolean
        verifyTimeoutSeconds:
         default: 900
         description: Timeout in seconds for the verification after the node is Ready again. This includes starting the network plugin, and pulling the image again if the kubelet has garbage-collected it. Defaults to 900.
         format: int32
         minimum: 180.0
         type: integer
        workloadTimeoutSeconds:
         description: Timeout in seconds for each wait for workloads. A drain waits before it evicts the last Ready Pod of a workload with several replicas, a drained node waits for the replacements of its Pods, and a rebooted node waits until its workloads are Ready again. If their Pods do not start on a rebooted node, that node fails. If any other workload stays down after the reboots, the operation waits. If not set, it is 600. 0 turns these waits off.
         format: int32
         minimum: 0.0
         type: integer
       required:
        - image
       type: object
       x-kubernetes-validations:
        - 
         message: nothing would be upgraded; set upgradeActive or upgradeRecovery to true, or leave both out to upgrade the active system
         optionalOldSelf: true
         rule: (self.upgradeActive || self.upgradeRecovery) || oldSelf.hasValue() && oldSelf.value() == self
        - 
         message: "stopOnFailure and maxFailures exclude each other; remove stopOnFailure, which means the same as maxFailures: 0"
         optionalOldSelf: true
         rule: (!(has(self.stopOnFailure) && self.stopOnFailure && has(self.maxFailures))) || oldSelf.hasValue() && oldSelf.value() == self
        - 
         message: "rollbackOnFailure needs an upgrade that stops at its first failure; remove maxFailures and stopOnFailure: false, or set rollbackOnFailure to false"
         optionalOldSelf: true
         rule: (!has(self.rollbackOnFailure) || !self.rollbackOnFailure || !has(self.maxFailures) && (!has(self.stopOnFailure) || self.stopOnFailure)) || oldSelf.hasValue() && oldSelf.value() == self
        - 
         message: the reboot would time out before the node can fall back; set rebootTimeoutSeconds to at least 300 plus twice fallbackAfterSeconds (default 1800), lower fallbackAfterSeconds, or set it to 0
         optionalOldSelf: true
         rule: (!has(self.rebootTimeoutSeconds) || !self.upgradeActive || self.fallbackAfterSeconds == 0 || self.rebootTimeoutSeconds >= 300 + 2 * self.fallbackAfterSeconds) || oldSelf.hasValue() && oldSelf.value() == self
      status:
       default:
        observedGeneration: -1
       description: The observed state of the upgrade, overall and per node.
       properties:
        accepted:
         description: Unstable. The most recently accepted request, with which the controller compares the spec and the annotation operator.kairos.io/retry.
         properties:
          deferral:
           description: Why an edit waits for a retry or a new image. Not set if none does.
           enum:
            - Finished
            - NodeFailed
           type: string
          generation:
           description: The generation of the spec.
           format: int64
           type: integer
          isReverted:
           description: True if image was changed back to one in the history. It may then have a lower version than the nodes.
           type: boolean
          keepsNewer:
           description: True if the upgrade had to wait for another one. It then skips nodes that run a newer version.
           type: boolean
          pendingRetry:
           description: A retry that waits for the nodes in progress. It does not accept their failures.
           properties:
            nodes:
             description: The nodes that were in progress.
             items:
              type: string
             type: array
            value:
             description: The value of the annotation operator.kairos.io/retry.
             type: string
           type: object
          pinnedImage:
           description: spec.image with the digest that an earlier attempt has installed on some nodes. Set after a retry, or an edit of any field but image and force.
           type: string
          requestedAt:
           description: Time at which the upgrade was created, or image or force was last edited. Nodes that have joined since are never downgraded. Of overlapping upgrades, only the one with the latest time includes new nodes.
           format: date-time
           type: string
          retriesCompleted:
           description: True if a retry has found the upgrade completed, and not superseded. The preflight then decides again which nodes are done.
           type: boolean
          retry:
           description: The value of the annotation operator.kairos.io/retry.
           type: string
          spec:
           description: The spec as JSON, stored verbatim so that a later version of this type can compare it.
           type: string
          supersededBy:
           description: The later upgrade, as NAMESPACE/NAME, to which this one leaves new nodes. Once this one has finished, only a retry or another image restarts it.
           type: string
         type: object
        completionTime:
         description: Time at which the last node finished or the upgrade failed, or its rollback ended.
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
        coveredBy:
         description: A later upgrade, as NAMESPACE/NAME. Set once later upgrades have succeeded on all nodes that this one has left after a failure, or else on all of its nodes. Alerts and dashboards then ignore its nodes.
         type: string
        current:
         description: The nodes in progress, as one line that is truncated if there are many.
         type: string
        history:
         description: The images of the last ten finished upgrades, newest first.
         items:
          description: An image and the result of the upgrade to it.
          properties:
           digest:
            description: The digest of the image, if it was resolved.
            type: string
           failedNodes:
            description: The names of the first 50 nodes that failed.
            items:
             type: string
            type: array
           image:
            description: The target image of the upgrade.
            type: string
           result:
            description: The result of the upgrade.
            enum:
             - Installed
             - NothingToDo
             - Replaced
             - Failed
            type: string
           rolledBackNodes:
            description: The nodes in failedNodes that were rolled back to their previous image.
            items:
             type: string
            type: array
           time:
            description: Time at which the upgrade finished.
            format: date-time
            type: string
          required:
           - image
           - result
          type: object
         type: array
        image:
         description: The image that all nodes get, with its digest. Set by the first preflight.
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
        nodeOpName:
         description: The NodeOp that carries out the upgrade, in the same namespace.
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
         description: "The phase of the upgrade: Initializing until the NodeOp has a status, then the phase of the NodeOp."
         enum:
          - Initializing
          - Pending
          - Running
          - Completed
          - Failed
         type: string
        preview:
         description: Preview of what the upgrade would do, and of what would block it. Only set while it is paused and no node has started.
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
        recovery:
         description: The upgrade of the recovery system that follows that of the active system. Not set before all nodes have completed the latter.
         properties:
          earlierNodeOps:
           description: "Only for a rollback: the NodeOps that have preceded that one. Completed nodes that follow the failed ones get a NodeOp of their own."
           items:
            type: string
           type: array
          evidence:
           description: "Only for a rollback: what it has shown about the image so far. This decides whether the completed nodes follow."
           properties:
            brokenOn:
             additionalProperties:
              type: string
             description: The completed nodes on which such a workload is broken, or was before their rollback, each with that workload.
             type: object
            verdict:
             description: Inconclusive, Recovered, Proven or StillBroken.
             type: string
           type: object
          nodeOpName:
           description: The NodeOp, in the same namespace. Not set if there is none.
           type: string
          nodes:
           description: The phase, step, reason and message of each node in that NodeOp, keyed by node name. A skipped node is Completed with the reason Skipped.
           type: object
           x-kubernetes-map-type: atomic
           x-kubernetes-preserve-unknown-fields: true
         type: object
        rollback:
         description: The rollback of the failed nodes, and of the completed nodes that follow them. Only set if a node has failed after booting the image, and rollbackOnFailure applies.
         properties:
          earlierNodeOps:
           description: "Only for a rollback: the NodeOps that have preceded that one. Completed nodes that follow the failed ones get a NodeOp of their own."
           items:
            type: string
           type: array
          evidence:
           description: "Only for a rollback: what it has shown about the image so far. This decides whether the completed nodes follow."
           properties:
            brokenOn:
             additionalProperties:
              type: string
             description: The completed nodes on which such a workload is broken, or was before their rollback, each with that workload.
             type: object
            verdict:
             description: Inconclusive, Recovered, Proven or StillBroken.
             type: string
           type: object
          nodeOpName:
           description: The NodeOp, in the same namespace. Not set if there is none.
           type: string
          nodes:
           description: The phase, step, reason and message of each node in that NodeOp, keyed by node name. A skipped node is Completed with the reason Skipped.
           type: object
           x-kubernetes-map-type: atomic
           x-kubernetes-preserve-unknown-fields: true
         type: object
        rolledBack:
         description: The nodes that the rollback has returned to their previous image, as one line that is truncated if there are many.
         type: string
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
        startTime:
         description: Time at which the first node started.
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
        targetVersion:
         description: "A short name for spec.image: the Kairos version in its tag, such as v4.7.0, or else the beginning of its tag or digest."
         type: string
       type: object
     required:
      - spec
     title: NodeOpUpgrade
     type: object
   served: true
   storage: true
   subresources:
    status: {}
