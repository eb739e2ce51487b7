# The chart puts these rules into a PrometheusRule. A Prometheus without its operator can load this
# file as it is. docs/troubleshooting.md explains each alert.
#
# `last_over_time` keeps an alert firing while the controller restarts.
groups:
- name: kairos-operator-artifact
  rules:
  - alert: KairosArtifactBuildFailing
    expr: max by (cluster, resource_namespace, name, reason) (last_over_time(kairos_artifact_info{phase="Error"}[5m]))
    for: 10m
    labels:
      severity: warning
    annotations:
      summary: An OSArtifact could not be built or exported
      description: >-
        The OSArtifact {{ $labels.resource_namespace }}/{{ $labels.name }} of {{ or $labels.cluster "the cluster" }} has
        failed with the reason {{ $labels.reason }}. Its status says what to do.
      runbook_url: docs/troubleshooting.md#kairosartifactbuildfailing
