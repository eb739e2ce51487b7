# The chart puts these rules into a PrometheusRule. A Prometheus without its operator can load this
# file as it is. docs/troubleshooting.md explains each alert.
#
# `last_over_time` keeps an alert firing while the controller restarts.
groups:
- name: kairos-operator-labeller
  rules:
  - alert: KairosNodeNotOnActiveSystem
    expr: max by (cluster, node, boot_state) (last_over_time(kairos_node_info{boot_state=~"passive|recovery"}[5m]))
    for: 10m
    labels:
      severity: warning
    annotations:
      summary: A node runs its passive or recovery system
      description: >-
        {{ $labels.node }} in {{ or $labels.cluster "the cluster" }} has booted its {{ $labels.boot_state }} system. Its
        active system may be broken, and it may boot that one next.
      runbook_url: docs/troubleshooting.md#kairosnodenotonactivesystem
  - alert: KairosLabellerFailing
    expr: max by (cluster, node) (last_over_time(kairos_node_detection_failures[5m])) > 2
    for: 10m
    labels:
      severity: warning
    annotations:
      summary: The node-labeller cannot detect the system of a node
      description: >-
        The labels of {{ $labels.node }} in {{ or $labels.cluster "the cluster" }} may be stale, because its detection
        keeps failing. The Events of the Node name the cause.
      runbook_url: docs/troubleshooting.md#kairoslabellerfailing
