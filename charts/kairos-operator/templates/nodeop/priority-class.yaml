{{- with .Values.nodeop }}
{{- if and .enabled .priorityClass.create .priorityClass.name }}
# The Pods of operations rank above ordinary Pods, so that operations work on a full node, and below
# the Pods that the node itself needs. They never preempt other Pods.
apiVersion: scheduling.k8s.io/v1
kind: PriorityClass
metadata:
  name: {{ toYaml .priorityClass.name }}
  labels:
    {{- include "kairos-operator.labels" (dict "root" $ "name" "nodeop-controller") | nindent 4 }}
value: {{ .priorityClass.value | int }}
preemptionPolicy: Never
description: Pods of operations on Kairos nodes.
{{- end }}
{{- end }}
