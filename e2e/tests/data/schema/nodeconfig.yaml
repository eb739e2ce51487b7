- case: a cloud config is all that is needed
  spec: {cloudConfig: "write_files:\n- {path: /etc/motd, content: hello}\n"}
- case: an empty cloud config removes the file
  spec: {cloudConfig: ""}
- case: every other field
  spec:
    cloudConfigRef: {name: nodeop-tuning.1, key: My_config.yaml}
    nodeSelector: {matchLabels: {pool: gpu}}
    concurrency: 10%
    stopOnFailure: false
    maxFailures: 5%
    paused: true
    minReadySeconds: 60
    workloadTimeoutSeconds: 0
    maintenanceWindows: [{schedule: "0 22 * * 6", timeZone: Europe/Berlin, duration: 6h, spread: 30m}]
    healthChecks: [{apiVersion: v1, kind: Node, expression: "true"}]
    drainOptions: {enabled: false, force: true, deleteEmptyDirData: false, timeoutSeconds: 60}
    fallbackAfterSeconds: 300
- case: every field of the status
  spec: {cloudConfigRef: {name: tuning}}
  status:
    phase: Running
    observedGeneration: 1
    message: 1 of 2 nodes is done
    summary: {total: 2, pending: 0, running: 1, completed: 1, failed: 0, skipped: 0, done: 1/2}
    contentHash: 0123456789abcdef
    nodeOpName: tuning
    accepted: {source: a1, fixedFields: b2, retry: monday, generation: 1, replaces: uid-1}
    conditions:
    - {type: Ready, status: "False", reason: Running, message: m, lastTransitionTime: "2026-01-01T00:00:00Z"}
- case: the content moves into a Secret during a rollout
  spec: {cloudConfig: "name: a"}
  status: {phase: Running}
  edit: {cloudConfig: null, cloudConfigRef: {name: tuning}, nodeSelector: {matchLabels: {pool: gpu}}}
- case: the longest name
  metadata: {name: a.b-a.b-a.b-a.b-a.b-a.b-a.b-a.b-a.b-a.b-a.b-a.b-a.b-a.b-a.b-abc}
  spec: {cloudConfig: "name: a"}
- case: a longer name
  metadata: {name: a.b-a.b-a.b-a.b-a.b-a.b-a.b-a.b-a.b-a.b-a.b-a.b-a.b-a.b-a.b-abcd}
  spec: {cloudConfig: "name: a"}
  rejected: shorten it to 63 characters
- case: no content
  spec: {paused: true}
  rejected: set either cloudConfig or cloudConfigRef
- case: two contents
  spec: {cloudConfig: "", cloudConfigRef: {name: tuning}}
  rejected: set either cloudConfig or cloudConfigRef; to replace one with the other
- case: a Secret of another namespace
  spec: {cloudConfigRef: {name: kube-system/tuning}}
  rejected: cloudConfigRef must name a Secret
- case: a path as the key
  spec: {cloudConfigRef: {name: tuning, key: ../token}}
  rejected: cloudConfigRef must name a Secret
- case: no fallback
  spec: {cloudConfig: "name: a", fallbackAfterSeconds: 0}
  rejected: "spec.fallbackAfterSeconds: Invalid value: 0"
- case: two failure thresholds
  spec: {cloudConfig: "name: a", stopOnFailure: true, maxFailures: 1}
  rejected: stopOnFailure and maxFailures exclude each other
- case: a quoted number of failures
  spec: {cloudConfig: "name: a", maxFailures: "1"}
  rejected: write a whole number of nodes from 0 without quotes
- case: an empty selector
  spec: {cloudConfig: "name: a", nodeSelector: {}}
  rejected: nodeSelector has neither matchLabels nor matchExpressions
- case: an operator without values
  spec: {cloudConfig: "name: a", nodeSelector: {matchExpressions: [{key: pool, operator: In}]}}
  rejected: the operators In and NotIn need values
- case: a window in days
  spec: {cloudConfig: "name: a", maintenanceWindows: [{schedule: "0 22 * * 6", duration: 1d}]}
  rejected: write a duration in hours, minutes and seconds
- case: a negative concurrency
  spec: {cloudConfig: "name: a", concurrency: -1}
  rejected: concurrency must be a whole number of nodes from 0
