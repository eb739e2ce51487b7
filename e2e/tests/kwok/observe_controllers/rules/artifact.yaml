# Each alert fires, stays and resolves, and related series raise none. `../rules.rs` runs these tests.
rule_files: [../../../../../charts/kairos-operator/alerts/artifact.yaml]
evaluation_interval: 1m
tests:
- name: one build stays failed until it is retried, and one is corrected at once
  interval: 1m
  input_series:
  - series: 'kairos_artifact_info{cluster="site",resource_namespace="default",name="a",reason="BuildFailed",phase="Error"}'
    values: '_x5 1x60 stale'
  - series: 'kairos_artifact_info{cluster="site",resource_namespace="default",name="b",reason="InvalidSpec",phase="Error"}'
    values: '1x2 stale'
  - series: 'kairos_artifact_info{cluster="site",resource_namespace="default",name="b",reason="Completed",phase="Ready"}'
    values: '_x3 1x80'
  alert_rule_test:
  - {eval_time: 12m, alertname: KairosArtifactBuildFailing}
  - eval_time: 16m
    alertname: KairosArtifactBuildFailing
    exp_alerts: &build-failing
    - exp_labels: {severity: warning, cluster: site, resource_namespace: default, name: a, reason: BuildFailed}
      exp_annotations:
        summary: An OSArtifact could not be built or exported
        description: >-
          The OSArtifact default/a of site has failed with the reason BuildFailed. Its status says what to do.
        runbook_url: docs/troubleshooting.md#kairosartifactbuildfailing
  - {eval_time: 65m, alertname: KairosArtifactBuildFailing, exp_alerts: *build-failing}
  - {eval_time: 72m, alertname: KairosArtifactBuildFailing}
