# Series that make each alert fire, and series that do not. Run `cargo xtask test kwok --only observe_controllers`.
rule_files: [../../../../charts/kairos-operator/alerts/nodeop.yaml]
evaluation_interval: 1m
tests:
- name: a node drains for too long
  interval: 1m
  input_series:
  - {series: 'nodeop_nodes_oldest_seconds{step="draining",instance="a"}', values: '0x5 0+60x50'}
  - {series: 'nodeop_nodes_oldest_seconds{step="draining",instance="standby"}', values: '0x60'}
  - {series: 'nodeop_nodes_oldest_seconds{step="running",instance="a"}', values: '0+60x60'}
  alert_rule_test:
  - {eval_time: 35m, alertname: KairosNodeStuckDraining}
  - eval_time: 45m
    alertname: KairosNodeStuckDraining
    exp_alerts:
    - exp_labels: {severity: warning, step: draining}
      exp_annotations:
        summary: 'A node has been draining for more than half an hour'
        description: >-
          A node has been draining for 39m 0s. Usually a PodDisruptionBudget blocks an eviction; the status of the
          NodeOp names the Pod and the PDB. When drainOptions.timeoutSeconds has passed, the node fails and is
          uncordoned.
        runbook_url: docs/runbooks/nodeop.md#kairosnodestuckdraining
  - {eval_time: 45m, alertname: KairosRebootOverdue}
- name: a drain that finishes in time
  interval: 1m
  input_series:
  - {series: 'nodeop_nodes_oldest_seconds{step="draining",instance="a"}', values: '0+60x29 0x40'}
  alert_rule_test:
  - {eval_time: 35m, alertname: KairosNodeStuckDraining}
  - {eval_time: 60m, alertname: KairosNodeStuckDraining}
- name: a node does not come back
  interval: 1m
  input_series:
  - {series: 'nodeop_nodes_oldest_seconds{step="rebooting",instance="a"}', values: '0+60x40'}
  alert_rule_test:
  - {eval_time: 15m, alertname: KairosRebootOverdue}
  - eval_time: 22m
    alertname: KairosRebootOverdue
    exp_alerts:
    - exp_labels: {severity: warning, step: rebooting}
      exp_annotations:
        summary: 'A node has not come back from its reboot'
        description: >-
          A node was permitted to reboot 22m 0s ago and is not Ready in a new boot.
        runbook_url: docs/runbooks/nodeop.md#kairosrebootoverdue
- name: nodes come back one after the other
  interval: 1m
  input_series:
  - {series: 'nodeop_nodes_oldest_seconds{step="rebooting",instance="a"}', values: '0+60x10 0+60x10 0+60x10'}
  alert_rule_test:
  - {eval_time: 25m, alertname: KairosRebootOverdue}
- name: an operation fails on a node, and that is over after a while
  interval: 1m
  input_series:
  - {series: 'nodeop_nodes_failed_total{step="running",instance="a"}', values: '0x10 1x60'}
  - {series: 'nodeop_nodes_failed_total{step="draining",instance="a"}', values: '0x70'}
  alert_rule_test:
  - {eval_time: 9m, alertname: KairosOperationFailed}
  - eval_time: 12m
    alertname: KairosOperationFailed
    exp_alerts:
    - exp_labels: {severity: warning, step: running}
      exp_annotations:
        summary: 'An operation failed on a node'
        description: >-
          Nodes that failed in the step running within the last 15 minutes: 1. The status of the NodeOp says why, for
          each node.
        runbook_url: docs/runbooks/nodeop.md#kairosoperationfailed
  - {eval_time: 40m, alertname: KairosOperationFailed}
- name: a node fails before the first scrape of a new process
  interval: 1m
  input_series:
  - {series: 'nodeop_nodes_failed_total{step="rebooting",instance="a"}', values: '_x10 1x60 stale 1x60'}
  alert_rule_test:
  - eval_time: 12m
    alertname: KairosOperationFailed
    exp_alerts:
    - exp_labels: {severity: warning, step: rebooting}
      exp_annotations:
        summary: 'An operation failed on a node'
        description: >-
          Nodes that failed in the step rebooting within the last 15 minutes: 1. The status of the NodeOp says why, for
          each node.
        runbook_url: docs/runbooks/nodeop.md#kairosoperationfailed
  - {eval_time: 40m, alertname: KairosOperationFailed}
  # A scrape failed 15 minutes earlier.
  - {eval_time: 86m, alertname: KairosOperationFailed}
- name: a health check does not pass during a window of one hour
  interval: 1m
  input_series:
  - {series: 'nodeop_held_seconds{reason="HealthCheck",instance="a"}', values: '0+60x59 0x20'}
  - {series: 'nodeop_held_seconds{reason="HealthCheck",instance="standby"}', values: '0x80'}
  - {series: 'nodeop_held_seconds{reason="WindowClosed",instance="a"}', values: '500000+60x80'}
  alert_rule_test:
  - {eval_time: 30m, alertname: KairosRolloutHeld}
  - {eval_time: 70m, alertname: KairosRolloutHeld}
  - eval_time: 50m
    alertname: KairosRolloutHeld
    exp_alerts:
    - exp_labels: {severity: warning, reason: HealthCheck}
      exp_annotations:
        summary: 'An operation waits for an administrator'
        description: >-
          An operation has started no further node for 50m 0s, with the reason HealthCheck. The message of the NodeOp
          says what to do.
        runbook_url: docs/runbooks/nodeop.md#kairosrolloutheld
- name: the pre-rollout Job does not finish
  interval: 1m
  input_series:
  - {series: 'nodeop_held_seconds{reason="BeforeFirstNode",instance="a"}', values: '0+60x80'}
  alert_rule_test:
  - {eval_time: 60m, alertname: KairosRolloutHeld}
  - eval_time: 70m
    alertname: KairosRolloutHeld
    exp_alerts:
    - exp_labels: {severity: warning, reason: BeforeFirstNode}
      exp_annotations:
        summary: 'An operation waits for an administrator'
        description: >-
          An operation has started no further node for 1h 10m 0s, with the reason BeforeFirstNode. The message of the
          NodeOp says what to do.
        runbook_url: docs/runbooks/nodeop.md#kairosrolloutheld
- name: the nodeop-controller is down
  interval: 1m
  input_series:
  - {series: 'up{job="x"}', values: '1x20'}
  alert_rule_test:
  - {eval_time: 14m, alertname: KairosNodeOpControllerDown}
  - eval_time: 16m
    alertname: KairosNodeOpControllerDown
    exp_alerts:
    - exp_labels: {severity: critical, controller: nodeop-controller}
      exp_annotations:
        summary: 'No nodeop-controller is running'
        description: >-
          Prometheus has not seen the nodeop-controller for a quarter of an hour. Meanwhile no NodeOp continues, and drained
          nodes stay cordoned.
        runbook_url: docs/runbooks/controllers.md#down
  - {eval_time: 16m, alertname: KairosNodeOpNoLeader}
- name: two nodeop-controllers run and none leads for a while
  interval: 1m
  input_series:
  - {series: 'build_info{controller="nodeop-controller",instance="a"}', values: '1x30'}
  - {series: 'build_info{controller="nodeop-controller",instance="b"}', values: '1x30'}
  - {series: 'leader_election_leading{controller="nodeop-controller",instance="a"}', values: '1x5 0x20'}
  - {series: 'leader_election_leading{controller="nodeop-controller",instance="b"}', values: '0x15 1x10'}
  alert_rule_test:
  - {eval_time: 5m, alertname: KairosNodeOpNoLeader}
  - {eval_time: 10m, alertname: KairosNodeOpNoLeader}
  - eval_time: 12m
    alertname: KairosNodeOpNoLeader
    exp_alerts:
    - exp_labels: {severity: critical, controller: nodeop-controller}
      exp_annotations:
        summary: 'The nodeop-controller has no leader'
        description: >-
          The nodeop-controller runs, but none of its replicas has held the Lease for five minutes. Meanwhile no NodeOp
          continues, and drained nodes stay cordoned.
        runbook_url: docs/runbooks/controllers.md#no-leader
  - {eval_time: 17m, alertname: KairosNodeOpNoLeader}
  - {eval_time: 20m, alertname: KairosNodeOpControllerDown}
- name: the nodeop-controller fails once, and then again and again
  interval: 1m
  input_series:
  - {series: 'nodeop_reconcile_errors_total{category="failed",instance="a"}', values: '0x5 1x40 1+1x60'}
  - {series: 'nodeop_reconcile_errors_total{category="not_leader",instance="a"}', values: '0+1x100'}
  alert_rule_test:
  - {eval_time: 30m, alertname: KairosNodeOpReconcileErrors}
  - eval_time: 90m
    alertname: KairosNodeOpReconcileErrors
    exp_alerts:
    - exp_labels: {severity: warning, category: failed}
      exp_annotations:
        summary: 'The nodeop-controller keeps failing'
        description: >-
          Reconciles of the nodeop-controller have failed repeatedly for 15 minutes, with errors of the category
          failed. The log of the controller names the objects.
        runbook_url: docs/runbooks/controllers.md#reconcile-errors
- name: one Prometheus has a living and a dead cluster, and one with a flapping link
  interval: 1m
  input_series:
  - {series: 'build_info{controller="nodeop-controller",cluster="living",instance="a"}', values: '1x120'}
  - {series: 'build_info{controller="nodeop-controller",cluster="dead",instance="a"}', values: '1x30'}
  - {series: 'build_info{controller="nodeop-controller",cluster="flapping",instance="a"}', values: '1x9 _x10 1x9 _x10 1x9 _x10 1x9 _x10 1x9 _x10 1x9 _x10'}
  - {series: 'nodeop_nodes_oldest_seconds{step="draining",cluster="living",instance="a"}', values: '0+60x120'}
  - {series: 'nodeop_nodes_oldest_seconds{step="draining",cluster="flapping",instance="a"}', values: '0x120'}
  - {series: 'nodeop_nodes_failed_total{step="running",cluster="flapping",instance="a"}', values: '1x9 _x10 1x9 _x10 1x9 _x10 1x9 _x10 1x9 _x10 1x9 _x10'}
  alert_rule_test:
  - {eval_time: 45m, alertname: KairosNodeOpControllerDown}
  - eval_time: 60m
    alertname: KairosNodeOpControllerDown
    exp_alerts:
    - exp_labels: {severity: critical, controller: nodeop-controller, cluster: dead}
      exp_annotations:
        summary: 'No nodeop-controller is running'
        description: >-
          Prometheus has not seen the nodeop-controller for a quarter of an hour. Meanwhile no NodeOp continues, and drained
          nodes stay cordoned.
        runbook_url: docs/runbooks/controllers.md#down
  - {eval_time: 45m, alertname: KairosOperationFailed}
  - eval_time: 60m
    alertname: KairosNodeStuckDraining
    exp_alerts:
    - exp_labels: {severity: warning, step: draining, cluster: living}
      exp_annotations:
        summary: 'A node has been draining for more than half an hour'
        description: >-
          A node has been draining for 1h 0m 0s. Usually a PodDisruptionBudget blocks an eviction; the status of the
          NodeOp names the Pod and the PDB. When drainOptions.timeoutSeconds has passed, the node fails and is
          uncordoned.
        runbook_url: docs/runbooks/nodeop.md#kairosnodestuckdraining
- name: a site was cut off for hours, and a node failed meanwhile in one of its two steps
  interval: 1m
  input_series:
  - {series: 'nodeop_nodes_failed_total{step="running",cluster="site",instance="a"}', values: '3x60 _x180 3x60'}
  - {series: 'nodeop_nodes_failed_total{step="rebooting",cluster="site",instance="a"}', values: '3x60 _x180 4x60'}
  alert_rule_test:
  - eval_time: 245m
    alertname: KairosOperationFailed
    exp_alerts:
    - exp_labels: {severity: warning, step: rebooting, cluster: site}
      exp_annotations:
        summary: 'An operation failed on a node'
        description: >-
          Nodes that failed in the step rebooting within the last 15 minutes: 1. The status of the NodeOp says why, for
          each node.
        runbook_url: docs/runbooks/nodeop.md#kairosoperationfailed
  - {eval_time: 275m, alertname: KairosOperationFailed}
- name: the leader does not start, then loses a watch, then is stuck in a reconcile, beside an idle standby
  interval: 1m
  input_series:
  - {series: 'leader_election_leading{controller="nodeop-controller",instance="a"}', values: '1x100'}
  - {series: 'reconcile_loop_running{controller="nodeop-controller",instance="a"}', values: '0x14 1x85'}
  - {series: 'watches_out_of_sync{controller="nodeop-controller",instance="a"}', values: '0x29 1x14 0x55'}
  - {series: 'reconcile_longest_running_seconds{controller="nodeop-controller",instance="a"}', values: '0x59 60+60x20 0x19'}
  - {series: 'leader_election_leading{controller="nodeop-controller",instance="b"}', values: '0x100'}
  - {series: 'reconcile_loop_running{controller="nodeop-controller",instance="b"}', values: '0x100'}
  alert_rule_test:
  - {eval_time: 8m, alertname: KairosNodeOpControllerStalled}
  - eval_time: 12m
    alertname: KairosNodeOpControllerStalled
    exp_alerts: &stalled
    - exp_labels: {severity: critical, controller: nodeop-controller}
      exp_annotations:
        summary: 'The nodeop-controller runs but does not work'
        description: >-
          The nodeop-controller holds its Lease, but its caches have been out of sync or its reconciles have been
          stuck for ten minutes. Meanwhile NodeOps may not continue, and drained nodes may stay cordoned.
        runbook_url: docs/runbooks/controllers.md#stalled
  - {eval_time: 25m, alertname: KairosNodeOpControllerStalled}
  - eval_time: 42m
    alertname: KairosNodeOpControllerStalled
    exp_alerts: *stalled
  - {eval_time: 55m, alertname: KairosNodeOpControllerStalled}
  - {eval_time: 72m, alertname: KairosNodeOpControllerStalled}
  - eval_time: 78m
    alertname: KairosNodeOpControllerStalled
    exp_alerts: *stalled
  - {eval_time: 95m, alertname: KairosNodeOpControllerStalled}
- name: one controller is killed again and again, one freezes, and an upgrade reboots the node of one five times
  interval: 1m
  input_series:
  - series: 'process_cpu_seconds_total{controller="nodeop-controller",cluster="killed",instance="a"}'
    values: '1 2 _x4 1 2 _x4 1 2 _x4 1 2 _x4 1 2 _x4 1 2 _x4 1 2 _x4 1 2 _x4 1 2 _x4 1 2 _x4 1+1x150'
  - series: 'leader_election_transitions_total{controller="nodeop-controller",cluster="killed",instance="a"}'
    values: '1 1 _x4 1 1 _x4 1 1 _x4 1 1 _x4 1 1 _x4 1 1 _x4 1 1 _x4 1 1 _x4 1 1 _x4 1 1 _x4 1x150'
  - series: 'process_cpu_seconds_total{controller="nodeop-controller",cluster="frozen",instance="a"}'
    values: '1+1x210'
  - series: 'leader_election_transitions_total{controller="nodeop-controller",cluster="frozen",instance="a"}'
    values: '1x2 _x3 3x2 _x3 5x2 _x3 7x2 _x3 9x2 _x3 11x2 _x3 13x2 _x3 15x2 _x3 17x2 _x3 19x2 _x3 21x150'
  - series: 'process_cpu_seconds_total{controller="nodeop-controller",cluster="upgraded",instance="a"}'
    values: '1+1x7 _x4 1+1x7 _x4 1+1x7 _x4 1+1x7 _x4 1+1x7 _x4 1+1x150'
  - series: 'leader_election_transitions_total{controller="nodeop-controller",cluster="upgraded",instance="a"}'
    values: '0 1x5 2 _x4 0 1x5 2 _x4 0 1x5 2 _x4 0 1x5 2 _x4 0 1x5 2 _x4 0 1x150'
  alert_rule_test:
  - {eval_time: 40m, alertname: KairosNodeOpControllerFlapping}
  - eval_time: 70m
    alertname: KairosNodeOpControllerFlapping
    exp_alerts:
    - exp_labels: {severity: warning, controller: nodeop-controller, cluster: killed}
      exp_annotations: &flapping
        summary: 'The nodeop-controller keeps restarting or losing its Lease'
        description: >-
          A Pod of the nodeop-controller has restarted or lost its Lease about eight times or more in two hours.
          It may be running out of memory or freezing.
        runbook_url: docs/runbooks/controllers.md#flapping
    - exp_labels: {severity: warning, controller: nodeop-controller, cluster: frozen}
      exp_annotations: *flapping
  - {eval_time: 150m, alertname: KairosNodeOpControllerFlapping}
