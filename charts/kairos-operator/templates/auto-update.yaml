{{- if .Values.autoUpdate.enabled }}
{{- $own := .Values.autoUpdate }}
{{- $defaults := .Values.defaults }}
{{- $context := dict "root" $ "name" "auto-update" "namespace" .Release.Namespace }}
{{- $labels := include "kairos-operator.labels" $context }}
{{- if and .Values.watchNamespaces (not (has $own.namespace .Values.watchNamespaces)) }}
{{- fail "autoUpdate.namespace must be one of watchNamespaces" }}
{{- end }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: auto-update
  namespace: {{ toYaml .Release.Namespace }}
  labels:
    {{- $labels | nindent 4 }}
---
# Whoever can set the image of an upgrade is root on every node.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: kairos-auto-update
  namespace: {{ toYaml $own.namespace }}
  labels:
    {{- $labels | nindent 4 }}
rules:
- apiGroups: [operator.kairos.io]
  resources: [nodeopupgrades]
  resourceNames: [{{ quote $own.name }}]
  verbs: [get, patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: kairos-auto-update
  namespace: {{ toYaml $own.namespace }}
  labels:
    {{- $labels | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: kairos-auto-update
{{ include "kairos-operator.subjects" $context }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: kairos-auto-update
  labels:
    {{- $labels | nindent 4 }}
rules:
- apiGroups: [""]
  # Their labels say which images fit.
  resources: [nodes]
  verbs: [list]
---
{{ include "kairos-operator.cluster-role-binding" $context }}
---
apiVersion: batch/v1
kind: CronJob
metadata:
  # The alert KairosAutoUpdateFailing selects this name.
  name: kairos-auto-update
  namespace: {{ toYaml .Release.Namespace }}
  labels:
    {{- $labels | nindent 4 }}
spec:
  schedule: {{ quote $own.schedule }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      # The next run is the retry. A Pod that never starts must not hold it up.
      backoffLimit: 0
      activeDeadlineSeconds: 900
      template:
        metadata:
          labels:
            {{- $podLabels := omit ($defaults.podLabels | default dict) "app.kubernetes.io/name" }}
            {{- include "kairos-operator.labels" (dict "root" $ "name" "auto-update" "labels" $podLabels) | nindent 12 }}
          {{- with $defaults.podAnnotations }}
          annotations:
            {{- toYaml . | nindent 12 }}
          {{- end }}
        spec:
          serviceAccountName: auto-update
          restartPolicy: Never
          {{- with .Values.imagePullSecrets }}
          imagePullSecrets: {{ toJson . }}
          {{- end }}
          affinity: {{ include "kairos-operator.placement" (dict "settings" $defaults "needsControlPlane" (include "kairos-operator.needs-control-plane" .)) }}
          {{- range $field, $value := pick $defaults "nodeSelector" "priorityClassName" }}
          {{- if $value }}
          {{ $field }}: {{ toJson $value }}
          {{- end }}
          {{- end }}
          tolerations:
          {{- include "kairos-operator.tolerations" . | trim | nindent 10 }}
          {{- with $defaults.tolerations }}
          {{- toYaml . | nindent 10 }}
          {{- end }}
          securityContext:
            runAsNonRoot: true
            runAsUser: 65532
            runAsGroup: 65532
            seccompProfile:
              type: RuntimeDefault
          containers:
          - name: auto-update
            image: {{ include "kairos-operator.image" (dict "root" $ "image" $own.image) | toYaml }}
            imagePullPolicy: {{ .Values.image.pullPolicy }}
            args:
            - upgrade
            - --latest
            - --no-create
            - --detach
            - {{ printf "--name=%s" $own.name | quote }}
            - {{ printf "--namespace=%s" $own.namespace | quote }}
            {{- with $own.mirror }}
            - {{ printf "--registry=%s" . | quote }}
            {{- end }}
            {{- if $own.caConfigMap }}
            - --ca-file=/registry/ca.crt
            {{- end }}
            {{- /* An empty file must not turn the verification off. */}}
            {{- if kindIs "string" $own.signedBy }}
            {{- if contains "PRIVATE KEY" $own.signedBy }}
            {{- fail "autoUpdate.signedBy must be the public key, cosign.pub" }}
            {{- else if not (regexMatch `(?i)BEGIN PUBLIC KEY|^\W*(none|https://github\.com/\S+)\s*$` $own.signedBy) }}
            {{- fail "autoUpdate.signedBy must be https://github.com/OWNER/REPOSITORY, none, or the text of cosign.pub, as with --set-file" }}
            {{- end }}
            - {{ printf "--signed-by=%s" $own.signedBy | quote }}
            {{- end }}
            env:
            {{- $env := prepend ($own.extraEnv | default list) (dict "name" "DOCKER_CONFIG" "value" "/registry") }}
            {{- include "kairos-operator.unique-env" (dict "name" "auto-update" "env" $env) }}
            {{- toYaml $env | nindent 12 }}
            {{- with $defaults.resources }}
            resources:
              {{- toYaml . | nindent 14 }}
            {{- end }}
            securityContext:
              allowPrivilegeEscalation: false
              readOnlyRootFilesystem: true
              capabilities:
                drop: [ALL]
          {{- if or $own.credentialsSecret $own.caConfigMap }}
            volumeMounts:
            - name: registry
              mountPath: /registry
          volumes:
          - name: registry
            projected:
              sources:
              {{- with $own.credentialsSecret }}
              - secret:
                  name: {{ quote . }}
                  items: [{key: .dockerconfigjson, path: config.json}]
              {{- end }}
              {{- with $own.caConfigMap }}
              - configMap:
                  name: {{ quote . }}
                  items: [{key: ca.crt, path: ca.crt}]
              {{- end }}
          {{- end }}
{{- if .Values.networkPolicy.enabled }}
---
# Nothing connects to the Pod. It needs DNS, and a registry or a proxy at any address and port.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: auto-update
  namespace: {{ toYaml .Release.Namespace }}
  labels:
    {{- $labels | nindent 4 }}
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: auto-update
  policyTypes: [Ingress, Egress]
  egress: [{}]
{{- end }}
{{- end }}
