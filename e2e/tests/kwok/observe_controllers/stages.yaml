# Makes simulated nodes Ready and Pods succeed, so that all controllers have something to measure.
# Each step of a build takes two seconds. Reboot Pods continue to run. worker-0 runs the new
# release, and worker-2 has fallen back to its passive image.
apiVersion: kwok.x-k8s.io/v1alpha1
kind: Stage
metadata: {name: node-is-ready}
spec:
  resourceRef: {apiGroup: v1, kind: Node}
  selector:
    matchExpressions:
    - {key: '.status.conditions.[] | select( .type == "Ready" ) | .status', operator: NotIn, values: ["True"]}
  next:
    statusTemplate: |
      {{ $now := Now }}
      conditions:
      - {type: Ready, status: "True", reason: Simulated, message: simulated, lastHeartbeatTime: {{ $now | Quote }}, lastTransitionTime: {{ $now | Quote }}}
      allocatable: {cpu: 1k, memory: 1Ti, ephemeral-storage: 1Ti, pods: 1M}
      capacity: {cpu: 1k, memory: 1Ti, ephemeral-storage: 1Ti, pods: 1M}
      nodeInfo:
        architecture: amd64
        bootID: {{ or .status.nodeInfo.bootID .metadata.uid | Quote }}
        containerRuntimeVersion: simulated
        kernelVersion: simulated
        kubeProxyVersion: simulated
        kubeletVersion: v1.36.3
        machineID: ""
        operatingSystem: linux
        osImage: Kairos
        systemUUID: {{ .metadata.uid | Quote }}
---
apiVersion: kwok.x-k8s.io/v1alpha1
kind: Stage
metadata: {name: pod-tells}
spec:
  resourceRef: {apiGroup: v1, kind: Pod}
  selector:
    matchExpressions:
    - {key: .metadata.deletionTimestamp, operator: DoesNotExist}
    - {key: .metadata.namespace, operator: In, values: [kairos-operator-detect]}
    - {key: .spec.nodeName, operator: Exists}
    - {key: .status.phase, operator: NotIn, values: [Succeeded, Failed]}
  next:
    statusTemplate: |
      {{ $now := Now }}
      {{ $boot := "active" }}{{ if eq .spec.nodeName "worker-2" }}{{ $boot = "passive" }}{{ end }}
      {{ $release := "v3.5.0" }}{{ if eq .spec.nodeName "worker-0" }}{{ $release = "v3.6.0" }}{{ end }}
      {{ $message := printf "{\"boot-state\":%q,\"id\":\"kairos\",\"release\":%q}" $boot $release }}
      phase: Succeeded
      startTime: {{ $now | Quote }}
      containerStatuses:
      {{ range .spec.containers }}
      - {name: {{ .name | Quote }}, image: {{ .image | Quote }}, imageID: "", ready: false, restartCount: 0, state: {terminated: {exitCode: 0, reason: Completed, message: {{ $message | Quote }}, startedAt: {{ $now | Quote }}, finishedAt: {{ $now | Quote }}}}}
      {{ end }}
---
apiVersion: kwok.x-k8s.io/v1alpha1
kind: Stage
metadata: {name: pod-builds}
spec:
  resourceRef: {apiGroup: v1, kind: Pod}
  selector:
    matchExpressions:
    - {key: .metadata.deletionTimestamp, operator: DoesNotExist}
    - {key: '.metadata.ownerReferences.[].kind', operator: In, values: [OSArtifact]}
    - {key: .status.phase, operator: NotIn, values: [Succeeded, Failed]}
  delay: {durationMilliseconds: 500}
  next:
    statusTemplate: |
      {{ $now := Now }}
      phase: Succeeded
      startTime: {{ $now | Quote }}
      initContainerStatuses:
      {{ range .spec.initContainers }}
      - {name: {{ .name | Quote }}, image: {{ .image | Quote }}, imageID: "", ready: false, restartCount: 0, state: {terminated: {exitCode: 0, reason: Completed, startedAt: "2026-01-01T00:00:00Z", finishedAt: "2026-01-01T00:00:02Z"}}}
      {{ end }}
      containerStatuses:
      {{ range .spec.containers }}
      - {name: {{ .name | Quote }}, image: {{ .image | Quote }}, imageID: "", ready: false, restartCount: 0, state: {terminated: {exitCode: 0, reason: Completed, message: '{"files":[[12,"q6urq6urq6urq6urq6urq6urq6urq6urq6urq6urq6s"]]}', startedAt: "2026-01-01T00:00:00Z", finishedAt: "2026-01-01T00:00:02Z"}}}
      {{ end }}
---
apiVersion: kwok.x-k8s.io/v1alpha1
kind: Stage
metadata: {name: pod-pulls}
spec:
  resourceRef: {apiGroup: v1, kind: Pod}
  selector:
    matchExpressions:
    - {key: .metadata.deletionTimestamp, operator: DoesNotExist}
    - {key: .status.startTime, operator: DoesNotExist}
    - {key: '.metadata.labels["kairos.io/preflight"]', operator: Exists}
  next:
    statusTemplate: |
      {{ $now := Now }}
      phase: Succeeded
      startTime: {{ $now | Quote }}
---
apiVersion: kwok.x-k8s.io/v1alpha1
kind: Stage
metadata: {name: pod-runs}
spec:
  # kwok_nodeop/stages.yaml says why.
  immediateNextStage: true
  resourceRef: {apiGroup: v1, kind: Pod}
  selector:
    matchExpressions:
    - {key: .metadata.deletionTimestamp, operator: DoesNotExist}
    - {key: .metadata.namespace, operator: NotIn, values: [kairos-operator-detect]}
    - {key: '.metadata.ownerReferences.[].kind', operator: NotIn, values: [OSArtifact]}
    - {key: .status.startTime, operator: DoesNotExist}
    - {key: '.metadata.labels["kairos.io/preflight"]', operator: DoesNotExist}
  next:
    statusTemplate: |
      {{ $now := Now }}
      phase: Running
      startTime: {{ $now | Quote }}
      conditions:
      - {type: Ready, status: "True", lastTransitionTime: {{ $now | Quote }}}
      containerStatuses:
      {{ range .spec.containers }}
      - {name: {{ .name | Quote }}, image: {{ .image | Quote }}, imageID: "", ready: true, restartCount: 0, state: {running: {startedAt: {{ $now | Quote }}}}}
      {{ end }}
---
apiVersion: kwok.x-k8s.io/v1alpha1
kind: Stage
metadata: {name: pod-succeeds}
spec:
  resourceRef: {apiGroup: v1, kind: Pod}
  selector:
    matchExpressions:
    - {key: .metadata.deletionTimestamp, operator: DoesNotExist}
    - {key: .status.phase, operator: In, values: [Running]}
    - {key: '.metadata.ownerReferences.[].kind', operator: In, values: [Job, NodeOp]}
    - {key: '.metadata.labels["kairos.io/reboot"]', operator: DoesNotExist}
    - {key: '.spec.containers.[].image', operator: NotIn, values: [fails]}
  delay: {durationMilliseconds: 1000}
  next:
    statusTemplate: |
      {{ $now := Now }}
      {{ $verifies := false }}{{ range .spec.containers }}{{ range .command }}{{ if eq . "verify" }}{{ $verifies = true }}{{ end }}{{ end }}{{ end }}
      {{ $message := "" }}{{ if $verifies }}{{ $message = "Upgraded v3.6.0" }}{{ end }}
      {{ $code := 0 }}{{ if and $verifies (eq .spec.nodeName "worker-2") }}{{ $code = 1 }}{{ $message = "FellBack v3.5.0; v3.6.0 did not boot" }}{{ end }}
      phase: {{ if $code }}Failed{{ else }}Succeeded{{ end }}
      containerStatuses:
      {{ range .spec.containers }}
      - {name: {{ .name | Quote }}, image: {{ .image | Quote }}, imageID: "", ready: false, restartCount: 0, state: {terminated: {exitCode: {{ $code }}, message: {{ $message | Quote }}, startedAt: {{ $now | Quote }}, finishedAt: {{ $now | Quote }}}}}
      {{ end }}
---
apiVersion: kwok.x-k8s.io/v1alpha1
kind: Stage
metadata: {name: pod-fails}
spec:
  resourceRef: {apiGroup: v1, kind: Pod}
  selector:
    matchExpressions:
    - {key: .metadata.deletionTimestamp, operator: DoesNotExist}
    - {key: .status.phase, operator: In, values: [Running]}
    - {key: '.spec.containers.[].image', operator: In, values: [fails]}
  delay: {durationMilliseconds: 300}
  next:
    statusTemplate: |
      {{ $now := Now }}
      phase: Failed
      containerStatuses:
      {{ range .spec.containers }}
      - {name: {{ .name | Quote }}, image: {{ .image | Quote }}, imageID: "", ready: false, restartCount: 0, state: {terminated: {exitCode: 1, reason: Error, message: "no space left", startedAt: {{ $now | Quote }}, finishedAt: {{ $now | Quote }}}}}
      {{ end }}
---
apiVersion: kwok.x-k8s.io/v1alpha1
kind: Stage
metadata: {name: pod-goes}
spec:
  resourceRef: {apiGroup: v1, kind: Pod}
  selector:
    matchExpressions:
    - {key: .metadata.deletionTimestamp, operator: Exists}
  next:
    finalizers: {empty: true}
    delete: true
