# The chart puts these rules into a PrometheusRule. A Prometheus without its operator can load this
# file as it is. docs/runbooks explains each alert.
#
# `last_over_time` keeps an alert firing while the controller restarts.
groups:
- name: kairos-operator-nodeop
  rules:
  # KairosUpgradeFailed covers the NodeOps of upgrades.
  - alert: KairosOperationFailed
    expr: >-
      max by (cluster, resource_namespace, name, node, reason) (
        last_over_time(kairos_nodeop_node_since_timestamp_seconds{phase="Failed", upgrade=""}[5m])
      )
      or on (cluster, resource_namespace, name)
      max by (cluster, resource_namespace, name, reason) (
        last_over_time(kairos_nodeop_info{phase="Failed", upgrade=""}[5m])
      )
    labels:
      severity: warning
    annotations:
      summary: An operation has failed
      description: >-
        The NodeOp {{ $labels.resource_namespace }}/{{ $labels.name }} of {{ or $labels.cluster "the cluster" }} has
        failed{{ with $labels.node }} on {{ . }}{{ end }} with the reason {{ $labels.reason }}. Its status says what to do.
      runbook_url: docs/runbooks/nodeop.md#kairosoperationfailed
  # A node that is queued behind another one has not been cordoned yet.
  - alert: KairosNodeStuckDraining
    expr: >-
      time() - max by (cluster, resource_namespace, name, node) (
        kairos_nodeop_node_since_timestamp_seconds{step="Draining", reason!~"BudgetBusy|ControlPlaneBusy"}
      ) > 1800
    for: 5m
    labels:
      severity: warning
    annotations:
      summary: A node has been draining for more than half an hour
      description: >-
        The NodeOp {{ $labels.resource_namespace }}/{{ $labels.name }} cannot finish the drain of {{ $labels.node }} in
        {{ or $labels.cluster "the cluster" }}. Usually a PodDisruptionBudget blocks an eviction; the status names it.
      runbook_url: docs/runbooks/nodeop.md#kairosnodestuckdraining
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
      runbook_url: docs/runbooks/nodeop.md#kairosrebootoverdue
  # The pre-rollout Job may run for half an hour longer than the other reasons may last.
  - alert: KairosRolloutHeld
    expr: >-
      max by (cluster, resource_namespace, name, reason) (
        last_over_time(kairos_nodeop_info{
          state="Blocked", reason=~"HealthCheck|BeforeFirstNodeFailed|PodRejected|InvalidSpec|Unsupported"
        }[5m])
      )
      or max by (cluster, resource_namespace, name, reason) (
        last_over_time(kairos_nodeop_info{reason="BeforeFirstNode"}[5m])
      )
      and max by (cluster, resource_namespace, name, reason) (
        last_over_time(kairos_nodeop_info{reason="BeforeFirstNode"}[5m] offset 30m)
      )
    for: 35m
    labels:
      severity: warning
    annotations:
      summary: An operation waits for an administrator
      description: >-
        The NodeOp {{ $labels.resource_namespace }}/{{ $labels.name }} of {{ or $labels.cluster "the cluster" }} starts no
        further node, with the reason {{ $labels.reason }}. Its status says what to do.
      runbook_url: docs/runbooks/nodeop.md#kairosrolloutheld
