# Each alert fires, stays and resolves, and related series raise none. `../rules.rs` runs these tests.
rule_files: [../../../../../charts/kairos-operator/alerts/labeller.yaml]
evaluation_interval: 1m
tests:
- name: nodes run their passive and recovery systems until they are repaired
  interval: 1m
  input_series:
  - series: 'kairos_node_info{cluster="site",node="worker-1",boot_state="passive",status="Cordoned"}'
    values: '1x29 stale'
  - series: 'kairos_node_info{cluster="site",node="worker-1",boot_state="passive",status="Ready"}'
    values: '_x30 1x570 stale'
  - {series: 'kairos_node_info{cluster="site",node="worker-2",boot_state="recovery"}', values: '1x600 stale'}
  - {series: 'kairos_node_info{cluster="site",node="worker-3",boot_state="active"}', values: '1x700'}
  alert_rule_test:
  - {eval_time: 9m, alertname: KairosNodeNotOnActiveSystem}
  - eval_time: 11m
    alertname: KairosNodeNotOnActiveSystem
    exp_alerts: &active-system
    - exp_labels: {severity: warning, cluster: site, node: worker-1, boot_state: passive}
      exp_annotations:
        summary: A node runs its passive or recovery system
        description: >-
          worker-1 in site has booted its passive system. Its active system may be broken, and it may boot that one
          next.
        runbook_url: docs/troubleshooting.md#kairosnodenotonactivesystem
    - exp_labels: {severity: warning, cluster: site, node: worker-2, boot_state: recovery}
      exp_annotations:
        summary: A node runs its passive or recovery system
        description: >-
          worker-2 in site has booted its recovery system. Its active system may be broken, and it may boot that one
          next.
        runbook_url: docs/troubleshooting.md#kairosnodenotonactivesystem
  - {eval_time: 31m, alertname: KairosNodeNotOnActiveSystem, exp_alerts: *active-system}
  - {eval_time: 10h, alertname: KairosNodeNotOnActiveSystem, exp_alerts: *active-system}
  - {eval_time: 11h, alertname: KairosNodeNotOnActiveSystem}
- name: detections fail again and again on one node, and once on another, in a cluster without a name
  interval: 1m
  input_series:
  - {series: 'kairos_node_detection_failures{node="worker-1"}', values: '1+1x60 stale'}
  - {series: 'kairos_node_detection_failures{node="worker-2"}', values: '1x10 stale'}
  alert_rule_test:
  - {eval_time: 6m, alertname: KairosLabellerFailing}
  - eval_time: 15m
    alertname: KairosLabellerFailing
    exp_alerts: &labeller-failing
    - exp_labels: {severity: warning, node: worker-1}
      exp_annotations:
        summary: The node-labeller cannot detect the system of a node
        description: >-
          The labels of worker-1 in the cluster may be stale, because its detection keeps failing. The Events of the
          Node name the cause.
        runbook_url: docs/troubleshooting.md#kairoslabellerfailing
  - {eval_time: 60m, alertname: KairosLabellerFailing, exp_alerts: *labeller-failing}
  - {eval_time: 70m, alertname: KairosLabellerFailing}
