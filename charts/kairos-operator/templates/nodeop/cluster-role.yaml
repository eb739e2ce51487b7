{{- define "kairos-operator.rules.nodeop" -}}
- apiGroups: [batch]
  resources: [jobs]
  # patch: terminates a Job that cannot make progress, and shortens its TTL. delete: the Jobs of a
  # deleted NodeOp.
  verbs: [get, list, watch, create, patch, delete]
- apiGroups: [batch]
  # The CronJobs in spec.beforeFirstNode and spec.afterLastNode.
  resources: [cronjobs]
  verbs: [get]
- apiGroups: [""]
  resources: [pods]
  # delete: only Pods that the controller has created.
  verbs: [get, list, watch, create, delete]
- apiGroups: [""]
  # Events say why a Pod does not start.
  resources: [events]
  verbs: [list]
{{- end }}
{{- if .Values.nodeop.enabled }}
{{- $name := "nodeop-controller" }}
{{- $checker := "kairos-operator:health-checks" }}
# Grants only permissions that the controller uses. With permission to create Jobs, anyone who has
# its token can run privileged Pods on every node.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: kairos-{{ $name }}
  labels:
    {{- include "kairos-operator.labels" (dict "root" $ "name" $name) | nindent 4 }}
rules:
- apiGroups: [operator.kairos.io]
  resources: [nodeops]
  # patch: adds and removes the finalizer.
  verbs: [get, list, watch, patch]
- apiGroups: [operator.kairos.io]
  resources: [nodeops/status]
  verbs: [patch]
- apiGroups: [operator.kairos.io]
  resources: [nodeopupgrades, nodeconfigs]
  # A NodeOp obeys the pause and the deletion of its owner, and takes over its earlier results.
  verbs: [get]
- apiGroups: [""]
  resources: [nodes]
  # get: reads the boot ID before a reboot. patch: claims and cordons nodes.
  verbs: [get, list, watch, patch]
- apiGroups: [""]
  # The uid identifies the cluster, for the field `spread` of maintenance windows.
  resources: [namespaces]
  resourceNames: [kube-system]
  verbs: [get]
{{- if .Values.watchNamespaces }}
- apiGroups: [""]
  resources: [pods]
  # A drain covers Pods in all namespaces.
  verbs: [list, watch]
- apiGroups: [batch]
  resources: [jobs]
  # The controller watches all namespaces. With Roles, a deleted namespace would end the watch and
  # stop all operations.
  verbs: [get, list, watch]
{{- else }}
{{ include "kairos-operator.rules.nodeop" . }}
{{- end }}
- apiGroups: [""]
  resources: [pods/eviction]
  verbs: [create]
- apiGroups: [policy]
  # Shows whether a PDB can ever allow an eviction.
  resources: [poddisruptionbudgets]
  verbs: [list]
- apiGroups: [""]
  # Shows on which nodes a Pod with volumes can start.
  resources: [persistentvolumeclaims, persistentvolumes]
  verbs: [get]
- apiGroups: [apps]
  # Shows whether a workload still asks for the Pods that a node waits for.
  resources: [daemonsets, deployments, replicasets, statefulsets]
  verbs: [get]
- apiGroups: [storage.k8s.io]
  # A reboot waits until the volumes of evicted Pods are detached.
  resources: [volumeattachments]
  verbs: [list]
- apiGroups: [admissionregistration.k8s.io]
  # A drain evicts the Pods of admission webhooks after the Pods that they admit.
  resources: [mutatingwebhookconfigurations, validatingwebhookconfigurations]
  verbs: [list]
- apiGroups: [""]
  # The Service of such a webhook selects its Pods.
  resources: [services]
  verbs: [get]
- apiGroups: [""]
  # Health checks read as this user, so that they cannot use the controller's own permissions.
  resources: [users]
  resourceNames: [{{ $checker | quote }}]
  verbs: [impersonate]
- apiGroups: [events.k8s.io]
  resources: [events]
  # patch: counts the repeats of an Event.
  verbs: [create, patch]
- apiGroups: [coordination.k8s.io]
  # While the Go operator holds this Lease, in any namespace, this controller stays on standby.
  resources: [leases]
  resourceNames: [ce9721c3.kairos.io]
  verbs: [get]
---
{{ include "kairos-operator.cluster-role-binding" (dict "root" $ "name" $name "namespace" .Release.Namespace) }}
---
{{- $checks := printf "kairos-%s-health-checks" $name }}
# Grants permission to read the objects in spec.healthChecks. It has no rules of its own: Kubernetes
# aggregates the rules of all ClusterRoles with this label into it.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $checks }}
  labels:
    {{- include "kairos-operator.labels" (dict "root" $ "name" $name) | nindent 4 }}
aggregationRule:
  clusterRoleSelectors:
  - matchLabels:
      operator.kairos.io/health-checks: "true"
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ $checks }}
  labels:
    {{- include "kairos-operator.labels" (dict "root" $ "name" $name) | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: {{ $checks }}
subjects:
- apiGroup: rbac.authorization.k8s.io
  kind: User
  name: {{ $checker | quote }}
{{- include "kairos-operator.watched-roles" (dict "root" . "name" $name "rules" (include "kairos-operator.rules.nodeop" .)) }}
{{- end }}
