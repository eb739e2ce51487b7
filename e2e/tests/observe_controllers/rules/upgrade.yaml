# Series that make each alert fire, and series that do not. Run `cargo xtask test kwok --only observe_controllers`.
rule_files: [../../../../charts/kairos-operator/alerts/upgrade.yaml]
evaluation_interval: 1m
tests:
- name: an upgrade makes no progress
  interval: 1m
  input_series:
  - {series: 'upgrade_standstill_seconds{instance="a"}', values: '0+60x80'}
  - {series: 'upgrade_standstill_seconds{instance="standby"}', values: '0x80'}
  alert_rule_test:
  - {eval_time: 45m, alertname: KairosUpgradeStalled}
  - eval_time: 52m
    alertname: KairosUpgradeStalled
    exp_alerts:
    - exp_labels: {severity: warning}
      exp_annotations:
        summary: 'An upgrade has made no progress for more than 45 minutes'
        description: >-
          For 52m 0s, no node of a NodeOpUpgrade has finished or moved to another step, although the upgrade is neither
          paused nor waiting. The status of the NodeOp of the same name shows the step of each node.
        runbook_url: docs/runbooks/upgrade.md#kairosupgradestalled
- name: an upgrade makes progress
  interval: 1m
  input_series:
  - {series: 'upgrade_standstill_seconds{instance="a"}', values: '0+60x40 0+60x40'}
  alert_rule_test:
  - {eval_time: 40m, alertname: KairosUpgradeStalled}
  - {eval_time: 80m, alertname: KairosUpgradeStalled}
- name: a node falls back, others are upgraded or skipped
  interval: 1m
  input_series:
  - {series: 'upgrade_nodes_finished_total{result="Failed",reason="FellBack",instance="a"}', values: '0x10 1x60'}
  - {series: 'upgrade_nodes_finished_total{result="Upgraded",reason="Done",instance="a"}', values: '0+1x70'}
  - {series: 'upgrade_nodes_finished_total{result="Skipped",reason="UpToDate",instance="a"}', values: '0+1x70'}
  alert_rule_test:
  - {eval_time: 9m, alertname: KairosUpgradeFailed}
  - eval_time: 12m
    alertname: KairosUpgradeFailed
    exp_alerts:
    - exp_labels: {severity: warning, reason: FellBack, result: Failed}
      exp_annotations:
        summary: 'A node was not upgraded'
        description: >-
          Nodes whose upgrade failed within the last 15 minutes, with the reason FellBack: 1. The status of the
          NodeOpUpgrade says why, for each node.
        runbook_url: docs/runbooks/upgrade.md#kairosupgradefailed
  - {eval_time: 40m, alertname: KairosUpgradeFailed}
- name: a node fails before the first scrape of a new process
  interval: 1m
  input_series:
  - {series: 'upgrade_nodes_finished_total{result="Failed",reason="FellBack",instance="a"}', values: '_x10 1x60'}
  alert_rule_test:
  - eval_time: 12m
    alertname: KairosUpgradeFailed
    exp_alerts:
    - exp_labels: {severity: warning, reason: FellBack, result: Failed}
      exp_annotations:
        summary: 'A node was not upgraded'
        description: >-
          Nodes whose upgrade failed within the last 15 minutes, with the reason FellBack: 1. The status of the
          NodeOpUpgrade says why, for each node.
        runbook_url: docs/runbooks/upgrade.md#kairosupgradefailed
  - {eval_time: 40m, alertname: KairosUpgradeFailed}
- name: the NodeOp of an upgrade is rejected
  interval: 1m
  input_series:
  - {series: 'upgrade_upgrades{phase="Initializing",instance="a"}', values: '0x5 1x30'}
  - {series: 'upgrade_upgrades{phase="Pending",instance="a"}', values: '1x35'}
  alert_rule_test:
  - {eval_time: 20m, alertname: KairosUpgradeNotStarted}
  - eval_time: 22m
    alertname: KairosUpgradeNotStarted
    exp_alerts:
    - exp_labels: {severity: warning, phase: Initializing}
      exp_annotations:
        summary: 'An upgrade has not started'
        description: >-
          NodeOpUpgrades whose NodeOp was not created, or has no status after a quarter of an hour: 1. The status of the
          NodeOpUpgrade says why.
        runbook_url: docs/runbooks/upgrade.md#kairosupgradenotstarted
- name: the upgrade-controller is down
  interval: 1m
  input_series:
  - {series: 'up{job="x"}', values: '1x20'}
  alert_rule_test:
  - {eval_time: 14m, alertname: KairosUpgradeControllerDown}
  - eval_time: 16m
    alertname: KairosUpgradeControllerDown
    exp_alerts:
    - exp_labels: {severity: critical, controller: upgrade-controller}
      exp_annotations:
        summary: 'No upgrade-controller is running'
        description: >-
          Prometheus has not seen the upgrade-controller for a quarter of an hour. Meanwhile no new NodeOpUpgrade starts, and
          the status of running ones does not change. Their NodeOps continue.
        runbook_url: docs/runbooks/controllers.md#down
  - {eval_time: 16m, alertname: KairosUpgradeNoLeader}
- name: two upgrade-controllers run and none leads for a while
  interval: 1m
  input_series:
  - {series: 'build_info{controller="upgrade-controller",instance="a"}', values: '1x30'}
  - {series: 'build_info{controller="upgrade-controller",instance="b"}', values: '1x30'}
  - {series: 'leader_election_leading{controller="upgrade-controller",instance="a"}', values: '1x5 0x20'}
  - {series: 'leader_election_leading{controller="upgrade-controller",instance="b"}', values: '0x15 1x10'}
  alert_rule_test:
  - {eval_time: 5m, alertname: KairosUpgradeNoLeader}
  - {eval_time: 10m, alertname: KairosUpgradeNoLeader}
  - eval_time: 12m
    alertname: KairosUpgradeNoLeader
    exp_alerts:
    - exp_labels: {severity: critical, controller: upgrade-controller}
      exp_annotations:
        summary: 'The upgrade-controller has no leader'
        description: >-
          The upgrade-controller runs, but none of its replicas has held the Lease for five minutes. Meanwhile no new
          NodeOpUpgrade starts, and the status of running ones does not change. Their NodeOps continue.
        runbook_url: docs/runbooks/controllers.md#no-leader
  - {eval_time: 17m, alertname: KairosUpgradeNoLeader}
  - {eval_time: 20m, alertname: KairosUpgradeControllerDown}
- name: the upgrade-controller fails once, and then again and again
  interval: 1m
  input_series:
  - {series: 'upgrade_reconcile_errors_total{category="failed",instance="a"}', values: '0x5 1x40 1+1x60'}
  - {series: 'upgrade_reconcile_errors_total{category="not_leader",instance="a"}', values: '0+1x100'}
  alert_rule_test:
  - {eval_time: 30m, alertname: KairosUpgradeReconcileErrors}
  - eval_time: 90m
    alertname: KairosUpgradeReconcileErrors
    exp_alerts:
    - exp_labels: {severity: warning, category: failed}
      exp_annotations:
        summary: 'The upgrade-controller keeps failing'
        description: >-
          Reconciles of the upgrade-controller have failed repeatedly for 15 minutes, with errors of the category
          failed. The log of the controller names the objects.
        runbook_url: docs/runbooks/controllers.md#reconcile-errors
- name: one Prometheus has a living and a dead cluster, and one with a flapping link
  interval: 1m
  input_series:
  - {series: 'build_info{controller="upgrade-controller",cluster="living",instance="a"}', values: '1x120'}
  - {series: 'build_info{controller="upgrade-controller",cluster="dead",instance="a"}', values: '1x30'}
  - {series: 'build_info{controller="upgrade-controller",cluster="flapping",instance="a"}', values: '1x9 _x10 1x9 _x10 1x9 _x10 1x9 _x10 1x9 _x10 1x9 _x10'}
  - {series: 'upgrade_upgrades{phase="Running",cluster="living",instance="a"}', values: '1x120'}
  - {series: 'upgrade_upgrades{phase="Running",cluster="dead",instance="a"}', values: '1x30'}
  - {series: 'upgrade_upgrades{phase="Running",cluster="done",instance="a"}', values: '1x20 0x10'}
  - {series: 'upgrade_upgrades{phase="Running",cluster="flapping",instance="a"}', values: '1x9 _x10 1x9 _x10 1x9 _x10 1x9 _x10 1x9 _x10 1x9 _x10'}
  alert_rule_test:
  - {eval_time: 45m, alertname: KairosUpgradeControllerDown}
  - eval_time: 60m
    alertname: KairosUpgradeControllerDown
    exp_alerts:
    - exp_labels: {severity: critical, controller: upgrade-controller, cluster: dead}
      exp_annotations:
        summary: 'No upgrade-controller is running'
        description: >-
          Prometheus has not seen the upgrade-controller for a quarter of an hour. Meanwhile no new NodeOpUpgrade starts, and
          the status of running ones does not change. Their NodeOps continue.
        runbook_url: docs/runbooks/controllers.md#down
  - {eval_time: 60m, alertname: KairosClusterSilent}
  - eval_time: 70m
    alertname: KairosClusterSilent
    exp_alerts:
    - exp_labels: {severity: critical, phase: Running, cluster: dead}
      exp_annotations:
        summary: 'A cluster has fallen silent during an upgrade'
        description: >-
          For half an hour, Prometheus has received no metrics of an upgrade-controller that was upgrading nodes.
          Perhaps the upgrade has cut off the site.
        runbook_url: docs/runbooks/upgrade.md#kairosclustersilent
- name: a cluster goes down during its upgrade on Saturday night, and an administrator checks on Monday
  interval: 1m
  input_series:
  - {series: 'build_info{controller="upgrade-controller",cluster="living",instance="a"}', values: '1x1980'}
  - {series: 'build_info{controller="upgrade-controller",cluster="dead",instance="a"}', values: '1x30'}
  - {series: 'upgrade_upgrades{phase="Running",cluster="dead",instance="a"}', values: '1x30'}
  alert_rule_test:
  - eval_time: 33h
    alertname: KairosUpgradeControllerDown
    exp_alerts:
    - exp_labels: {severity: critical, controller: upgrade-controller, cluster: dead}
      exp_annotations:
        summary: 'No upgrade-controller is running'
        description: >-
          Prometheus has not seen the upgrade-controller for a quarter of an hour. Meanwhile no new NodeOpUpgrade starts, and
          the status of running ones does not change. Their NodeOps continue.
        runbook_url: docs/runbooks/controllers.md#down
  - eval_time: 33h
    alertname: KairosClusterSilent
    exp_alerts:
    - exp_labels: {severity: critical, phase: Running, cluster: dead}
      exp_annotations:
        summary: 'A cluster has fallen silent during an upgrade'
        description: >-
          For half an hour, Prometheus has received no metrics of an upgrade-controller that was upgrading nodes.
          Perhaps the upgrade has cut off the site.
        runbook_url: docs/runbooks/upgrade.md#kairosclustersilent
- name: the leader does not start, then loses a watch, then is stuck in a reconcile, beside an idle standby
  interval: 1m
  input_series:
  - {series: 'leader_election_leading{controller="upgrade-controller",instance="a"}', values: '1x100'}
  - {series: 'reconcile_loop_running{controller="upgrade-controller",instance="a"}', values: '0x14 1x85'}
  - {series: 'watches_out_of_sync{controller="upgrade-controller",instance="a"}', values: '0x29 1x14 0x55'}
  - {series: 'reconcile_longest_running_seconds{controller="upgrade-controller",instance="a"}', values: '0x59 60+60x20 0x19'}
  - {series: 'leader_election_leading{controller="upgrade-controller",instance="b"}', values: '0x100'}
  - {series: 'reconcile_loop_running{controller="upgrade-controller",instance="b"}', values: '0x100'}
  alert_rule_test:
  - {eval_time: 8m, alertname: KairosUpgradeControllerStalled}
  - eval_time: 12m
    alertname: KairosUpgradeControllerStalled
    exp_alerts: &stalled
    - exp_labels: {severity: warning, controller: upgrade-controller}
      exp_annotations:
        summary: 'The upgrade-controller runs but does not work'
        description: >-
          The upgrade-controller holds its Lease, but its caches have been out of sync or its reconciles have been
          stuck for ten minutes. Meanwhile upgrades may not start or report their progress.
        runbook_url: docs/runbooks/controllers.md#stalled
  - {eval_time: 25m, alertname: KairosUpgradeControllerStalled}
  - eval_time: 42m
    alertname: KairosUpgradeControllerStalled
    exp_alerts: *stalled
  - {eval_time: 55m, alertname: KairosUpgradeControllerStalled}
  - {eval_time: 72m, alertname: KairosUpgradeControllerStalled}
  - eval_time: 78m
    alertname: KairosUpgradeControllerStalled
    exp_alerts: *stalled
  - {eval_time: 95m, alertname: KairosUpgradeControllerStalled}
- name: one controller is killed again and again, one freezes, and an upgrade reboots the node of one five times
  interval: 1m
  input_series:
  - series: 'process_cpu_seconds_total{controller="upgrade-controller",cluster="killed",instance="a"}'
    values: '1 2 _x4 1 2 _x4 1 2 _x4 1 2 _x4 1 2 _x4 1 2 _x4 1 2 _x4 1 2 _x4 1 2 _x4 1 2 _x4 1+1x150'
  - series: 'leader_election_transitions_total{controller="upgrade-controller",cluster="killed",instance="a"}'
    values: '1 1 _x4 1 1 _x4 1 1 _x4 1 1 _x4 1 1 _x4 1 1 _x4 1 1 _x4 1 1 _x4 1 1 _x4 1 1 _x4 1x150'
  - series: 'process_cpu_seconds_total{controller="upgrade-controller",cluster="frozen",instance="a"}'
    values: '1+1x210'
  - series: 'leader_election_transitions_total{controller="upgrade-controller",cluster="frozen",instance="a"}'
    values: '1x2 _x3 3x2 _x3 5x2 _x3 7x2 _x3 9x2 _x3 11x2 _x3 13x2 _x3 15x2 _x3 17x2 _x3 19x2 _x3 21x150'
  - series: 'process_cpu_seconds_total{controller="upgrade-controller",cluster="upgraded",instance="a"}'
    values: '1+1x7 _x4 1+1x7 _x4 1+1x7 _x4 1+1x7 _x4 1+1x7 _x4 1+1x150'
  - series: 'leader_election_transitions_total{controller="upgrade-controller",cluster="upgraded",instance="a"}'
    values: '0 1x5 2 _x4 0 1x5 2 _x4 0 1x5 2 _x4 0 1x5 2 _x4 0 1x5 2 _x4 0 1x150'
  alert_rule_test:
  - {eval_time: 40m, alertname: KairosUpgradeControllerFlapping}
  - eval_time: 70m
    alertname: KairosUpgradeControllerFlapping
    exp_alerts:
    - exp_labels: {severity: warning, controller: upgrade-controller, cluster: killed}
      exp_annotations: &flapping
        summary: 'The upgrade-controller keeps restarting or losing its Lease'
        description: >-
          A Pod of the upgrade-controller has restarted or lost its Lease about eight times or more in two hours.
          It may be running out of memory or freezing.
        runbook_url: docs/runbooks/controllers.md#flapping
    - exp_labels: {severity: warning, controller: upgrade-controller, cluster: frozen}
      exp_annotations: *flapping
  - {eval_time: 150m, alertname: KairosUpgradeControllerFlapping}
