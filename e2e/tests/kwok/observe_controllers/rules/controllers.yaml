# Each alert fires, stays and resolves, and related series raise none. `../rules.rs` runs these tests.
rule_files: [../../../../../charts/kairos-operator/alerts/controllers.yaml]
evaluation_interval: 1m
tests:
- name: two sites go offline on Saturday night, one in a reboot, and each raises one alert until Monday
  interval: 1m
  input_series:
  - {series: 'kairos_build_info{cluster="waiting",controller="nodeop-controller"}', values: '1x30 _x1960 1x20'}
  - {series: 'kairos_build_info{cluster="waiting",controller="upgrade-controller"}', values: '1x30 _x1960 1x20'}
  - {series: 'kairos_build_info{cluster="waiting",controller="node-labeller"}', values: '1x30 _x1960 1x20'}
  - {series: 'kairos_build_info{cluster="upgrading",controller="nodeop-controller"}', values: '1x30 _x1960 1x20'}
  - {series: 'kairos_build_info{cluster="upgrading",controller="upgrade-controller"}', values: '1x30 _x1960 1x20'}
  - {series: 'kairos_build_info{cluster="upgrading",controller="node-labeller"}', values: '1x30 _x1960 1x20'}
  - series: 'kairos_upgrade_node_since_timestamp_seconds{cluster="waiting",node="a",phase="Running",step="Waiting"}'
    values: '0x30'
  - series: 'kairos_upgrade_node_since_timestamp_seconds{cluster="upgrading",node="a",phase="Running",step="Rebooting"}'
    values: '_x29 1740x1'
  alert_rule_test:
  - {eval_time: 60m, alertname: KairosClusterSilent}
  - {eval_time: 60m, alertname: KairosClusterSilentDuringUpgrade}
  - eval_time: 70m
    alertname: KairosClusterSilent
    exp_alerts: &cluster-silent
    - exp_labels: {severity: warning, cluster: waiting}
      exp_annotations:
        summary: No controller of a cluster sends metrics
        description: >-
          Prometheus has had no metrics from waiting for half an hour. No node was being upgraded. The site may be
          offline.
        runbook_url: docs/troubleshooting.md#kairosclustersilent
  - eval_time: 70m
    alertname: KairosClusterSilentDuringUpgrade
    exp_alerts: &during-upgrade
    - exp_labels: {severity: critical, cluster: upgrading}
      exp_annotations:
        summary: A cluster has fallen silent while it was upgrading nodes
        description: >-
          Prometheus has had no metrics from upgrading for half an hour. An upgrade or a NodeConfig may have cut
          off the site, so pause it in other clusters.
        runbook_url: docs/troubleshooting.md#kairosclustersilent
  - {eval_time: 70m, alertname: KairosControllerDown}
  - {eval_time: 33h, alertname: KairosClusterSilent, exp_alerts: *cluster-silent}
  - {eval_time: 33h, alertname: KairosClusterSilentDuringUpgrade, exp_alerts: *during-upgrade}
  - {eval_time: 33h, alertname: KairosControllerDown}
  - {eval_time: 2000m, alertname: KairosClusterSilent}
  - {eval_time: 2000m, alertname: KairosClusterSilentDuringUpgrade}
- name: one site has a flapping link, and one goes offline well after its upgrade
  interval: 1m
  input_series:
  - series: 'kairos_build_info{cluster="flapping",controller="nodeop-controller"}'
    values: '1x9 _x10 1x9 _x10 1x9 _x10 1x9 _x10 1x9 _x10 1x9 _x10'
  - series: 'kairos_build_info{cluster="flapping",controller="upgrade-controller"}'
    values: '1x9 _x10 1x9 _x10 1x9 _x10 1x9 _x10 1x9 _x10 1x9 _x10'
  - series: 'kairos_build_info{cluster="flapping",controller="node-labeller"}'
    values: '1x9 _x10 1x9 _x10 1x9 _x10 1x9 _x10 1x9 _x10 1x9 _x10'
  - {series: 'kairos_build_info{cluster="waiting",controller="nodeop-controller"}', values: '1x30'}
  - {series: 'kairos_build_info{cluster="waiting",controller="upgrade-controller"}', values: '1x30'}
  - {series: 'kairos_build_info{cluster="waiting",controller="node-labeller"}', values: '1x30'}
  - series: 'kairos_upgrade_node_since_timestamp_seconds{cluster="waiting",node="a",phase="Running",step="Rebooting"}'
    values: '0x10 stale'
  alert_rule_test:
  - {eval_time: 70m, alertname: KairosClusterSilent, exp_alerts: *cluster-silent}
  - {eval_time: 70m, alertname: KairosClusterSilentDuringUpgrade}
  - {eval_time: 70m, alertname: KairosControllerDown}
- name: no controller has ever reported
  interval: 1m
  input_series:
  - {series: 'up{job="x"}', values: '1x40'}
  alert_rule_test:
  - {eval_time: 29m, alertname: KairosClusterSilent}
  - eval_time: 31m
    alertname: KairosClusterSilent
    exp_alerts:
    - exp_labels: {severity: warning}
      exp_annotations:
        summary: No controller of a cluster sends metrics
        description: >-
          Prometheus has had no metrics from the cluster for half an hour. No node was being upgraded. The site may be
          offline.
        runbook_url: docs/troubleshooting.md#kairosclustersilent
  - {eval_time: 31m, alertname: KairosControllerDown}
- name: one controller of a site is down for a day, and no site runs the artifact-controller
  interval: 1m
  input_series:
  - {series: 'kairos_build_info{cluster="site",controller="nodeop-controller"}', values: '1x1500'}
  - {series: 'kairos_build_info{cluster="site",controller="upgrade-controller"}', values: '1x30 _x1440 1x30'}
  - {series: 'kairos_build_info{cluster="other",controller="upgrade-controller"}', values: '1x1500'}
  alert_rule_test:
  - {eval_time: 45m, alertname: KairosControllerDown}
  - eval_time: 60m
    alertname: KairosControllerDown
    exp_alerts: &controller-down
    - exp_labels: {severity: critical, cluster: site, controller: upgrade-controller}
      exp_annotations:
        summary: A controller is not running
        description: >-
          Prometheus has not seen the upgrade-controller of site for a quarter of an hour, although it sees other
          controllers there.
        runbook_url: docs/troubleshooting.md#kairoscontrollerdown
  - {eval_time: 60m, alertname: KairosClusterSilent}
  - {eval_time: 24h, alertname: KairosControllerDown, exp_alerts: *controller-down}
  - {eval_time: 1480m, alertname: KairosControllerDown}
- name: one controller never starts in a cluster without a name
  interval: 1m
  input_series:
  - {series: 'kairos_build_info{controller="upgrade-controller"}', values: '1x20'}
  - {series: 'kairos_build_info{controller="artifact-controller"}', values: '1x20'}
  - {series: 'kairos_build_info{controller="node-labeller"}', values: '1x20'}
  alert_rule_test:
  - {eval_time: 14m, alertname: KairosControllerDown}
  - eval_time: 16m
    alertname: KairosControllerDown
    exp_alerts:
    - exp_labels: {severity: critical, controller: nodeop-controller}
      exp_annotations:
        summary: A controller is not running
        description: >-
          Prometheus has not seen the nodeop-controller of the cluster for a quarter of an hour, although it sees
          other controllers there.
        runbook_url: docs/troubleshooting.md#kairoscontrollerdown
  - {eval_time: 16m, alertname: KairosControllerNoLeader}
- name: two replicas run, and none leads for a while
  interval: 1m
  input_series:
  - {series: 'kairos_leader_election_leading{controller="nodeop-controller",instance="a"}', values: '1x5 0x60'}
  - {series: 'kairos_leader_election_leading{controller="nodeop-controller",instance="b"}', values: '0x55 1x10'}
  alert_rule_test:
  - {eval_time: 5m, alertname: KairosControllerNoLeader}
  - {eval_time: 10m, alertname: KairosControllerNoLeader}
  - eval_time: 12m
    alertname: KairosControllerNoLeader
    exp_alerts: &no-leader
    - exp_labels: {severity: critical, controller: nodeop-controller}
      exp_annotations:
        summary: A controller has no leader
        description: >-
          The nodeop-controller of the cluster runs, but none of its replicas has held the Lease for five minutes.
        runbook_url: docs/troubleshooting.md#kairoscontrollernoleader
  - {eval_time: 55m, alertname: KairosControllerNoLeader, exp_alerts: *no-leader}
  - {eval_time: 57m, alertname: KairosControllerNoLeader}
- name: the leader does not start, then loses a watch, then is stuck in a reconcile, beside an idle standby
  interval: 1m
  input_series:
  - {series: 'kairos_leader_election_leading{controller="nodeop-controller",instance="a"}', values: '1x130'}
  - {series: 'kairos_reconcile_loop_running{controller="nodeop-controller",instance="a"}', values: '0x14 1x115'}
  - {series: 'kairos_watches_out_of_sync{controller="nodeop-controller",instance="a"}', values: '0x29 1x14 0x85'}
  - series: 'kairos_reconcile_longest_running_seconds{controller="nodeop-controller",instance="a"}'
    values: '0x59 60+60x50 0x19'
  - {series: 'kairos_leader_election_leading{controller="nodeop-controller",instance="b"}', values: '0x130'}
  - {series: 'kairos_reconcile_loop_running{controller="nodeop-controller",instance="b"}', values: '0x130'}
  alert_rule_test:
  - {eval_time: 8m, alertname: KairosControllerStalled}
  - eval_time: 12m
    alertname: KairosControllerStalled
    exp_alerts: &controller-stalled
    - exp_labels: {severity: critical, controller: nodeop-controller}
      exp_annotations:
        summary: A controller runs but does not work
        description: >-
          The nodeop-controller of the cluster holds its Lease, but its caches have been out of sync or its reconciles
          have been stuck for ten minutes.
        runbook_url: docs/troubleshooting.md#kairoscontrollerstalled
  - {eval_time: 25m, alertname: KairosControllerStalled}
  - {eval_time: 42m, alertname: KairosControllerStalled, exp_alerts: *controller-stalled}
  - {eval_time: 55m, alertname: KairosControllerStalled}
  - {eval_time: 72m, alertname: KairosControllerStalled}
  - {eval_time: 78m, alertname: KairosControllerStalled, exp_alerts: *controller-stalled}
  - {eval_time: 110m, alertname: KairosControllerStalled, exp_alerts: *controller-stalled}
  - {eval_time: 125m, alertname: KairosControllerStalled}
- name: one controller is killed again and again, one freezes, and an upgrade reboots the node of one five times
  interval: 1m
  input_series:
  - series: 'process_cpu_seconds_total{controller="upgrade-controller",cluster="killed"}'
    values: '1 2 _x4 1 2 _x4 1 2 _x4 1 2 _x4 1 2 _x4 1 2 _x4 1 2 _x4 1 2 _x4 1 2 _x4 1 2 _x4 1+1x150'
  - series: 'kairos_leader_election_transitions_total{controller="upgrade-controller",cluster="killed"}'
    values: '1 1 _x4 1 1 _x4 1 1 _x4 1 1 _x4 1 1 _x4 1 1 _x4 1 1 _x4 1 1 _x4 1 1 _x4 1 1 _x4 1x150'
  - {series: 'process_cpu_seconds_total{controller="upgrade-controller",cluster="frozen"}', values: '1+1x210'}
  - series: 'kairos_leader_election_transitions_total{controller="upgrade-controller",cluster="frozen"}'
    values: '1x2 _x3 3x2 _x3 5x2 _x3 7x2 _x3 9x2 _x3 11x2 _x3 13x2 _x3 15x2 _x3 17x2 _x3 19x2 _x3 21x150'
  - series: 'process_cpu_seconds_total{controller="upgrade-controller",cluster="upgraded"}'
    values: '1+1x7 _x4 1+1x7 _x4 1+1x7 _x4 1+1x7 _x4 1+1x7 _x4 1+1x150'
  - series: 'kairos_leader_election_transitions_total{controller="upgrade-controller",cluster="upgraded"}'
    values: '0 1x5 2 _x4 0 1x5 2 _x4 0 1x5 2 _x4 0 1x5 2 _x4 0 1x5 2 _x4 0 1x150'
  alert_rule_test:
  - {eval_time: 40m, alertname: KairosControllerFlapping}
  - eval_time: 70m
    alertname: KairosControllerFlapping
    exp_alerts: &controller-flapping
    - exp_labels: {severity: warning, cluster: killed, controller: upgrade-controller}
      exp_annotations:
        summary: A controller keeps restarting or losing its Lease
        description: >-
          A Pod of the upgrade-controller of killed has restarted or lost its Lease about eight times or more in two
          hours. It may be running out of memory or freezing.
        runbook_url: docs/troubleshooting.md#kairoscontrollerflapping
    - exp_labels: {severity: warning, cluster: frozen, controller: upgrade-controller}
      exp_annotations:
        summary: A controller keeps restarting or losing its Lease
        description: >-
          A Pod of the upgrade-controller of frozen has restarted or lost its Lease about eight times or more in two
          hours. It may be running out of memory or freezing.
        runbook_url: docs/troubleshooting.md#kairoscontrollerflapping
  - {eval_time: 100m, alertname: KairosControllerFlapping, exp_alerts: *controller-flapping}
  - {eval_time: 150m, alertname: KairosControllerFlapping}
- name: a controller fails once, and then again and again
  interval: 1m
  input_series:
  - series: 'kairos_reconcile_errors_total{controller="node-labeller",category="failed"}'
    values: '0x5 1x40 1+1x60 61x40'
  - {series: 'kairos_reconcile_errors_total{controller="node-labeller",category="not_leader"}', values: '0+1x140'}
  alert_rule_test:
  - {eval_time: 30m, alertname: KairosControllerReconcileErrors}
  - eval_time: 70m
    alertname: KairosControllerReconcileErrors
    exp_alerts: &reconcile-errors
    - exp_labels: {severity: warning, controller: node-labeller, category: failed}
      exp_annotations:
        summary: A controller keeps failing
        description: >-
          Reconciles of the node-labeller of the cluster have failed repeatedly for 15 minutes. Its log names the
          objects.
        runbook_url: docs/troubleshooting.md#kairoscontrollerreconcileerrors
  - {eval_time: 105m, alertname: KairosControllerReconcileErrors, exp_alerts: *reconcile-errors}
  - {eval_time: 135m, alertname: KairosControllerReconcileErrors}
- name: a wrong tag outside the window raises one alert, also across a restart, until it is corrected
  interval: 1m
  input_series:
  - series: 'kairos_upgrade_info{cluster="site",resource_namespace="default",name="a",state="Blocked",reason="ImagePullFailed"}'
    values: '1x40 stale _x2 1x16 stale'
  - series: 'kairos_nodeop_info{cluster="site",resource_namespace="default",name="a",state="Blocked",reason="ImagePullFailed",upgrade="a"}'
    values: '1x40 stale _x2 1x16 stale'
  - series: 'kairos_nodeop_node_since_timestamp_seconds{cluster="site",resource_namespace="default",name="a",state="Blocked",reason="ImagePullFailed",phase="Preflight",node="worker-1"}'
    values: '0x60 stale'
  - series: 'kairos_nodeop_node_since_timestamp_seconds{cluster="site",resource_namespace="default",name="a",state="Blocked",reason="ImagePullFailed",phase="Preflight",node="worker-2"}'
    values: '0x60 stale'
  alert_rule_test:
  - {eval_time: 29m, alertname: KairosRolloutBlocked}
  - eval_time: 31m
    alertname: KairosRolloutBlocked
    exp_alerts: &ImagePullFailed
    - exp_labels: {severity: warning, cluster: site, resource_namespace: default, name: a, reason: ImagePullFailed}
      exp_annotations:
        summary: An operation needs an administrator
        description: default/a of site has been blocked for half an hour with the reason ImagePullFailed.
        runbook_url: docs/troubleshooting.md#kairosrolloutblocked
  - {eval_time: 43m, alertname: KairosRolloutBlocked, exp_alerts: *ImagePullFailed}
  - {eval_time: 60m, alertname: KairosRolloutBlocked, exp_alerts: *ImagePullFailed}
  - {eval_time: 67m, alertname: KairosRolloutBlocked}
- name: a selector matches nothing
  interval: 1m
  input_series:
  - series: 'kairos_upgrade_info{cluster="site",resource_namespace="default",name="a",state="Blocked",reason="NoMatchingNodes"}'
    values: '1x60'
  alert_rule_test:
  - {eval_time: 29m, alertname: KairosRolloutBlocked}
  - eval_time: 31m
    alertname: KairosRolloutBlocked
    exp_alerts: &NoMatchingNodes
    - exp_labels: {severity: warning, cluster: site, resource_namespace: default, name: a, reason: NoMatchingNodes}
      exp_annotations:
        summary: An operation needs an administrator
        description: default/a of site has been blocked for half an hour with the reason NoMatchingNodes.
        runbook_url: docs/troubleshooting.md#kairosrolloutblocked
  - {eval_time: 60m, alertname: KairosRolloutBlocked, exp_alerts: *NoMatchingNodes}
- name: the NodeOp of an upgrade is rejected for an hour
  interval: 1m
  input_series:
  - series: 'kairos_upgrade_info{cluster="site",resource_namespace="default",name="a",state="Blocked",reason="NodeOpRejected",phase="Initializing"}'
    values: '1x60 stale'
  alert_rule_test:
  - eval_time: 31m
    alertname: KairosRolloutBlocked
    exp_alerts: &NodeOpRejected
    - exp_labels: {severity: warning, cluster: site, resource_namespace: default, name: a, reason: NodeOpRejected}
      exp_annotations:
        summary: An operation needs an administrator
        description: default/a of site has been blocked for half an hour with the reason NodeOpRejected.
        runbook_url: docs/troubleshooting.md#kairosrolloutblocked
  - {eval_time: 60m, alertname: KairosRolloutBlocked, exp_alerts: *NodeOpRejected}
  - {eval_time: 67m, alertname: KairosRolloutBlocked}
- name: a health check does not pass, while other operations are paused, queued or wait for a window
  interval: 1m
  input_series:
  - series: 'kairos_nodeop_info{cluster="site",resource_namespace="default",name="a",state="Blocked",reason="HealthCheck"}'
    values: '1x60 stale'
  - series: 'kairos_nodeop_info{cluster="site",resource_namespace="default",name="b",state="Waiting",reason="WindowClosed"}'
    values: '1x70'
  - series: 'kairos_nodeop_info{cluster="site",resource_namespace="default",name="c",state="Waiting",reason="Paused"}'
    values: '1x70'
  - series: 'kairos_nodeop_info{cluster="site",resource_namespace="default",name="d",state="Waiting",reason="NodeClaimed"}'
    values: '1x70'
  alert_rule_test:
  - eval_time: 31m
    alertname: KairosRolloutBlocked
    exp_alerts: &HealthCheck
    - exp_labels: {severity: warning, cluster: site, resource_namespace: default, name: a, reason: HealthCheck}
      exp_annotations:
        summary: An operation needs an administrator
        description: default/a of site has been blocked for half an hour with the reason HealthCheck.
        runbook_url: docs/troubleshooting.md#kairosrolloutblocked
  - {eval_time: 60m, alertname: KairosRolloutBlocked, exp_alerts: *HealthCheck}
  - {eval_time: 67m, alertname: KairosRolloutBlocked}
- name: one drain is blocked while the operation goes on, and another node is queued
  interval: 1m
  input_series:
  - series: 'kairos_nodeop_info{cluster="site",resource_namespace="default",name="a",state="Running",reason="Running"}'
    values: '1x60'
  - series: 'kairos_nodeop_node_since_timestamp_seconds{cluster="site",resource_namespace="default",name="a",phase="Running",step="Draining",node="worker-1",state="Blocked",reason="DrainBlocked"}'
    values: '0x49 stale'
  - series: 'kairos_nodeop_node_since_timestamp_seconds{cluster="site",resource_namespace="default",name="a",phase="Running",step="Draining",node="worker-1",state="Running",reason="Draining"}'
    values: '_x50 0x10'
  - series: 'kairos_nodeop_node_since_timestamp_seconds{cluster="site",resource_namespace="default",name="a",phase="Running",step="Draining",node="worker-2",state="Running",reason="BudgetBusy"}'
    values: '0x60'
  alert_rule_test:
  - {eval_time: 29m, alertname: KairosRolloutBlocked}
  - eval_time: 31m
    alertname: KairosRolloutBlocked
    exp_alerts: &DrainBlocked
    - exp_labels: {severity: warning, cluster: site, resource_namespace: default, name: a, node: worker-1, reason: DrainBlocked}
      exp_annotations:
        summary: An operation needs an administrator
        description: default/a of site has been blocked on worker-1 for half an hour with the reason DrainBlocked.
        runbook_url: docs/troubleshooting.md#kairosrolloutblocked
  - {eval_time: 49m, alertname: KairosRolloutBlocked, exp_alerts: *DrainBlocked}
  - {eval_time: 51m, alertname: KairosRolloutBlocked}
- name: each node waits ten minutes for healthy storage, in its drain or in a health check
  interval: 1m
  input_series:
  - series: 'kairos_nodeop_info{cluster="site",resource_namespace="default",name="a",state="Blocked",reason="DrainBlocked"}'
    values: '1x9 stale _ 1x9 stale _ 1x9 stale _ 1x9 stale _'
  - series: 'kairos_nodeop_info{cluster="site",resource_namespace="default",name="a",state="Running",reason="Running"}'
    values: 'stale _x9 1x1 stale _x9 1x1 stale _x9 1x1 stale _x9 1x1'
  - series: 'kairos_nodeop_info{cluster="site",resource_namespace="default",name="b",state="Blocked",reason="HealthCheck"}'
    values: '1x9 stale _ 1x9 stale _ 1x9 stale _ 1x9 stale _'
  - series: 'kairos_nodeop_info{cluster="site",resource_namespace="default",name="b",state="Running",reason="Running"}'
    values: 'stale _x9 1x1 stale _x9 1x1 stale _x9 1x1 stale _x9 1x1'
  - series: 'kairos_nodeop_node_since_timestamp_seconds{cluster="site",resource_namespace="default",name="a",phase="Running",step="Draining",node="worker-0",state="Blocked",reason="DrainBlocked"}'
    values: '0x9 stale'
  - series: 'kairos_nodeop_node_since_timestamp_seconds{cluster="site",resource_namespace="default",name="a",phase="Running",step="Draining",node="worker-1",state="Blocked",reason="DrainBlocked"}'
    values: '_x12 0x9 stale'
  - series: 'kairos_nodeop_node_since_timestamp_seconds{cluster="site",resource_namespace="default",name="a",phase="Running",step="Draining",node="worker-2",state="Blocked",reason="DrainBlocked"}'
    values: '_x24 0x9 stale'
  - series: 'kairos_nodeop_node_since_timestamp_seconds{cluster="site",resource_namespace="default",name="a",phase="Running",step="Draining",node="worker-3",state="Blocked",reason="DrainBlocked"}'
    values: '_x36 0x9 stale'
  alert_rule_test:
  - {eval_time: 33m, alertname: KairosRolloutBlocked}
  - {eval_time: 45m, alertname: KairosRolloutBlocked}
- name: the pre-rollout Job does not finish
  interval: 1m
  input_series:
  - series: 'kairos_nodeop_info{cluster="site",resource_namespace="default",name="a",state="Waiting",reason="BeforeFirstNode"}'
    values: '1x80'
  alert_rule_test:
  - {eval_time: 59m, alertname: KairosRolloutBlocked}
  - eval_time: 61m
    alertname: KairosRolloutBlocked
    exp_alerts: &BeforeFirstNode
    - exp_labels: {severity: warning, cluster: site, resource_namespace: default, name: a, reason: BeforeFirstNode}
      exp_annotations:
        summary: An operation needs an administrator
        description: default/a of site has been blocked for half an hour with the reason BeforeFirstNode.
        runbook_url: docs/troubleshooting.md#kairosrolloutblocked
  - {eval_time: 80m, alertname: KairosRolloutBlocked, exp_alerts: *BeforeFirstNode}
- name: a health check waits for a canary, and still fails after its end
  interval: 1m
  input_series:
  - series: 'kairos_upgrade_info{cluster="site",resource_namespace="default",name="a",state="Blocked",reason="HealthCheck"}'
    values: '1x100'
  - series: 'kairos_upgrade_info{cluster="site",resource_namespace="default",name="canary",state="Running",reason="Running"}'
    values: '1x60 stale'
  alert_rule_test:
  - {eval_time: 60m, alertname: KairosRolloutBlocked}
  - eval_time: 95m
    alertname: KairosRolloutBlocked
    exp_alerts: &canary
    - exp_labels: {severity: warning, cluster: site, resource_namespace: default, name: a, reason: HealthCheck}
      exp_annotations:
        summary: An operation needs an administrator
        description: default/a of site has been blocked for half an hour with the reason HealthCheck.
        runbook_url: docs/troubleshooting.md#kairosrolloutblocked
- name: a NodeConfig cannot create its NodeOp, and another one cuts off its site
  interval: 1m
  input_series:
  - series: 'kairos_nodeconfig_info{cluster="site",resource_namespace="default",name="a",state="Blocked",reason="NodeOpNameTaken"}'
    values: '1x70'
  - {series: 'kairos_build_info{cluster="upgrading",controller="upgrade-controller"}', values: '1x30'}
  - {series: 'kairos_nodeconfig_info{cluster="upgrading",resource_namespace="default",name="b",state="Running"}', values: '1x30'}
  - series: 'kairos_nodeop_node_since_timestamp_seconds{cluster="upgrading",resource_namespace="default",name="b",node="a",phase="Running",step="Rebooting"}'
    values: '_x29 1740x1'
  alert_rule_test:
  - eval_time: 35m
    alertname: KairosRolloutBlocked
    exp_alerts:
    - exp_labels: {severity: warning, cluster: site, resource_namespace: default, name: a, reason: NodeOpNameTaken}
      exp_annotations:
        summary: An operation needs an administrator
        description: default/a of site has been blocked for half an hour with the reason NodeOpNameTaken.
        runbook_url: docs/troubleshooting.md#kairosrolloutblocked
  - {eval_time: 70m, alertname: KairosClusterSilentDuringUpgrade, exp_alerts: *during-upgrade}
