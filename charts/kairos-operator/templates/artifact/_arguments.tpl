{{- define "kairos-operator.arguments.artifact" }}
- "--upload-check-address=0.0.0.0:8081"
{{- with .settings.tools.auroraboot }}
- {{ printf "--auroraboot-image=%s" . | quote }}
{{- end }}
{{- with .settings.tools.buildah }}
- {{ printf "--buildah-image=%s" . | quote }}
{{- end }}
{{- with .settings.tools.kairosInit }}
- {{ printf "--kairos-init-image=%s" . | quote }}
{{- end }}
{{- with .settings.defaultKairosVersion }}
- {{ printf "--default-kairos-version=%s" . | quote }}
{{- end }}
{{- if .settings.allowInsecureRegistries }}
- --allow-insecure-registries
{{- end }}
{{- with .settings.signingKeysSecret }}
- {{ printf "--signing-keys-secret=%s" . | quote }}
{{- end }}
{{- with .settings.builder }}
{{- include "kairos-operator.pull-secret-arguments" $.root }}
{{- range $key, $value := .nodeSelector }}
- {{ printf "--builder-node-selector=%s=%s" $key $value | quote }}
{{- end }}
{{- with .tolerations }}
- {{ printf "--builder-tolerations=%s" (toJson .) | quote }}
{{- end }}
{{- with .affinity }}
- {{ printf "--builder-affinity=%s" (toJson .) | quote }}
{{- end }}
{{- with .resources }}
- {{ printf "--builder-resources=%s" (toJson .) | quote }}
{{- end }}
{{- with .priorityClassName }}
- {{ printf "--priority-class-name=%s" . | quote }}
{{- end }}
{{- end }}
{{- end }}

{{- define "kairos-operator.environment.artifact" }}
# The image of the controller also contains the worker, which runs in builder Pods.
- name: WORKER_IMAGE
  value: {{ toYaml .image }}
{{- end }}
