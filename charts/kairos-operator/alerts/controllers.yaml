# The chart puts these rules into a PrometheusRule. A Prometheus without its operator can load this
# file as it is. docs/troubleshooting.md explains each alert.
#
# If a cluster does not run one of the controllers, and has no `cluster` label, remove the line
# that asks whether that controller is absent. The chart does so.
groups:
- name: kairos-operator-controllers
  rules:
  # Has a value for each cluster that reports. Its last value tells what a silent cluster was doing.
  - record: cluster:kairos_upgrade_nodes_in_progress:count
    expr: >-
      count by (cluster) (
        max by (cluster, node) (
          last_over_time(kairos_upgrade_node_since_timestamp_seconds{phase="Running", step!="Waiting"}[10m])
          or last_over_time(kairos_nodeop_node_since_timestamp_seconds{phase="Running", step!="Waiting"}[10m])
          and on (cluster, resource_namespace, name) last_over_time(kairos_nodeconfig_info[10m])
        )
      )
      or 0 * max by (cluster) (kairos_build_info)
  # A cluster that is cut off sends nothing, so these rules compare with the past. They look back a
  # week, so that the alert is still there after a weekend.
  - alert: KairosClusterSilent
    expr: >-
      max by (cluster) (last_over_time(cluster:kairos_upgrade_nodes_in_progress:count[7d])) == 0
      unless on (cluster) kairos_build_info
      or absent(kairos_build_info) unless on () last_over_time(cluster:kairos_upgrade_nodes_in_progress:count[7d])
    for: 30m
    labels:
      severity: warning
    annotations:
      summary: No controller of a cluster sends metrics
      description: >-
        Prometheus has had no metrics from {{ or $labels.cluster "the cluster" }} for half an hour. No node was being
        upgraded. The site may be offline.
      runbook_url: docs/troubleshooting.md#kairosclustersilent
  - alert: KairosClusterSilentDuringUpgrade
    expr: >-
      max by (cluster) (last_over_time(cluster:kairos_upgrade_nodes_in_progress:count[7d])) > 0
      unless on (cluster) kairos_build_info
    for: 30m
    labels:
      severity: critical
    annotations:
      summary: A cluster has fallen silent while it was upgrading nodes
      description: >-
        Prometheus has had no metrics from {{ or $labels.cluster "the cluster" }} for half an hour. An upgrade or a
        NodeConfig may have cut off the site, so pause it in other clusters.
      runbook_url: docs/troubleshooting.md#kairosclustersilent
  # The last line leaves a silent cluster to the alerts above.
  - alert: KairosControllerDown
    expr: |-
      (
        max_over_time((max by (cluster, controller) (
          kairos_build_info{controller=~"nodeop-controller|upgrade-controller|artifact-controller|node-labeller"}
        ))[7d:30m])
        or absent(kairos_build_info{controller="nodeop-controller"})
        or absent(kairos_build_info{controller="upgrade-controller"})
        or absent(kairos_build_info{controller="artifact-controller"})
        or absent(kairos_build_info{controller="node-labeller"})
      )
      unless on (cluster, controller) kairos_build_info
      and on (cluster) kairos_build_info
    for: 15m
    labels:
      severity: critical
    annotations:
      summary: A controller is not running
      description: >-
        Prometheus has not seen the {{ $labels.controller }} of {{ or $labels.cluster "the cluster" }} for a quarter of
        an hour, although it sees other controllers there.
      runbook_url: docs/troubleshooting.md#kairoscontrollerdown
  - alert: KairosControllerNoLeader
    expr: max by (cluster, controller) (kairos_leader_election_leading) < 1
    for: 5m
    labels:
      severity: critical
    annotations:
      summary: A controller has no leader
      description: >-
        The {{ $labels.controller }} of {{ or $labels.cluster "the cluster" }} runs, but none of its replicas has held the
        Lease for five minutes.
      runbook_url: docs/troubleshooting.md#kairoscontrollernoleader
  - alert: KairosControllerStalled
    expr: >-
      max by (cluster, controller) (
        kairos_leader_election_leading == 1
        and (
          kairos_watches_out_of_sync > 0
          or kairos_reconcile_loop_running == 0
          or kairos_reconcile_longest_running_seconds > 300
        )
      )
    for: 10m
    labels:
      severity: critical
    annotations:
      summary: A controller runs but does not work
      description: >-
        The {{ $labels.controller }} of {{ or $labels.cluster "the cluster" }} holds its Lease, but its caches have been
        out of sync or its reconciles have been stuck for ten minutes.
      runbook_url: docs/troubleshooting.md#kairoscontrollerstalled
  - alert: KairosControllerFlapping
    expr: >-
      max by (cluster, controller) (
        resets(
          process_cpu_seconds_total{controller=~"nodeop-controller|upgrade-controller|artifact-controller|node-labeller"}[2h]
        ) > 7
        or increase(kairos_leader_election_transitions_total[2h]) > 15
      )
    for: 5m
    labels:
      severity: warning
    annotations:
      summary: A controller keeps restarting or losing its Lease
      description: >-
        A Pod of the {{ $labels.controller }} of {{ or $labels.cluster "the cluster" }} has restarted or lost its Lease
        about eight times or more in two hours. It may be running out of memory or freezing.
      runbook_url: docs/troubleshooting.md#kairoscontrollerflapping
  - alert: KairosControllerReconcileErrors
    expr: >-
      sum by (cluster, controller, category) (increase(kairos_reconcile_errors_total{category!="not_leader"}[20m])) > 2
    for: 15m
    labels:
      severity: warning
    annotations:
      summary: A controller keeps failing
      description: >-
        Reconciles of the {{ $labels.controller }} of {{ or $labels.cluster "the cluster" }} have failed repeatedly for 15
        minutes. Its log names the objects.
      runbook_url: docs/troubleshooting.md#kairoscontrollerreconcileerrors
  # Both the nodeop-controller and the upgrade-controller report this state. `last_over_time` bridges
  # a restart, and `unless` ends that at the first progress, so that short waits do not add up. A
  # pre-rollout Job has no timeout, so it counts as blocked after half an hour. Health checks are
  # expected to fail while another upgrade runs, such as a canary. ClusterDegraded has its own alert.
  - alert: KairosRolloutBlocked
    expr: >-
      max by (cluster, resource_namespace, name, node, reason) (
        last_over_time(kairos_nodeop_node_since_timestamp_seconds{state="Blocked", phase="Running"}[5m])
        unless on (cluster, resource_namespace, name, node) kairos_nodeop_node_since_timestamp_seconds{state!="Blocked"}
      )
      or on (cluster, resource_namespace, name)
      max by (cluster, resource_namespace, name, reason) (
        last_over_time(kairos_nodeop_info{state="Blocked", reason!="ClusterDegraded"}[5m])
        unless on (cluster, resource_namespace, name) kairos_nodeop_info{state!="Blocked"}
        or last_over_time(kairos_upgrade_info{state="Blocked", reason!="ClusterDegraded"}[5m])
        unless on (cluster, resource_namespace, name) kairos_upgrade_info{state!="Blocked"}
        or last_over_time(kairos_nodeconfig_info{state="Blocked", reason!="ClusterDegraded"}[5m])
        unless on (cluster, resource_namespace, name) kairos_nodeconfig_info{state!="Blocked"}
        or last_over_time(kairos_nodeop_info{reason="BeforeFirstNode"}[5m])
        and on (cluster, resource_namespace, name, reason) last_over_time(kairos_nodeop_info[5m] offset 30m)
      )
      unless on (cluster, reason) label_replace(kairos_upgrade_info{state="Running"}, "reason", "HealthCheck", "", "")
    for: 30m
    labels:
      severity: warning
    annotations:
      summary: An operation needs an administrator
      description: >-
        {{ $labels.resource_namespace }}/{{ $labels.name }} of {{ or $labels.cluster "the cluster" }} has been
        blocked{{ with $labels.node }} on {{ . }}{{ end }} for half an hour with the reason {{ $labels.reason }}.
      runbook_url: docs/troubleshooting.md#kairosrolloutblocked
