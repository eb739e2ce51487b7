{{- /*
Rejects two commands that would damage what the cluster has. `lookup` finds nothing under
`helm template` and Argo CD, so the guides warn of both too.
*/}}
{{- $deployments := (lookup "apps/v1" "Deployment" "" "").items | default list }}

{{- /*
The official chart has our name, and owns its namespace. An upgrade to our chart would delete that
namespace with all its objects, even after the Deployment is gone. That Deployment can have any name,
but always has this selector. The one of the official kustomize files has a fixed name instead.
*/}}
{{- $migrate := "the official Kairos operator. Nothing was changed. To replace it, follow the guide \"Migrate from the Go operator\" in docs/migrate.md." }}
{{- $official := lookup "apps/v1" "Deployment" "operator-system" "operator-kairos-operator" }}
{{- range $deployments }}
{{- $labels := .spec.selector.matchLabels | default dict }}
{{- if and (eq (get $labels "app.kubernetes.io/name") "kairos-operator") (eq (get $labels "app.kubernetes.io/component") "operator") }}
{{- $official = . }}
{{- end }}
{{- end }}
{{- with $official }}
{{- fail (printf "The Deployment %s/%s is %s" .metadata.namespace .metadata.name $migrate) }}
{{- end }}
{{- with (lookup "v1" "Namespace" "" .Release.Namespace).metadata }}
{{- $isOwned := and $.Release.IsUpgrade (eq (dig "annotations" "meta.helm.sh/release-name" "" .) $.Release.Name) }}
{{- $isKept := eq (dig "annotations" "helm.sh/resource-policy" "" .) "keep" }}
{{- if and $isOwned (not $isKept) (eq (dig "labels" "app.kubernetes.io/name" "" .) "kairos-operator") }}
{{- fail (printf "Helm would delete the namespace %s, which belongs to %s" .name $migrate) }}
{{- end }}
{{- end }}

{{- /* A published chart has its registry as a default, which Helm does not pass on to a clone's chart. */}}
{{- range $controller := include "kairos-operator.controllers" . | fromJsonArray }}
{{- $new := include "kairos-operator.image" (dict "root" $ "image" .settings.image) }}
{{- range $deployments }}
{{- $old := (first .spec.template.spec.containers).image }}
{{- $isOurs := and (eq .metadata.namespace $.Release.Namespace) (eq .metadata.name $controller.name) }}
{{- if and $.Release.IsUpgrade $isOurs (contains "/" $old) (not (contains "/" $new)) }}
{{- fail (printf "The %s runs %s, but would get %s, without a registry. Nothing was changed. Name the chart that you have installed, or set image.registry and image.tag." .metadata.name $old $new) }}
{{- end }}
{{- end }}
{{- end }}
