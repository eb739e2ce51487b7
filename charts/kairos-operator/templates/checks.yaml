{{- /*
Rejects two commands that would damage what the cluster has. `lookup` finds nothing under
`helm template` and Argo CD, so the guides warn of both too.
*/}}
{{- $deployments := (lookup "apps/v1" "Deployment" .Release.Namespace "").items | default list }}

{{- /*
The official chart has our name, and owns its namespace. An upgrade to our chart would delete that
namespace with all its objects. Its Deployment can have any name, but always has this selector.
*/}}
{{- $official := lookup "apps/v1" "Deployment" "operator-system" "operator-kairos-operator" }}
{{- range $deployments }}
{{- $labels := .spec.selector.matchLabels | default dict }}
{{- if and (eq (get $labels "app.kubernetes.io/name") "kairos-operator") (eq (get $labels "app.kubernetes.io/component") "operator") }}
{{- $official = . }}
{{- end }}
{{- end }}
{{- with $official }}
{{- fail (printf "The Deployment %s/%s is the official Kairos operator. Nothing was changed. To replace it, follow the guide \"Migrate from the Go operator\" in docs/migrate.md." .metadata.namespace .metadata.name) }}
{{- end }}

{{- /* A published chart has its registry as a default, which Helm does not pass on to a clone's chart. */}}
{{- range $controller := include "kairos-operator.controllers" . | fromJsonArray }}
{{- $new := include "kairos-operator.image" (dict "root" $ "image" .settings.image) }}
{{- range $deployments }}
{{- $old := (first .spec.template.spec.containers).image }}
{{- if and $.Release.IsUpgrade (eq .metadata.name $controller.name) (contains "/" $old) (not (contains "/" $new)) }}
{{- fail (printf "The %s runs %s, but would get %s, without a registry. Nothing was changed. Name the chart that you have installed, or set image.registry." .metadata.name $old $new) }}
{{- end }}
{{- end }}
{{- end }}
