# Series that make each alert fire, and series that do not. Run `cargo xtask test kwok --only observe_controllers`.
rule_files: [../../../../charts/kairos-operator/alerts/artifact.yaml]
evaluation_interval: 1m
tests:
- name: two builds fail and are fixed
  interval: 1m
  input_series:
  - {series: 'artifact_artifacts{phase="Error",instance="a"}', values: '0x5 2x20 0x10'}
  - {series: 'artifact_artifacts{phase="Error",instance="standby"}', values: '0x35'}
  - {series: 'artifact_artifacts{phase="Ready",instance="a"}', values: '5x35'}
  alert_rule_test:
  - {eval_time: 8m, alertname: KairosArtifactBuildFailing}
  - eval_time: 12m
    alertname: KairosArtifactBuildFailing
    exp_alerts:
    - exp_labels: {severity: warning, phase: Error}
      exp_annotations:
        summary: 'An OSArtifact could not be built or exported'
        description: >-
          OSArtifacts in phase Error: 2. They stay in this phase until an administrator edits or retries them. Their status
          says why, and what to do.
        runbook_url: docs/runbooks/artifact.md#kairosartifactbuildfailing
  - {eval_time: 30m, alertname: KairosArtifactBuildFailing}
- name: the artifact-controller is down
  interval: 1m
  input_series:
  - {series: 'up{job="x"}', values: '1x20'}
  alert_rule_test:
  - {eval_time: 14m, alertname: KairosArtifactControllerDown}
  - eval_time: 16m
    alertname: KairosArtifactControllerDown
    exp_alerts:
    - exp_labels: {severity: critical, controller: artifact-controller}
      exp_annotations:
        summary: 'No artifact-controller is running'
        description: >-
          Prometheus has not seen the artifact-controller for a quarter of an hour. Meanwhile no build starts, and no status
          changes. Builder Pods that already run continue.
        runbook_url: docs/runbooks/controllers.md#down
  - {eval_time: 16m, alertname: KairosArtifactNoLeader}
- name: two artifact-controllers run and none leads for a while
  interval: 1m
  input_series:
  - {series: 'build_info{controller="artifact-controller",instance="a"}', values: '1x30'}
  - {series: 'build_info{controller="artifact-controller",instance="b"}', values: '1x30'}
  - {series: 'leader_election_leading{controller="artifact-controller",instance="a"}', values: '1x5 0x20'}
  - {series: 'leader_election_leading{controller="artifact-controller",instance="b"}', values: '0x15 1x10'}
  alert_rule_test:
  - {eval_time: 5m, alertname: KairosArtifactNoLeader}
  - {eval_time: 10m, alertname: KairosArtifactNoLeader}
  - eval_time: 12m
    alertname: KairosArtifactNoLeader
    exp_alerts:
    - exp_labels: {severity: critical, controller: artifact-controller}
      exp_annotations:
        summary: 'The artifact-controller has no leader'
        description: >-
          The artifact-controller runs, but none of its replicas has held the Lease for five minutes. Meanwhile no
          build starts, and no status changes. Builder Pods that already run continue.
        runbook_url: docs/runbooks/controllers.md#no-leader
  - {eval_time: 17m, alertname: KairosArtifactNoLeader}
  - {eval_time: 20m, alertname: KairosArtifactControllerDown}
- name: the artifact-controller fails once, and then again and again
  interval: 1m
  input_series:
  - {series: 'artifact_reconcile_errors_total{category="failed",instance="a"}', values: '0x5 1x40 1+1x60'}
  - {series: 'artifact_reconcile_errors_total{category="not_leader",instance="a"}', values: '0+1x100'}
  alert_rule_test:
  - {eval_time: 30m, alertname: KairosArtifactReconcileErrors}
  - eval_time: 90m
    alertname: KairosArtifactReconcileErrors
    exp_alerts:
    - exp_labels: {severity: warning, category: failed}
      exp_annotations:
        summary: 'The artifact-controller keeps failing'
        description: >-
          Reconciles of the artifact-controller have failed repeatedly for 15 minutes, with errors of the category
          failed. The log of the controller names the objects.
        runbook_url: docs/runbooks/controllers.md#reconcile-errors
- name: one Prometheus has a living and a dead cluster, and one with a flapping link
  interval: 1m
  input_series:
  - {series: 'build_info{controller="artifact-controller",cluster="living",instance="a"}', values: '1x120'}
  - {series: 'build_info{controller="artifact-controller",cluster="dead",instance="a"}', values: '1x30'}
  - {series: 'build_info{controller="artifact-controller",cluster="flapping",instance="a"}', values: '1x9 _x10 1x9 _x10 1x9 _x10 1x9 _x10 1x9 _x10 1x9 _x10'}
  alert_rule_test:
  - {eval_time: 45m, alertname: KairosArtifactControllerDown}
  - eval_time: 60m
    alertname: KairosArtifactControllerDown
    exp_alerts:
    - exp_labels: {severity: critical, controller: artifact-controller, cluster: dead}
      exp_annotations:
        summary: 'No artifact-controller is running'
        description: >-
          Prometheus has not seen the artifact-controller for a quarter of an hour. Meanwhile no build starts, and no status
          changes. Builder Pods that already run continue.
        runbook_url: docs/runbooks/controllers.md#down
- name: the leader does not start, then loses a watch, then is stuck in a reconcile, beside an idle standby
  interval: 1m
  input_series:
  - {series: 'leader_election_leading{controller="artifact-controller",instance="a"}', values: '1x100'}
  - {series: 'reconcile_loop_running{controller="artifact-controller",instance="a"}', values: '0x14 1x85'}
  - {series: 'watches_out_of_sync{controller="artifact-controller",instance="a"}', values: '0x29 1x14 0x55'}
  - {series: 'reconcile_longest_running_seconds{controller="artifact-controller",instance="a"}', values: '0x59 60+60x20 0x19'}
  - {series: 'leader_election_leading{controller="artifact-controller",instance="b"}', values: '0x100'}
  - {series: 'reconcile_loop_running{controller="artifact-controller",instance="b"}', values: '0x100'}
  alert_rule_test:
  - {eval_time: 8m, alertname: KairosArtifactControllerStalled}
  - eval_time: 12m
    alertname: KairosArtifactControllerStalled
    exp_alerts: &stalled
    - exp_labels: {severity: warning, controller: artifact-controller}
      exp_annotations:
        summary: 'The artifact-controller runs but does not work'
        description: >-
          The artifact-controller holds its Lease, but its caches have been out of sync or its reconciles have been
          stuck for ten minutes. Meanwhile builds may not start or report their progress.
        runbook_url: docs/runbooks/controllers.md#stalled
  - {eval_time: 25m, alertname: KairosArtifactControllerStalled}
  - eval_time: 42m
    alertname: KairosArtifactControllerStalled
    exp_alerts: *stalled
  - {eval_time: 55m, alertname: KairosArtifactControllerStalled}
  - {eval_time: 72m, alertname: KairosArtifactControllerStalled}
  - eval_time: 78m
    alertname: KairosArtifactControllerStalled
    exp_alerts: *stalled
  - {eval_time: 95m, alertname: KairosArtifactControllerStalled}
- name: one controller is killed again and again, one freezes, and an upgrade reboots the node of one five times
  interval: 1m
  input_series:
  - series: 'process_cpu_seconds_total{controller="artifact-controller",cluster="killed",instance="a"}'
    values: '1 2 _x4 1 2 _x4 1 2 _x4 1 2 _x4 1 2 _x4 1 2 _x4 1 2 _x4 1 2 _x4 1 2 _x4 1 2 _x4 1+1x150'
  - series: 'leader_election_transitions_total{controller="artifact-controller",cluster="killed",instance="a"}'
    values: '1 1 _x4 1 1 _x4 1 1 _x4 1 1 _x4 1 1 _x4 1 1 _x4 1 1 _x4 1 1 _x4 1 1 _x4 1 1 _x4 1x150'
  - series: 'process_cpu_seconds_total{controller="artifact-controller",cluster="frozen",instance="a"}'
    values: '1+1x210'
  - series: 'leader_election_transitions_total{controller="artifact-controller",cluster="frozen",instance="a"}'
    values: '1x2 _x3 3x2 _x3 5x2 _x3 7x2 _x3 9x2 _x3 11x2 _x3 13x2 _x3 15x2 _x3 17x2 _x3 19x2 _x3 21x150'
  - series: 'process_cpu_seconds_total{controller="artifact-controller",cluster="upgraded",instance="a"}'
    values: '1+1x7 _x4 1+1x7 _x4 1+1x7 _x4 1+1x7 _x4 1+1x7 _x4 1+1x150'
  - series: 'leader_election_transitions_total{controller="artifact-controller",cluster="upgraded",instance="a"}'
    values: '0 1x5 2 _x4 0 1x5 2 _x4 0 1x5 2 _x4 0 1x5 2 _x4 0 1x5 2 _x4 0 1x150'
  alert_rule_test:
  - {eval_time: 40m, alertname: KairosArtifactControllerFlapping}
  - eval_time: 70m
    alertname: KairosArtifactControllerFlapping
    exp_alerts:
    - exp_labels: {severity: warning, controller: artifact-controller, cluster: killed}
      exp_annotations: &flapping
        summary: 'The artifact-controller keeps restarting or losing its Lease'
        description: >-
          A Pod of the artifact-controller has restarted or lost its Lease about eight times or more in two hours.
          It may be running out of memory or freezing.
        runbook_url: docs/runbooks/controllers.md#flapping
    - exp_labels: {severity: warning, controller: artifact-controller, cluster: frozen}
      exp_annotations: *flapping
  - {eval_time: 150m, alertname: KairosArtifactControllerFlapping}
