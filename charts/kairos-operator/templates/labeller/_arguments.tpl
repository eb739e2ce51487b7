{{- define "kairos-operator.arguments.labeller" }}
{{- with .settings.detect }}
- {{ printf "--detect-namespace=%s" .namespace | quote }}
{{- include "kairos-operator.pull-secret-arguments" $.root }}
{{- with .priorityClassName }}
- {{ printf "--priority-class-name=%s" . | quote }}
{{- end }}
{{- end }}
{{- with .settings.selector }}
- {{ printf "--node-selector=%s" . | quote }}
{{- end }}
{{- end }}

{{- define "kairos-operator.environment.labeller" }}
# Detection Pods run the image of the controller.
- name: DETECT_IMAGE
  value: {{ toYaml .image }}
{{- end }}
