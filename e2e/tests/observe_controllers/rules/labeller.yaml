# Series that make each alert fire, and series that do not. Run `cargo xtask test kwok --only observe_controllers`.
rule_files: [../../../../charts/kairos-operator/alerts/labeller.yaml]
evaluation_interval: 1m
tests:
- name: detections fail again and again
  interval: 1m
  input_series:
  - {series: 'labeller_detections_total{result="Failed",instance="a"}', values: '0x5 0+1x100'}
  - {series: 'labeller_detections_total{result="Kairos",instance="a"}', values: '0+5x100'}
  alert_rule_test:
  - {eval_time: 6m, alertname: KairosLabellerFailing}
  - eval_time: 60m
    alertname: KairosLabellerFailing
    exp_alerts:
    - exp_labels: {severity: warning, result: Failed}
      exp_annotations:
        summary: 'The node-labeller fails to detect the systems of nodes'
        description: >-
          Detections that failed in the last hour: 54. The labels of these nodes stay as they are.
          Events on the Nodes name the cause.
        runbook_url: docs/runbooks/labeller.md#kairoslabellerfailing
- name: one detection fails
  interval: 1m
  input_series:
  - {series: 'labeller_detections_total{result="Failed",instance="a"}', values: '0x5 1x100'}
  alert_rule_test:
  - {eval_time: 30m, alertname: KairosLabellerFailing}
- name: the node-labeller is down
  interval: 1m
  input_series:
  - {series: 'up{job="x"}', values: '1x20'}
  alert_rule_test:
  - {eval_time: 14m, alertname: KairosLabellerControllerDown}
  - eval_time: 16m
    alertname: KairosLabellerControllerDown
    exp_alerts:
    - exp_labels: {severity: critical, controller: node-labeller}
      exp_annotations:
        summary: 'No node-labeller is running'
        description: >-
          Prometheus has not seen the node-labeller for a quarter of an hour. Meanwhile new nodes get no kairos.io labels, and
          upgraded nodes keep their old labels.
        runbook_url: docs/runbooks/controllers.md#down
  - {eval_time: 16m, alertname: KairosLabellerNoLeader}
- name: two node-labellers run and none leads for a while
  interval: 1m
  input_series:
  - {series: 'build_info{controller="node-labeller",instance="a"}', values: '1x30'}
  - {series: 'build_info{controller="node-labeller",instance="b"}', values: '1x30'}
  - {series: 'leader_election_leading{controller="node-labeller",instance="a"}', values: '1x5 0x20'}
  - {series: 'leader_election_leading{controller="node-labeller",instance="b"}', values: '0x15 1x10'}
  alert_rule_test:
  - {eval_time: 5m, alertname: KairosLabellerNoLeader}
  - {eval_time: 10m, alertname: KairosLabellerNoLeader}
  - eval_time: 12m
    alertname: KairosLabellerNoLeader
    exp_alerts:
    - exp_labels: {severity: critical, controller: node-labeller}
      exp_annotations:
        summary: 'The node-labeller has no leader'
        description: >-
          The node-labeller runs, but none of its replicas has held the Lease for five minutes. Meanwhile new nodes get
          no kairos.io labels, and upgraded nodes keep their old labels.
        runbook_url: docs/runbooks/controllers.md#no-leader
  - {eval_time: 17m, alertname: KairosLabellerNoLeader}
  - {eval_time: 20m, alertname: KairosLabellerControllerDown}
- name: the node-labeller fails once, and then again and again
  interval: 1m
  input_series:
  - {series: 'labeller_errors_total{category="failed",instance="a"}', values: '0x5 1x40 1+1x60'}
  - {series: 'labeller_errors_total{category="not_leader",instance="a"}', values: '0+1x100'}
  alert_rule_test:
  - {eval_time: 30m, alertname: KairosLabellerReconcileErrors}
  - eval_time: 90m
    alertname: KairosLabellerReconcileErrors
    exp_alerts:
    - exp_labels: {severity: warning, category: failed}
      exp_annotations:
        summary: 'The node-labeller keeps failing'
        description: >-
          Reconciles of the node-labeller have failed repeatedly for 15 minutes, with errors of the category failed.
          The log of the controller names the objects.
        runbook_url: docs/runbooks/controllers.md#reconcile-errors
- name: one Prometheus has a living and a dead cluster, and one with a flapping link
  interval: 1m
  input_series:
  - {series: 'build_info{controller="node-labeller",cluster="living",instance="a"}', values: '1x120'}
  - {series: 'build_info{controller="node-labeller",cluster="dead",instance="a"}', values: '1x30'}
  - {series: 'build_info{controller="node-labeller",cluster="flapping",instance="a"}', values: '1x9 _x10 1x9 _x10 1x9 _x10 1x9 _x10 1x9 _x10 1x9 _x10'}
  alert_rule_test:
  - {eval_time: 45m, alertname: KairosLabellerControllerDown}
  - eval_time: 60m
    alertname: KairosLabellerControllerDown
    exp_alerts:
    - exp_labels: {severity: critical, controller: node-labeller, cluster: dead}
      exp_annotations:
        summary: 'No node-labeller is running'
        description: >-
          Prometheus has not seen the node-labeller for a quarter of an hour. Meanwhile new nodes get no kairos.io labels, and
          upgraded nodes keep their old labels.
        runbook_url: docs/runbooks/controllers.md#down
- name: the leader loses a watch, then does not reconcile, then is stuck in a reconcile
  interval: 1m
  input_series:
  - {series: 'leader_election_leading{controller="node-labeller",instance="a"}', values: '1x100'}
  - {series: 'watches_out_of_sync{controller="node-labeller",instance="a"}', values: '1x14 0x85'}
  - {series: 'reconcile_loop_running{controller="node-labeller",instance="a"}', values: '1x29 0x14 1x55'}
  - {series: 'reconcile_longest_running_seconds{controller="node-labeller",instance="a"}', values: '0x59 60+60x20 0x19'}
  - {series: 'leader_election_leading{controller="node-labeller",instance="b"}', values: '0x100'}
  alert_rule_test:
  - {eval_time: 8m, alertname: KairosLabellerControllerStalled}
  - eval_time: 12m
    alertname: KairosLabellerControllerStalled
    exp_alerts: &stalled
    - exp_labels: {severity: warning, controller: node-labeller}
      exp_annotations:
        summary: 'The node-labeller runs but does not work'
        description: >-
          The node-labeller holds its Lease, but its caches have been out of sync or its reconciles have been stuck
          for ten minutes. Meanwhile nodes may get no kairos.io labels or keep old ones.
        runbook_url: docs/runbooks/controllers.md#stalled
  - {eval_time: 25m, alertname: KairosLabellerControllerStalled}
  - {eval_time: 42m, alertname: KairosLabellerControllerStalled, exp_alerts: *stalled}
  - {eval_time: 55m, alertname: KairosLabellerControllerStalled}
  - {eval_time: 78m, alertname: KairosLabellerControllerStalled, exp_alerts: *stalled}
- name: one controller is killed again and again, one freezes, and an upgrade reboots the node of one five times
  interval: 1m
  input_series:
  - series: 'process_cpu_seconds_total{controller="node-labeller",cluster="killed",instance="a"}'
    values: '1 2 _x4 1 2 _x4 1 2 _x4 1 2 _x4 1 2 _x4 1 2 _x4 1 2 _x4 1 2 _x4 1 2 _x4 1 2 _x4 1+1x150'
  - series: 'leader_election_transitions_total{controller="node-labeller",cluster="killed",instance="a"}'
    values: '1 1 _x4 1 1 _x4 1 1 _x4 1 1 _x4 1 1 _x4 1 1 _x4 1 1 _x4 1 1 _x4 1 1 _x4 1 1 _x4 1x150'
  - series: 'process_cpu_seconds_total{controller="node-labeller",cluster="frozen",instance="a"}'
    values: '1+1x210'
  - series: 'leader_election_transitions_total{controller="node-labeller",cluster="frozen",instance="a"}'
    values: '1x2 _x3 3x2 _x3 5x2 _x3 7x2 _x3 9x2 _x3 11x2 _x3 13x2 _x3 15x2 _x3 17x2 _x3 19x2 _x3 21x150'
  - series: 'process_cpu_seconds_total{controller="node-labeller",cluster="upgraded",instance="a"}'
    values: '1+1x7 _x4 1+1x7 _x4 1+1x7 _x4 1+1x7 _x4 1+1x7 _x4 1+1x150'
  - series: 'leader_election_transitions_total{controller="node-labeller",cluster="upgraded",instance="a"}'
    values: '0 1x5 2 _x4 0 1x5 2 _x4 0 1x5 2 _x4 0 1x5 2 _x4 0 1x5 2 _x4 0 1x150'
  alert_rule_test:
  - {eval_time: 40m, alertname: KairosLabellerControllerFlapping}
  - eval_time: 70m
    alertname: KairosLabellerControllerFlapping
    exp_alerts:
    - exp_labels: {severity: warning, controller: node-labeller, cluster: killed}
      exp_annotations: &flapping
        summary: 'The node-labeller keeps restarting or losing its Lease'
        description: >-
          A Pod of the node-labeller has restarted or lost its Lease about eight times or more in two hours.
          It may be running out of memory or freezing.
        runbook_url: docs/runbooks/controllers.md#flapping
    - exp_labels: {severity: warning, controller: node-labeller, cluster: frozen}
      exp_annotations: *flapping
  - {eval_time: 150m, alertname: KairosLabellerControllerFlapping}
