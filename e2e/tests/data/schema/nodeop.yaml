- case: a command is all that is needed
  spec: {command: ["true"]}
- case: every field
  spec:
    nodeSelector:
      matchLabels: {kairos.io/managed: "true"}
      matchExpressions:
        - {key: node-role.kubernetes.io/control-plane, operator: DoesNotExist}
        - {key: kairos.io/arch, operator: In, values: [amd64, arm64]}
    image: registry.example.com/tools:1.2
    imagePullSecrets: [{name: registry}]
    command: [sh, -c, "uname -a"]
    hostMountPath: /mnt/host
    cordon: true
    uncordonOnFailure: true
    drainOptions:
      enabled: true
      force: true
      gracePeriodSeconds: -1
      ignoreDaemonSets: false
      deleteEmptyDirData: true
      timeoutSeconds: 0
    rebootOnSuccess: true
    fallbackAfterSeconds: 300
    backoffLimit: 0
    concurrency: 25%
    stopOnFailure: true
    preflight: {command: [test, -e, /host/etc/needs-it], image: "busybox:1.36", activeDeadlineSeconds: 10, privileged: true}
    verify: {command: [test, -e, /host/etc/has-it], image: "busybox:1.36", activeDeadlineSeconds: 20}
    rebootTimeoutSeconds: 600
    idempotent: true
    advanced:
      agentImage: registry.example.com/nodeop-controller:v1
      mountAgent: true
      preflightNeedsImageDigest: true
      requireControlPlane: true
    nodeReadyTimeoutSeconds: 60
    activeDeadlineSeconds: 900
    ttlSecondsAfterFinished: 600
    jobTTLSecondsAfterFinished: 0
    tolerations: [{key: pool, operator: Equal, value: gpu, effect: NoExecute, tolerationSeconds: 60}]
    paused: true
    allowControlPlaneParallel: true
    resources: {requests: {cpu: 1, memory: 64Mi}, limits: {memory: 1.5Gi}}
    preflightResources: {}
    rebootResources: {limits: {memory: 64Mi}}
- case: every field of the status
  spec: {command: ["true"]}
  status:
    phase: Running
    lastUpdated: "2026-01-01T00:00:03Z"
    startTime: "2026-01-01T00:00:00Z"
    completionTime: "2026-01-01T00:00:09Z"
    observedGeneration: 1
    message: node-b is rebooting
    summary: {total: 7, pending: 1, running: 2, completed: 1, failed: 1, skipped: 2, done: 3/7}
    current: node-b (Rebooting)
    scope: {cordons: true, nodes: 7, workers: 4}
    conditions:
      - type: Progressing
        status: "True"
        reason: Running
        message: 2 nodes are being worked on
        observedGeneration: 1
        lastTransitionTime: "2026-01-01T00:00:00Z"
    nodeStatuses:
      node-a: {phase: Completed, jobName: hello-node-a-1a2b3c, message: "Skipped: nothing to do", rebootStatus: not-requested}
      node-b:
        phase: Running
        jobName: hello-node-b-1a2b3c
        rebootStatus: pending
        lastUpdated: "2026-01-01T00:00:03Z"
        step: Rebooting
        since: "2026-01-01T00:00:02Z"
        role: ControlPlane
        deadline: "2026-01-01T00:30:02Z"
        warnings: [{reason: RebootRequestFailed, message: the host has no reboot command}]
        internal:
          nodeUID: 4c4c4544-0000-1000-8000-000000000000
          timers: {running: reboot, updated: "2026-01-01T00:00:02Z", elapsedSeconds: {detach: 4}}
          preflight: {bootID: boot-1, lastJobTime: "2025-12-31T00:00:00Z"}
          claimTime: "2026-01-01T00:00:01Z"
          rebootNotAfter: "2026-01-01T00:10:02Z"
          soak: {since: "2026-01-01T00:00:02Z", readyTransitionTime: "2026-01-01T00:00:01Z"}
      node-c: {phase: Failed, reason: RebootTimedOut, state: Down, cordon: Operation}
- case: a status as the Go operator writes it
  spec: {command: ["true"]}
  status:
    phase: Failed
    lastUpdated: "2026-01-01T00:00:00Z"
    nodeStatuses:
      node-a: {phase: Failed, jobName: hello-node-a, message: Job failed, rebootStatus: cancelled, lastUpdated: "2026-01-01T00:00:00Z"}
      node-b: {phase: Preflight, rebootStatus: completed}
- case: a command that is left out
  spec: {image: busybox}
  rejected: "spec.command: Required value"
- case: an empty command
  spec: {command: []}
  rejected: command must name at least a binary, for example
- case: a blank command
  spec: {command: [" "]}
  rejected: command must name at least a binary, for example
- case: images as they may be written
  spec:
    image: localhost:5000/team/tools/sub.name__x-y:V1.2_3@sha256:0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef
    command: ["true"]
    preflight: {command: ["true"], image: "[fd00::1]:5000/a"}
    verify: {command: ["true"], image: a}
- case: an image that no runtime can read
  spec: {command: ["true"], image: "bad image:::"}
  rejected: this is not an image reference; write REGISTRY/NAME:TAG or NAME:TAG, for example
- case: an empty image
  spec: {command: ["true"], image: ""}
  rejected: this is not an image reference
- case: an image with its protocol
  spec: {command: ["true"], preflight: {command: ["true"], image: "https://example.com/a"}}
  rejected: this is not an image reference
- case: a space behind an image
  spec: {command: ["true"], verify: {command: ["true"], image: "busybox "}}
  rejected: this is not an image reference
- case: a shell line in place of a list
  spec: {command: "uname -a"}
  rejected: 'spec.command: Invalid value: "string": spec.command in body must be of type array'
- case: a misspelled field
  spec: {command: ["true"], rebootOnSucces: true}
  rejected: 'unknown field "spec.rebootOnSucces"'
- case: an absolute mount path
  spec: {command: ["true"], hostMountPath: /a}
- case: a mount path with a slash at its end
  spec: {command: ["true"], hostMountPath: /host/}
- case: a relative mount path
  spec: {command: ["true"], hostMountPath: host}
  rejected: hostMountPath must be an absolute path below /
- case: the container's own root as mount path
  spec: {command: ["true"], hostMountPath: /}
  rejected: for example /host
- case: a mount path that no mount takes
  spec: {command: ["true"], hostMountPath: "/host:ro"}
  rejected: without ':'
- case: all nodes at once
  spec: {command: ["true"], concurrency: 0}
- case: a number of nodes
  spec: {command: ["true"], concurrency: 3}
- case: the least percentage
  spec: {command: ["true"], concurrency: 1%}
- case: the greatest percentage
  spec: {command: ["true"], concurrency: 100%}
- case: no percent
  spec: {command: ["true"], concurrency: 0%}
  rejected: concurrency must be a whole number of nodes from 0 (0 means all at once), or a percentage of the matching nodes from "1%" to "100%"
- case: more than all
  spec: {command: ["true"], concurrency: 101%}
  rejected: from "1%" to "100%"
- case: a negative number of nodes
  spec: {command: ["true"], concurrency: -1}
  rejected: concurrency must be a whole number of nodes from 0
- case: a number in quotes
  spec: {command: ["true"], concurrency: "3"}
  rejected: write 3 without quotes for a number of nodes, or "3%" for a percentage
- case: a percentage with a fraction
  spec: {command: ["true"], concurrency: 2.5%}
  rejected: from "1%" to "100%"
- case: a client that does not validate has dropped a misspelled matchLabels
  spec: {command: ["true"], nodeSelector: {}}
  rejected: remove nodeSelector to select all nodes
- case: a selector without labels
  spec: {command: ["true"], nodeSelector: {matchLabels: {}, matchExpressions: []}}
  rejected: remove nodeSelector to select all nodes
- case: an operator that selectors do not know
  spec: {command: ["true"], nodeSelector: {matchExpressions: [{key: a, operator: Equals, values: [b]}]}}
  rejected: 'supported values: "In", "NotIn", "Exists", "DoesNotExist"'
- case: a comparison with nothing
  spec: {command: ["true"], nodeSelector: {matchExpressions: [{key: a, operator: In}]}}
  rejected: the operators In and NotIn need values to compare with
- case: existence of a value
  spec: {command: ["true"], nodeSelector: {matchExpressions: [{key: a, operator: Exists, values: [b]}]}}
  rejected: Exists and DoesNotExist take none
- case: a negative number of retries
  spec: {command: ["true"], backoffLimit: -1}
  rejected: spec.backoffLimit in body should be greater than or equal to 0
- case: a negative TTL
  spec: {command: ["true"], jobTTLSecondsAfterFinished: -1}
  rejected: spec.jobTTLSecondsAfterFinished in body should be greater than or equal to 0
- case: a negative drain timeout
  spec: {command: ["true"], drainOptions: {timeoutSeconds: -1}}
  rejected: spec.drainOptions.timeoutSeconds in body should be greater than or equal to 0
- case: no time for a reboot
  spec: {command: ["true"], rebootTimeoutSeconds: 0}
  rejected: spec.rebootTimeoutSeconds in body should be greater than or equal to 1
- case: a fallback without a reboot
  spec: {command: ["true"], fallbackAfterSeconds: 600}
  rejected: set rebootOnSuccess to true, or remove fallbackAfterSeconds
- case: a fallback before a node can have joined
  spec: {command: ["true"], rebootOnSuccess: true, fallbackAfterSeconds: 299}
  rejected: spec.fallbackAfterSeconds in body should be greater than or equal to 300
- case: a negative time for a node to be Ready
  spec: {command: ["true"], nodeReadyTimeoutSeconds: -1}
  rejected: spec.nodeReadyTimeoutSeconds in body should be greater than or equal to 0
- case: no time for the command
  spec: {command: ["true"], activeDeadlineSeconds: 0}
  rejected: spec.activeDeadlineSeconds in body should be greater than or equal to 1
- case: logs that would go before they are read
  spec: {command: ["true"], ttlSecondsAfterFinished: 599}
  rejected: spec.ttlSecondsAfterFinished in body should be greater than or equal to 600
- case: a preflight without a command
  spec: {command: ["true"], preflight: {image: busybox}}
  rejected: "spec.preflight.command: Required value"
- case: a preflight with an empty command
  spec: {command: ["true"], preflight: {command: []}}
  rejected: command must name at least a binary
- case: a verify with an empty command
  spec: {command: ["true"], verify: {command: []}}
  rejected: command must name at least a binary
- case: a verify with no time
  spec: {command: ["true"], verify: {command: ["true"], activeDeadlineSeconds: 0}}
  rejected: spec.verify.activeDeadlineSeconds in body should be greater than or equal to 1
- case: an unknown phase
  spec: {command: ["true"]}
  status: {phase: Sleeping}
  rejected: 'supported values: "Pending", "Completed", "Failed", "Running"'

- case: everything may change before the start
  spec: {command: ["true"], cordon: false, preflight: {command: [a]}}
  status: {phase: Pending, observedGeneration: 1}
  edit: {command: ["false"], cordon: true, rebootOnSuccess: true, image: busybox, preflight: null, verify: {command: [b]}}
- case: fields that are updated in place may change after the start
  spec: {command: ["true"], preflight: {command: [a]}, verify: {command: [b]}, drainOptions: {enabled: true}}
  status: {phase: Running, startTime: "2026-01-01T00:00:00Z"}
  edit:
    paused: true
    concurrency: 50%
    stopOnFailure: true
    uncordonOnFailure: true
    drainOptions: {force: true, timeoutSeconds: 10}
    rebootTimeoutSeconds: 10
    nodeReadyTimeoutSeconds: 10
    activeDeadlineSeconds: 10
    ttlSecondsAfterFinished: 700
    preflight: {activeDeadlineSeconds: 10}
    verify: {activeDeadlineSeconds: 10}
    resources: {limits: {memory: 1Gi}}
- case: variables and files
  spec:
    command: ["true"]
    env: [{name: A, value: b}, {name: B, valueFrom: {secretKeyRef: {name: s, key: k}}}]
    envFrom: [{configMapRef: {name: c}}]
    volumes: [{name: s, secret: {secretName: s}}, {name: c, configMap: {name: c, optional: true}}]
    volumeMounts: [{name: s, mountPath: /s, readOnly: true}, {name: c, mountPath: /c, subPath: f}]
- case: a volume without a source
  spec: {command: ["true"], volumes: [{name: s}]}
  rejected: a volume needs either configMap or secret
- case: a mount without its volume
  spec: {command: ["true"], volumeMounts: [{name: s, mountPath: /s}]}
  rejected: volumeMounts names a volume that is not in volumes
- case: a variable after the start
  spec: {command: ["true"], env: [{name: A, value: b}]}
  status: {startTime: "2026-01-01T00:00:00Z"}
  edit: {env: [{name: A, value: c}]}
  rejected: create a new NodeOp instead
- case: a fallback after the start
  spec: {command: ["true"], rebootOnSuccess: true}
  status: {startTime: "2026-01-01T00:00:00Z"}
  edit: {fallbackAfterSeconds: 600}
  rejected: create a new NodeOp instead
- case: the command after the start
  spec: {command: ["true"]}
  status: {startTime: "2026-01-01T00:00:00Z"}
  edit: {command: ["false"]}
  rejected: "is invalid: spec.command: Forbidden: this NodeOp has started"
- case: the nodes after the start
  spec: {command: ["true"], nodeSelector: {matchLabels: {a: b}}}
  status: {startTime: "2026-01-01T00:00:00Z"}
  edit: {nodeSelector: {matchLabels: {a: c}}}
  rejected: "is invalid: spec.nodeSelector: Forbidden: this NodeOp has started"
- case: the selector taken away after the start
  spec: {command: ["true"], nodeSelector: {matchLabels: {a: b}}}
  status: {startTime: "2026-01-01T00:00:00Z"}
  edit: {nodeSelector: null}
  rejected: "is invalid: spec.nodeSelector: Forbidden: this NodeOp has started"
- case: an image added after the start
  spec: {command: ["true"]}
  status: {startTime: "2026-01-01T00:00:00Z"}
  edit: {image: busybox}
  rejected: "is invalid: spec.image: Forbidden: this NodeOp has started"
- case: pull secrets after the start
  spec: {command: ["true"], imagePullSecrets: [{name: a}]}
  status: {startTime: "2026-01-01T00:00:00Z"}
  edit: {imagePullSecrets: [{name: b}]}
  rejected: "is invalid: spec.imagePullSecrets: Forbidden: this NodeOp has started"
- case: the mount path after the start
  spec: {command: ["true"]}
  status: {startTime: "2026-01-01T00:00:00Z"}
  edit: {hostMountPath: /other}
  rejected: "is invalid: spec.hostMountPath: Forbidden: this NodeOp has started"
- case: a cordon after the start
  spec: {command: ["true"]}
  status: {startTime: "2026-01-01T00:00:00Z"}
  edit: {cordon: true}
  rejected: "is invalid: spec.cordon: Forbidden: this NodeOp has started"
- case: a drain after the start
  spec: {command: ["true"], drainOptions: {timeoutSeconds: 10}}
  status: {startTime: "2026-01-01T00:00:00Z"}
  edit: {drainOptions: {enabled: true}}
  rejected: a plain command cannot start draining nodes
- case: a drain after the start of an operation that cordons
  spec: {command: ["true"], cordon: true}
  status: {startTime: "2026-01-01T00:00:00Z"}
  edit: {drainOptions: {enabled: true}}
- case: a reboot after the start
  spec: {command: ["true"]}
  status: {startTime: "2026-01-01T00:00:00Z"}
  edit: {rebootOnSuccess: true}
  rejected: "is invalid: spec.rebootOnSuccess: Forbidden: this NodeOp has started"
- case: the retries after the start
  spec: {command: ["true"]}
  status: {startTime: "2026-01-01T00:00:00Z"}
  edit: {backoffLimit: 0}
  rejected: "is invalid: spec.backoffLimit: Forbidden: this NodeOp has started"
- case: control-plane serialization after the start
  spec: {command: ["true"]}
  status: {startTime: "2026-01-01T00:00:00Z"}
  edit: {allowControlPlaneParallel: true}
  rejected: "is invalid: spec.allowControlPlaneParallel: Forbidden: this NodeOp has started"
- case: a preflight added after the start
  spec: {command: ["true"]}
  status: {startTime: "2026-01-01T00:00:00Z"}
  edit: {preflight: {command: [a]}}
  rejected: "is invalid: spec.preflight: Forbidden: this NodeOp has started"
- case: the preflight's command after the start
  spec: {command: ["true"], preflight: {command: [a]}}
  status: {startTime: "2026-01-01T00:00:00Z"}
  edit: {preflight: {command: [b]}}
  rejected: "is invalid: spec.preflight.command: Forbidden: this NodeOp has started"
- case: the preflight's privileges after the start
  spec: {command: ["true"], preflight: {command: [a]}}
  status: {startTime: "2026-01-01T00:00:00Z"}
  edit: {preflight: {privileged: true}}
  rejected: "is invalid: spec.preflight.privileged: Forbidden: this NodeOp has started"
- case: the verify's image after the start
  spec: {command: ["true"], verify: {command: [a]}}
  status: {startTime: "2026-01-01T00:00:00Z"}
  edit: {verify: {image: busybox}}
  rejected: "is invalid: spec.verify.image: Forbidden: this NodeOp has started"
- case: no time for the preflight
  spec: {command: ["true"], preflight: {command: ["true"], activeDeadlineSeconds: 0}}
  rejected: spec.preflight.activeDeadlineSeconds in body should be greater than or equal to 1
- case: a preflight without a command
  spec: {command: ["true"], preflight: {image: busybox}}
  rejected: "spec.preflight.command: Required value"
- case: a verification without a command
  spec: {command: ["true"], verify: {image: busybox}}
  rejected: "spec.verify.command: Required value"
- case: every field of a rollout
  spec:
    command: ["true"]
    maintenanceWindows: [{schedule: 0 22 * * 6, timeZone: Europe/Berlin, duration: 6h, spread: 30m}]
    maxFailures: 5%
    minReadySeconds: 60
    workloadTimeoutSeconds: 1200
    healthChecks: [{apiVersion: v1, kind: Pod, namespace: a, name: b, expression: 'object.status.phase == "Running"'}]
    beforeFirstNode: {cronJob: etcd-snapshot}
    afterLastNode: {cronJob: notify}
- case: a cron job of another namespace
  spec: {command: ["true"], beforeFirstNode: {cronJob: backup/etcd}}
  rejected: cronJob must be the name of a CronJob in the same namespace
- case: a failure threshold instead of the default stop
  spec: {command: ["true"], cordon: true, maxFailures: 1}
- case: two failure thresholds
  spec: {command: ["true"], stopOnFailure: true, maxFailures: 1}
  rejected: stopOnFailure and maxFailures exclude each other
- case: a duration in days
  spec: {command: ["true"], maintenanceWindows: [{schedule: 0 22 * * 6, duration: 1d}]}
  rejected: write a duration in hours, minutes and seconds, for example 6h, 90m or 1h30m
- case: a number of nodes in quotes
  spec: {command: ["true"], maxFailures: "1"}
  rejected: write a whole number of nodes from 0 without quotes, or a percentage
