# The chart puts these rules into a PrometheusRule. A Prometheus without its operator can load this
# file as it is. docs/troubleshooting.md explains each alert.
#
# `last_over_time` keeps an alert firing while the controller restarts.
groups:
- name: kairos-operator-upgrade
  rules:
  # One alert for each failed node, or one for an upgrade that has failed without one.
  - alert: KairosUpgradeFailed
    expr: >-
      max by (cluster, resource_namespace, name, node, reason) (
        last_over_time(kairos_upgrade_node_since_timestamp_seconds{phase="Failed"}[5m])
      )
      or on (cluster, resource_namespace, name)
      max by (cluster, resource_namespace, name, reason) (last_over_time(kairos_upgrade_info{state="Failed"}[5m]))
    labels:
      severity: warning
    annotations:
      summary: An upgrade has failed
      description: >-
        The upgrade {{ $labels.resource_namespace }}/{{ $labels.name }} of {{ or $labels.cluster "the cluster" }} has
        failed{{ with $labels.node }} on {{ . }}{{ end }} with the reason {{ $labels.reason }}. Its status says what to do.
      runbook_url: docs/troubleshooting.md#kairosupgradefailed
  # The second term is a rollback whose NodeOp the API server rejects.
  - alert: KairosRollbackFailed
    expr: >-
      max by (cluster, resource_namespace, name) (
        last_over_time(kairos_upgrade_info{state="Failed", reason="RollbackFailed"}[5m])
        or last_over_time(kairos_upgrade_info{reason="NodeOpRejected"}[5m])
        and on (cluster, resource_namespace, name) last_over_time(kairos_upgrade_node_rollback_info{state="RollingBack"}[5m])
      )
    labels:
      severity: warning
    annotations:
      summary: A rollback has not undone a failed upgrade
      description: >-
        The upgrade {{ $labels.resource_namespace }}/{{ $labels.name }} of {{ or $labels.cluster "the cluster" }} has
        failed, and its rollback was skipped, was rejected or has not helped. Its status has both causes.
      runbook_url: docs/troubleshooting.md#kairosrollbackfailed
  - alert: KairosUpgradeStalled
    expr: time() - max by (cluster, resource_namespace, name) (kairos_upgrade_last_progress_timestamp_seconds) > 2700
    for: 5m
    labels:
      severity: warning
    annotations:
      summary: An upgrade has made no progress for more than 45 minutes
      description: >-
        No node of the upgrade {{ $labels.resource_namespace }}/{{ $labels.name }} of {{ or $labels.cluster "the cluster" }}
        has finished or moved to another step, although the upgrade is neither paused nor waiting.
      runbook_url: docs/troubleshooting.md#kairosupgradestalled
  # These series come from kube-state-metrics. The last term is the interval of the schedule. A suspended
  # CronJob has no next time, and raises no alert. Each automatic retry ends KairosUpgradeFailed, so the Job
  # fails from the third failed attempt in a row until an attempt completes.
  - alert: KairosAutoUpdateFailing
    expr: >-
      time() - max by (cluster, namespace) (
        kube_cronjob_status_last_successful_time{cronjob="kairos-auto-update"}
        or kube_cronjob_created{cronjob="kairos-auto-update"}
      )
      > 3 * max by (cluster, namespace) (
        kube_cronjob_next_schedule_time{cronjob="kairos-auto-update"} - (
          kube_cronjob_status_last_schedule_time{cronjob="kairos-auto-update"}
          or kube_cronjob_created{cronjob="kairos-auto-update"}
        )
      )
    for: 30m
    labels:
      severity: warning
    annotations:
      summary: Automatic updates have stopped or keep failing
      description: >-
        The CronJob {{ $labels.namespace }}/kairos-auto-update of {{ or $labels.cluster "the cluster" }} has not succeeded
        for three runs, so the nodes may get no new release. The log of its last Pod says why.
      runbook_url: docs/troubleshooting.md#kairosautoupdatefailing
