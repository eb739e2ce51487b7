{{- define "kairos-operator.arguments.upgrade" }}{{ end }}

{{- define "kairos-operator.environment.upgrade" }}
# The image of the nodeop-controller has the node agent, which upgrades the nodes.
- name: AGENT_IMAGE
  value: {{ include "kairos-operator.image" (dict "root" .root "image" .root.Values.nodeop.image) | toYaml }}
{{- end }}
