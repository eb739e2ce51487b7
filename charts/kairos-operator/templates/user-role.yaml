{{- if .Values.userRole }}
# For users of `kubectl kairos`. An administrator has to bind it to them.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: kairos-user
  labels:
    {{- include "kairos-operator.labels" (dict "root" $ "name" "kubectl-kairos") | nindent 4 }}
rules:
- apiGroups: [operator.kairos.io]
  resources: [nodeops, nodeopupgrades, nodeconfigs]
  verbs: [create, delete, get, list, patch, watch]
- apiGroups: [build.kairos.io]
  resources: [osartifacts]
  verbs: [create, delete, get, list, patch, watch]
- apiGroups: [batch]
  resources: [jobs]
  verbs: [list]
- apiGroups: [apps]
  resources: [deployments]
  verbs: [list]
- apiGroups: [""]
  resources: [pods]
  verbs: [create, delete, get, list, watch]
- apiGroups: [""]
  resources: [pods/log]
  verbs: [get]
- apiGroups: [""]
  resources: [pods/exec]
  verbs: [create, get]
- apiGroups: [""]
  resources: [secrets]
  # delete, patch: `configure` applies its Secret, and deletes the previous one.
  verbs: [create, delete, patch]
- apiGroups: [""]
  resources: [nodes]
  verbs: [list, patch]
{{- end }}
