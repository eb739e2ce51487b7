# Each alert fires, stays and resolves, and related series raise none. `../rules.rs` runs these tests.
rule_files: [../../../../../charts/kairos-operator/alerts/nodeop.yaml]
evaluation_interval: 1m
tests:
- name: a failure alerts across a restart and until a retry, once for each node or else for the object
  interval: 1m
  input_series:
  - series: 'kairos_nodeop_node_since_timestamp_seconds{cluster="site",resource_namespace="default",name="a",node="worker-1",reason="CommandFailed",phase="Failed",instance="old"}'
    values: '_x10 600x20 stale'
  - series: 'kairos_nodeop_node_since_timestamp_seconds{cluster="site",resource_namespace="default",name="a",node="worker-1",reason="CommandFailed",phase="Failed",instance="new"}'
    values: '_x34 600x600 stale'
  - series: 'kairos_nodeop_node_since_timestamp_seconds{cluster="site",resource_namespace="default",name="a",node="worker-2",phase="Running",step="Running"}'
    values: '600x10'
  - series: 'kairos_nodeop_info{cluster="site",resource_namespace="default",name="a",reason="CommandFailed",phase="Failed"}'
    values: '_x10 1x624 stale'
  - series: 'kairos_nodeop_info{cluster="site",resource_namespace="default",name="b",reason="BeforeFirstNodeFailed",phase="Failed"}'
    values: '_x10 1x624 stale'
  - series: 'kairos_nodeop_info{cluster="site",resource_namespace="default",name="c",reason="Completed",phase="Completed"}'
    values: '1x700'
  - series: 'kairos_nodeop_node_since_timestamp_seconds{cluster="site",resource_namespace="default",name="u",node="worker-3",phase="Failed",upgrade="u"}'
    values: '600x700'
  - series: 'kairos_nodeop_info{cluster="site",resource_namespace="default",name="u",phase="Failed",upgrade="u"}'
    values: '1x700'
  alert_rule_test:
  - {eval_time: 9m, alertname: KairosOperationFailed}
  - eval_time: 11m
    alertname: KairosOperationFailed
    exp_alerts: &operation-failed
    - &node-failed
      exp_labels: {severity: warning, cluster: site, resource_namespace: default, name: a, node: worker-1, reason: CommandFailed}
      exp_annotations:
        summary: An operation has failed
        description: >-
          The NodeOp default/a of site has failed on worker-1 with the reason CommandFailed. Its status says what to
          do.
        runbook_url: docs/troubleshooting.md#kairosoperationfailed
    - exp_labels: {severity: warning, cluster: site, resource_namespace: default, name: b, reason: BeforeFirstNodeFailed}
      exp_annotations:
        summary: An operation has failed
        description: >-
          The NodeOp default/b of site has failed with the reason BeforeFirstNodeFailed. Its status says what to do.
        runbook_url: docs/troubleshooting.md#kairosoperationfailed
  - {eval_time: 33m, alertname: KairosOperationFailed, exp_alerts: *operation-failed}
  - {eval_time: 10h, alertname: KairosOperationFailed, exp_alerts: *operation-failed}
  - {eval_time: 11h, alertname: KairosOperationFailed}
- name: a failed NodeConfig alerts once, with or without its NodeOp
  interval: 1m
  input_series:
  - series: 'kairos_nodeop_node_since_timestamp_seconds{cluster="site",resource_namespace="default",name="a",node="worker-1",reason="CommandFailed",phase="Failed"}'
    values: '600x10'
  - series: 'kairos_nodeconfig_info{cluster="site",resource_namespace="default",name="a",reason="CommandFailed",state="Failed"}'
    values: '1x10'
  - series: 'kairos_nodeconfig_info{cluster="site",resource_namespace="default",name="b",reason="NodeOpDeleted",state="Failed"}'
    values: '1x10'
  - series: 'kairos_nodeconfig_info{cluster="site",resource_namespace="default",name="c",reason="Completed",state="Completed"}'
    values: '1x10'
  alert_rule_test:
  - eval_time: 5m
    alertname: KairosOperationFailed
    exp_alerts:
    - *node-failed
    - exp_labels: {severity: warning, cluster: site, resource_namespace: default, name: b, reason: NodeOpDeleted}
      exp_annotations:
        summary: An operation has failed
        description: The NodeOp default/b of site has failed with the reason NodeOpDeleted. Its status says what to do.
        runbook_url: docs/troubleshooting.md#kairosoperationfailed
- name: one node does not come back, and others come back one after the other
  interval: 1m
  input_series:
  - series: 'kairos_nodeop_node_since_timestamp_seconds{cluster="site",resource_namespace="default",name="a",node="worker-1",step="Rebooting"}'
    values: '0x59 stale'
  - series: 'kairos_nodeop_node_since_timestamp_seconds{cluster="site",resource_namespace="default",name="a",node="worker-2",step="Rebooting"}'
    values: '0x10 stale'
  - series: 'kairos_nodeop_node_since_timestamp_seconds{cluster="site",resource_namespace="default",name="a",node="worker-3",step="Rebooting"}'
    values: '_x11 660x12 stale'
  alert_rule_test:
  - {eval_time: 15m, alertname: KairosRebootOverdue}
  - eval_time: 22m
    alertname: KairosRebootOverdue
    exp_alerts: &reboot-overdue
    - exp_labels: {severity: warning, cluster: site, resource_namespace: default, name: a, node: worker-1}
      exp_annotations:
        summary: A node has not come back from its reboot
        description: >-
          The NodeOp default/a rebooted worker-1 in site more than 15 minutes ago, and the node is not Ready in a new
          boot.
        runbook_url: docs/troubleshooting.md#kairosrebootoverdue
  - {eval_time: 59m, alertname: KairosRebootOverdue, exp_alerts: *reboot-overdue}
  - {eval_time: 61m, alertname: KairosRebootOverdue}
- name: a command hangs across a restart, beside one that ends in time, a long drain and an upgrade
  interval: 1m
  input_series:
  - series: 'kairos_nodeop_node_since_timestamp_seconds{cluster="site",resource_namespace="default",name="a",node="worker-1",phase="Running",step="Running",instance="old"}'
    values: '0x140 stale'
  - series: 'kairos_nodeop_node_since_timestamp_seconds{cluster="site",resource_namespace="default",name="a",node="worker-1",phase="Running",step="Running",instance="new"}'
    values: '_x144 0x36 stale'
  - series: 'kairos_nodeop_node_since_timestamp_seconds{cluster="site",resource_namespace="default",name="a",node="worker-2",phase="Running",step="Running"}'
    values: '0x119 stale'
  - series: 'kairos_nodeop_node_since_timestamp_seconds{cluster="site",resource_namespace="default",name="b",node="worker-3",phase="Running",step="Draining"}'
    values: '0x200'
  - series: 'kairos_nodeop_node_since_timestamp_seconds{cluster="site",resource_namespace="default",name="u",node="worker-4",phase="Running",step="Running",upgrade="u"}'
    values: '0x200'
  alert_rule_test:
  - {eval_time: 2h, alertname: KairosCommandOverdue}
  - eval_time: 127m
    alertname: KairosCommandOverdue
    exp_alerts: &command-overdue
    - exp_labels: {severity: warning, cluster: site, resource_namespace: default, name: a, node: worker-1}
      exp_annotations:
        summary: A command has been running for more than two hours
        description: >-
          The command of the NodeOp default/a has not finished on worker-1 in site. Upgrades and reboots of this node
          wait for it.
        runbook_url: docs/troubleshooting.md#kairoscommandoverdue
  - {eval_time: 143m, alertname: KairosCommandOverdue, exp_alerts: *command-overdue}
  - {eval_time: 3h, alertname: KairosCommandOverdue, exp_alerts: *command-overdue}
  - {eval_time: 190m, alertname: KairosCommandOverdue}
- name: a workload stays short across a restart, and the replacements of another node only start slowly
  interval: 1m
  input_series:
  - series: 'kairos_nodeop_short_workloads{cluster="site",node="worker-1",instance="old"}'
    values: '1x20 stale'
  - series: 'kairos_nodeop_short_workloads{cluster="site",node="worker-1",instance="new"}'
    values: '_x23 1x30 stale'
  - series: 'kairos_nodeop_short_workloads{cluster="site",node="worker-2",instance="old"}'
    values: '2x8 stale'
  alert_rule_test:
  - {eval_time: 14m, alertname: KairosWorkloadShort}
  - eval_time: 16m
    alertname: KairosWorkloadShort
    exp_alerts: &workload-short
    - exp_labels: {severity: warning, cluster: site, node: worker-1}
      exp_annotations:
        summary: An operation has left an application with fewer Pods
        description: >-
          An application of site has had fewer Ready Pods since an operation disrupted worker-1. The status of that
          operation names it, and quotes Kubernetes if it refuses new Pods.
        runbook_url: docs/troubleshooting.md#kairosworkloadshort
  - {eval_time: 22m, alertname: KairosWorkloadShort, exp_alerts: *workload-short}
  - {eval_time: 60m, alertname: KairosWorkloadShort}
- name: a wait for the cluster alerts at once, across a restart and until it ends
  interval: 1m
  input_series:
  - series: 'kairos_nodeop_wait_deadline_timestamp_seconds{cluster="site",resource_namespace="default",name="u",upgrade="u",instance="old"}'
    values: '_x10 43800x20 stale'
  - series: 'kairos_nodeop_wait_deadline_timestamp_seconds{cluster="site",resource_namespace="default",name="u",upgrade="u",instance="new"}'
    values: '_x34 43800x20 stale'
  alert_rule_test:
  - {eval_time: 9m, alertname: KairosClusterDegraded}
  - eval_time: 11m
    alertname: KairosClusterDegraded
    exp_alerts: &cluster-degraded
    - exp_labels: {severity: warning, cluster: site, resource_namespace: default, name: u}
      exp_annotations:
        summary: An operation waits for the cluster to recover
        description: >-
          default/u of site waits for a workload or a health check until 1970-01-01 12:10:00 +0000 UTC, and continues by
          itself if that recovers. Its status names the cause, and the command that continues without it.
        runbook_url: docs/troubleshooting.md#kairosclusterdegraded
  - {eval_time: 33m, alertname: KairosClusterDegraded, exp_alerts: *cluster-degraded}
  - {eval_time: 62m, alertname: KairosClusterDegraded}
