{{- define "kairos-operator.arguments.nodeop" }}
{{- with .settings.priorityClass.name }}
- {{ printf "--priority-class-name=%s" . | quote }}
{{- end }}
{{- with .settings.defaultImage }}
- {{ printf "--default-image=%s" . | quote }}
{{- end }}
{{- range .settings.ignoreWorkloadsIn }}
- {{ printf "--ignore-workloads-in=%s" . | quote }}
{{- end }}
{{- include "kairos-operator.pull-secret-arguments" $.root }}
{{- end }}

{{- define "kairos-operator.environment.nodeop" }}
{{- if .root.Values.watchNamespaces }}
# The image also contains the node agent. Without permission to read its own Pod, the controller
# cannot discover the image name.
- name: AGENT_IMAGE
  value: {{ toYaml .image }}
{{- end }}
- name: NODE_NAME
  valueFrom:
    fieldRef:
      fieldPath: spec.nodeName
{{- end }}
