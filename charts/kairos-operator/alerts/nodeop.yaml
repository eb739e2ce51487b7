# The chart puts these rules into a PrometheusRule. A Prometheus without its operator can load this
# file as it is. docs/troubleshooting.md explains each alert.
#
# `last_over_time` keeps an alert firing while the controller restarts.
groups:
- name: kairos-operator-nodeop
  rules:
  # KairosUpgradeFailed covers the NodeOps of upgrades. A NodeConfig has the name of its NodeOp, and
  # also fails if that NodeOp is deleted.
  - alert: KairosOperationFailed
    expr: >-
      max by (cluster, resource_namespace, name, node, reason) (
        last_over_time(kairos_nodeop_node_since_timestamp_seconds{phase="Failed", upgrade=""}[5m])
      )
      or on (cluster, resource_namespace, name)
      max by (cluster, resource_namespace, name, reason) (
        last_over_time(kairos_nodeop_info{phase="Failed", upgrade=""}[5m])
      )
      or on (cluster, resource_namespace, name)
      max by (cluster, resource_namespace, name, reason) (last_over_time(kairos_nodeconfig_info{state="Failed"}[5m]))
    labels:
      severity: warning
    annotations:
      summary: An operation has failed
      description: >-
        The NodeOp {{ $labels.resource_namespace }}/{{ $labels.name }} of {{ or $labels.cluster "the cluster" }} has
        failed{{ with $labels.node }} on {{ . }}{{ end }} with the reason {{ $labels.reason }}. Its status says what to do.
      runbook_url: docs/troubleshooting.md#kairosoperationfailed
  # The metrics name no workload, because every Pod may read them.
  - alert: KairosClusterDegraded
    expr: >-
      max by (cluster, resource_namespace, name) (last_over_time(kairos_nodeop_wait_deadline_timestamp_seconds[5m]))
    labels:
      severity: warning
    annotations:
      summary: An operation waits for the cluster to recover
      description: >-
        {{ $labels.resource_namespace }}/{{ $labels.name }} of {{ or $labels.cluster "the cluster" }} waits for a workload
        or a health check until {{ $value | humanizeTimestamp }}, and continues by itself if that recovers. Its status
        names the cause, and the command that continues without it.
      runbook_url: docs/troubleshooting.md#kairosclusterdegraded
  - alert: KairosRebootOverdue
    expr: >-
      time() - max by (cluster, resource_namespace, name, node) (
        kairos_nodeop_node_since_timestamp_seconds{step="Rebooting"}
      ) > 900
    for: 5m
    labels:
      severity: warning
    annotations:
      summary: A node has not come back from its reboot
      description: >-
        The NodeOp {{ $labels.resource_namespace }}/{{ $labels.name }} rebooted {{ $labels.node }} in
        {{ or $labels.cluster "the cluster" }} more than 15 minutes ago, and the node is not Ready in a new boot.
      runbook_url: docs/troubleshooting.md#kairosrebootoverdue
  # KairosUpgradeStalled covers the NodeOps of upgrades, but not an upgrade that waits for this node.
  - alert: KairosCommandOverdue
    expr: >-
      time() - max by (cluster, resource_namespace, name, node) (
        last_over_time(kairos_nodeop_node_since_timestamp_seconds{phase="Running", step="Running", upgrade=""}[5m])
      ) > 7200
    for: 5m
    labels:
      severity: warning
    annotations:
      summary: A command has been running for more than two hours
      description: >-
        The command of the NodeOp {{ $labels.resource_namespace }}/{{ $labels.name }} has not finished on
        {{ $labels.node }} in {{ or $labels.cluster "the cluster" }}. Upgrades and reboots of this node wait for it.
      runbook_url: docs/troubleshooting.md#kairoscommandoverdue
  # The series outlives the operation, so this also covers the last node of an upgrade that has completed.
  - alert: KairosWorkloadShort
    expr: max by (cluster, node) (last_over_time(kairos_nodeop_short_workloads[5m]))
    for: 15m
    labels:
      severity: warning
    annotations:
      summary: An operation has left an application with fewer Pods
      description: >-
        An application of {{ or $labels.cluster "the cluster" }} has had fewer Ready Pods since an operation disrupted
        {{ $labels.node }}. The status of that operation names it, and quotes Kubernetes if it refuses new Pods.
      runbook_url: docs/troubleshooting.md#kairosworkloadshort
