# Each alert fires, stays and resolves, and related series raise none. `../rules.rs` runs these tests.
rule_files: [../../../../../charts/kairos-operator/alerts/upgrade.yaml]
evaluation_interval: 1m
tests:
- name: a failure alerts across a restart and until a retry, once for each node or else for the object
  interval: 1m
  input_series:
  - series: 'kairos_upgrade_node_since_timestamp_seconds{cluster="site",resource_namespace="default",name="a",node="worker-1",reason="FellBack",phase="Failed",instance="old"}'
    values: '_x10 600x20 stale'
  - series: 'kairos_upgrade_node_since_timestamp_seconds{cluster="site",resource_namespace="default",name="a",node="worker-1",reason="FellBack",phase="Failed",instance="new"}'
    values: '_x34 600x600 stale'
  - series: 'kairos_upgrade_node_since_timestamp_seconds{cluster="site",resource_namespace="default",name="a",node="worker-2",phase="Running",step="Running"}'
    values: '600x10'
  - series: 'kairos_upgrade_info{cluster="site",resource_namespace="default",name="a",reason="FellBack",phase="Failed",state="Failed"}'
    values: '_x10 1x624 stale'
  - series: 'kairos_upgrade_info{cluster="site",resource_namespace="default",name="b",reason="BeforeFirstNodeFailed",phase="Failed",state="Failed"}'
    values: '_x10 1x624 stale'
  - series: 'kairos_upgrade_info{cluster="site",resource_namespace="default",name="c",reason="Completed",phase="Completed"}'
    values: '1x700'
  - series: 'kairos_upgrade_info{cluster="site",resource_namespace="default",name="d",reason="FellBack",phase="Failed",state="Repaired"}'
    values: '1x700'
  alert_rule_test:
  - {eval_time: 9m, alertname: KairosUpgradeFailed}
  - eval_time: 11m
    alertname: KairosUpgradeFailed
    exp_alerts: &upgrade-failed
    - exp_labels: {severity: warning, cluster: site, resource_namespace: default, name: a, node: worker-1, reason: FellBack}
      exp_annotations:
        summary: An upgrade has failed
        description: >-
          The upgrade default/a of site has failed on worker-1 with the reason FellBack. Its status says what to do.
        runbook_url: docs/troubleshooting.md#kairosupgradefailed
    - exp_labels: {severity: warning, cluster: site, resource_namespace: default, name: b, reason: BeforeFirstNodeFailed}
      exp_annotations:
        summary: An upgrade has failed
        description: >-
          The upgrade default/b of site has failed with the reason BeforeFirstNodeFailed. Its status says what to do.
        runbook_url: docs/troubleshooting.md#kairosupgradefailed
  - {eval_time: 33m, alertname: KairosUpgradeFailed, exp_alerts: *upgrade-failed}
  - {eval_time: 10h, alertname: KairosUpgradeFailed, exp_alerts: *upgrade-failed}
  - {eval_time: 11h, alertname: KairosUpgradeFailed}
- name: a rollback alerts if it fails or is rejected, but not if it succeeds, and neither does another rejection
  interval: 1m
  input_series:
  - series: 'kairos_upgrade_info{cluster="site",resource_namespace="default",name="failed",reason="RollbackFailed",state="Failed"}'
    values: '_x10 1x20 stale'
  - series: 'kairos_upgrade_info{cluster="site",resource_namespace="default",name="rejected",reason="NodeOpRejected",state="Blocked"}'
    values: '_x10 1x20 stale'
  - series: 'kairos_upgrade_node_rollback_info{cluster="site",resource_namespace="default",name="rejected",node="a",state="RollingBack"}'
    values: '1x60'
  - series: 'kairos_upgrade_info{cluster="site",resource_namespace="default",name="done",reason="FellBack",state="Failed"}'
    values: '1x60'
  - series: 'kairos_upgrade_node_rollback_info{cluster="site",resource_namespace="default",name="done",node="a",state="RolledBack"}'
    values: '1x60'
  - series: 'kairos_upgrade_info{cluster="site",resource_namespace="default",name="new",reason="NodeOpRejected",state="Blocked"}'
    values: '1x60'
  alert_rule_test:
  - {eval_time: 9m, alertname: KairosRollbackFailed}
  - eval_time: 11m
    alertname: KairosRollbackFailed
    exp_alerts: &rollback-failed
    - exp_labels: {severity: warning, cluster: site, resource_namespace: default, name: failed}
      exp_annotations:
        summary: A rollback has not undone a failed upgrade
        description: >-
          The upgrade default/failed of site has failed, and its rollback was skipped, was rejected or has not helped.
          Its status has both causes.
        runbook_url: docs/troubleshooting.md#kairosrollbackfailed
    - exp_labels: {severity: warning, cluster: site, resource_namespace: default, name: rejected}
      exp_annotations:
        summary: A rollback has not undone a failed upgrade
        description: >-
          The upgrade default/rejected of site has failed, and its rollback was skipped, was rejected or has not helped.
          Its status has both causes.
        runbook_url: docs/troubleshooting.md#kairosrollbackfailed
  - {eval_time: 29m, alertname: KairosRollbackFailed, exp_alerts: *rollback-failed}
  - {eval_time: 40m, alertname: KairosRollbackFailed}
- name: one upgrade makes no progress for 100 minutes, and one makes progress
  interval: 1m
  input_series:
  - series: 'kairos_upgrade_last_progress_timestamp_seconds{cluster="site",resource_namespace="default",name="a"}'
    values: '0x99 6000x20'
  - series: 'kairos_upgrade_last_progress_timestamp_seconds{cluster="site",resource_namespace="default",name="b"}'
    values: '0x39 2400x39 4800x40'
  alert_rule_test:
  - {eval_time: 45m, alertname: KairosUpgradeStalled}
  - eval_time: 52m
    alertname: KairosUpgradeStalled
    exp_alerts: &upgrade-stalled
    - exp_labels: {severity: warning, cluster: site, resource_namespace: default, name: a}
      exp_annotations:
        summary: An upgrade has made no progress for more than 45 minutes
        description: >-
          No node of the upgrade default/a of site has finished or moved to another step, although the upgrade is
          neither paused nor waiting.
        runbook_url: docs/troubleshooting.md#kairosupgradestalled
  - {eval_time: 99m, alertname: KairosUpgradeStalled, exp_alerts: *upgrade-stalled}
  - {eval_time: 101m, alertname: KairosUpgradeStalled}
- name: an upgrade waits for its window
  interval: 1m
  input_series:
  - series: 'kairos_upgrade_info{cluster="site",resource_namespace="default",name="a",phase="Running",state="Waiting",reason="WindowClosed"}'
    values: '1x180'
  alert_rule_test:
  - {eval_time: 3h, alertname: KairosUpgradeFailed}
  - {eval_time: 3h, alertname: KairosUpgradeStalled}
- name: an hourly update succeeds, fails four times, and succeeds again
  interval: 1m
  input_series:
  - series: 'kube_cronjob_created{cluster="site",namespace="kairos-operator",cronjob="kairos-auto-update"}'
    values: '0x420'
  - series: 'kube_cronjob_status_last_schedule_time{cluster="site",namespace="kairos-operator",cronjob="kairos-auto-update"}'
    values: '0x59 3600x59 7200x59 10800x59 14400x59 18000x59 21600x59'
  - series: 'kube_cronjob_next_schedule_time{cluster="site",namespace="kairos-operator",cronjob="kairos-auto-update"}'
    values: '3600x59 7200x59 10800x59 14400x59 18000x59 21600x59 25200x59'
  - series: 'kube_cronjob_status_last_successful_time{cluster="site",namespace="kairos-operator",cronjob="kairos-auto-update"}'
    values: '_x61 3605x299 21605x59'
  alert_rule_test:
  - {eval_time: 239m, alertname: KairosAutoUpdateFailing}
  - eval_time: 275m
    alertname: KairosAutoUpdateFailing
    exp_alerts: &auto-update
    - exp_labels: {severity: warning, cluster: site, namespace: kairos-operator}
      exp_annotations:
        summary: Automatic updates have stopped or keep failing
        description: >-
          The CronJob kairos-operator/kairos-auto-update of site has not succeeded for three runs, so the nodes may get no
          new release. The log of its last Pod says why.
        runbook_url: docs/troubleshooting.md#kairosautoupdatefailing
  - {eval_time: 355m, alertname: KairosAutoUpdateFailing, exp_alerts: *auto-update}
  - {eval_time: 365m, alertname: KairosAutoUpdateFailing}
- name: an update that has never run counts, unlike a weekly one, a suspended one and another CronJob
  interval: 1m
  input_series:
  - series: 'kube_cronjob_created{cluster="site",namespace="kairos-operator",cronjob="kairos-auto-update"}'
    values: '0x240'
  - series: 'kube_cronjob_next_schedule_time{cluster="site",namespace="kairos-operator",cronjob="kairos-auto-update"}'
    values: '3600x240'
  - series: 'kube_cronjob_created{cluster="weekly",namespace="kairos-operator",cronjob="kairos-auto-update"}'
    values: '0x240'
  - series: 'kube_cronjob_next_schedule_time{cluster="weekly",namespace="kairos-operator",cronjob="kairos-auto-update"}'
    values: '604800x240'
  - series: 'kube_cronjob_created{cluster="suspended",namespace="kairos-operator",cronjob="kairos-auto-update"}'
    values: '0x240'
  - series: 'kube_cronjob_created{cluster="other",namespace="kairos-operator",cronjob="backup"}'
    values: '0x240'
  - series: 'kube_cronjob_next_schedule_time{cluster="other",namespace="kairos-operator",cronjob="backup"}'
    values: '3600x240'
  alert_rule_test:
  - {eval_time: 215m, alertname: KairosAutoUpdateFailing, exp_alerts: *auto-update}
