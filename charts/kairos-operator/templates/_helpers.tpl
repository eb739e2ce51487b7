{{/* Names are fixed, so that a second installation in the same cluster is rejected. */}}

{{/* The name of each controller and its objects, by its key in the values. */}}
{{- define "kairos-operator.names" -}}
nodeop: nodeop-controller
upgrade: upgrade-controller
artifact: artifact-controller
labeller: node-labeller
{{- end }}

{{/* The enabled controllers as JSON: key, name and settings, with the defaults. */}}
{{- define "kairos-operator.controllers" -}}
{{- $controllers := list }}
{{- range $key, $name := include "kairos-operator.names" . | fromYaml }}
{{- $own := get $.Values $key }}
{{- if $own.enabled }}
{{- $settings := deepCopy $.Values.defaults }}
{{- range $field, $value := $own }}
{{- $_ := set $settings $field $value }}
{{- end }}
{{- $controllers = append $controllers (dict "key" $key "name" $name "settings" $settings) }}
{{- end }}
{{- end }}
{{- $controllers | toJson }}
{{- end }}

{{/* The image tag of the controller .name, or else the common one, as a valid label value. */}}
{{- define "kairos-operator.version" -}}
{{- $tag := .root.Values.image.tag | default .root.Chart.AppVersion }}
{{- range $key, $name := include "kairos-operator.names" . | fromYaml | merge (dict "autoUpdate" "auto-update") }}
{{- if eq $name $.name }}
{{- $tag = (get $.root.Values $key).image.tag | default $tag }}
{{- end }}
{{- end }}
{{- $tag | trunc 63 | trimAll "-_." }}
{{- end }}

{{/*
Labels of an object of the controller .name, merged into one map so that no key appears twice. In
order of precedence: .labels, the name, commonLabels, part-of and the version.
*/}}
{{- define "kairos-operator.labels" -}}
{{- $labels := dict "app.kubernetes.io/part-of" "kairos-operator" "app.kubernetes.io/version" (include "kairos-operator.version" .) }}
{{- range list .root.Values.commonLabels (dict "app.kubernetes.io/name" .name) .labels }}
{{- range $key, $value := . }}
{{- $_ := set $labels $key $value }}
{{- end }}
{{- end }}
{{- toYaml $labels }}
{{- end }}

{{/*
Taints that every controller tolerates. All nodes may belong to the control plane, and the only node
that can run a replacement Pod may be cordoned.
*/}}
{{- define "kairos-operator.tolerations" -}}
{{- range list "node-role.kubernetes.io/control-plane" "node-role.kubernetes.io/master" "node-role.kubernetes.io/etcd" "CriticalAddonsOnly" "node.kubernetes.io/unschedulable" }}
- key: {{ . }}
  operator: Exists
{{- end }}
{{- end }}

{{/*
"true" if our Pods need a control-plane node. A hosted control plane has no Node, and the Pods would
stay Pending. `lookup` finds no Node at all under `helm template`, which keeps the requirement.
*/}}
{{- define "kairos-operator.needs-control-plane" -}}
{{- if .Values.controlPlaneOnly }}
{{- $nodes := (lookup "v1" "Node" "" "").items | default list }}
{{- $needs := empty $nodes }}
{{- range $nodes }}
{{- $needs = or $needs (hasKey (.metadata.labels | default dict) "node-role.kubernetes.io/control-plane") }}
{{- end }}
{{- if $needs }}true{{ end }}
{{- end }}
{{- end }}

{{/*
The affinity of .settings as JSON, which requires a control-plane node if .needsControlPlane is set.
A kubelet can get the token of each of its Pods, and can outweigh any preference. Users with their own
node selector or node affinity have chosen which nodes to trust.
*/}}
{{- define "kairos-operator.placement" -}}
{{- $affinity := deepCopy (.settings.affinity | default dict) }}
{{- if and .needsControlPlane (not .settings.nodeSelector) (not $affinity.nodeAffinity) }}
{{- $role := dict "key" "node-role.kubernetes.io/control-plane" "operator" "Exists" }}
{{- $terms := dict "nodeSelectorTerms" (list (dict "matchExpressions" (list $role))) }}
{{- $_ := set $affinity "nodeAffinity" (dict "requiredDuringSchedulingIgnoredDuringExecution" $terms) }}
{{- end }}
{{- toJson $affinity }}
{{- end }}

{{/* The placement of the controller .name. By default, its replicas prefer different nodes. */}}
{{- define "kairos-operator.affinity" -}}
{{- $term := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" (dict "matchLabels" (dict "app.kubernetes.io/name" .name)) }}
{{- $spread := dict "preferredDuringSchedulingIgnoredDuringExecution" (list (dict "weight" 100 "podAffinityTerm" $term)) }}
{{- merge (include "kairos-operator.placement" . | fromJson) (dict "podAntiAffinity" $spread) | toYaml }}
{{- end }}

{{/* Full name of the image .image, with its digest, its own tag, the common tag or the version of the chart. */}}
{{- define "kairos-operator.image" -}}
{{- with .root.Values.image.registry }}{{ . | trimSuffix "/" }}/{{ end }}{{ .image.repository }}
{{- if .image.digest }}@{{ .image.digest }}
{{- else }}:{{ .image.tag | default .root.Values.image.tag | default .root.Chart.AppVersion }}
{{- end }}
{{- end }}

{{/* The environment variables that the chart sets for the controller .key. */}}
{{- define "kairos-operator.environment" -}}
{{ include (printf "kairos-operator.environment.%s" .key) . | trim }}
- name: POD_NAME
  valueFrom:
    fieldRef:
      fieldPath: metadata.name
- name: POD_NAMESPACE
  valueFrom:
    fieldRef:
      fieldPath: metadata.namespace
{{- end }}

{{/* Fails if the list of environment variables .env sets a name twice. */}}
{{- define "kairos-operator.unique-env" -}}
{{- $seen := dict }}
{{- range .env }}
{{- if hasKey $seen .name }}
{{- fail (printf "extraEnv of the %s sets %s, which is already set; remove it" $.name .name) }}
{{- end }}
{{- $_ := set $seen .name true }}
{{- end }}
{{- end }}

{{/* The arguments that pass imagePullSecrets on to the Pods that a controller creates. */}}
{{- define "kairos-operator.pull-secret-arguments" -}}
{{- range .Values.imagePullSecrets }}
- {{ printf "--image-pull-secret=%s" .name | quote }}
{{- end }}
{{- end }}

{{/* The subject of a binding: the ServiceAccount of the controller. */}}
{{- define "kairos-operator.subjects" -}}
subjects:
- kind: ServiceAccount
  name: {{ .name }}
  namespace: {{ toYaml .namespace }}
{{- end }}

{{/* The binding of the controller .name to its ClusterRole. */}}
{{- define "kairos-operator.cluster-role-binding" -}}
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: kairos-{{ .name }}
  labels:
    {{- include "kairos-operator.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: kairos-{{ .name }}
{{ include "kairos-operator.subjects" . }}
{{- end }}

{{/* A Role with the rules .rules and its binding to .name, in each watched namespace. */}}
{{- define "kairos-operator.watched-roles" -}}
{{- range .root.Values.watchNamespaces }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  # The suffix avoids a clash with the leader election Role in the controller's namespace.
  name: {{ $.name }}-watched
  namespace: {{ toYaml . }}
  labels:
    {{- include "kairos-operator.labels" $ | nindent 4 }}
rules:
{{ $.rules }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $.name }}-watched
  namespace: {{ toYaml . }}
  labels:
    {{- include "kairos-operator.labels" $ | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ $.name }}-watched
{{ include "kairos-operator.subjects" (dict "name" $.name "namespace" $.root.Release.Namespace) }}
{{- end }}
{{- end }}
