{{- $needsControlPlane := include "kairos-operator.needs-control-plane" . }}
{{- range include "kairos-operator.controllers" . | fromJsonArray }}
{{- $context := dict "root" $ "key" .key "settings" .settings "image" (include "kairos-operator.image" (dict "root" $ "image" .settings.image)) }}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ .name }}
  namespace: {{ toYaml $.Release.Namespace }}
  labels:
    {{- include "kairos-operator.labels" (dict "root" $ "name" .name) | nindent 4 }}
spec:
  replicas: {{ .settings.replicas }}
  # The old Pod stays until the new one is ready, for example if the new image cannot be pulled. Two
  # Pods at once are safe, because only the leader reconciles.
  strategy:
    type: RollingUpdate
    rollingUpdate:
      maxSurge: 1
      maxUnavailable: 0
  selector:
    matchLabels:
      app.kubernetes.io/name: {{ .name }}
  template:
    metadata:
      labels:
        {{- /* The selectors match the name, so podLabels cannot replace it. */}}
        {{- $podLabels := omit (.settings.podLabels | default dict) "app.kubernetes.io/name" }}
        {{- include "kairos-operator.labels" (dict "root" $ "name" .name "labels" $podLabels) | nindent 8 }}
      {{- with .settings.podAnnotations }}
      annotations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      serviceAccountName: {{ .name }}
      terminationGracePeriodSeconds: 30
      {{- with $.Values.imagePullSecrets }}
      imagePullSecrets:
      {{- toYaml . | nindent 6 }}
      {{- end }}
      {{- with .settings.priorityClassName }}
      priorityClassName: {{ toYaml . }}
      {{- end }}
      {{- with .settings.nodeSelector }}
      nodeSelector:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      tolerations:
      {{- include "kairos-operator.tolerations" . | trim | nindent 6 }}
      {{- with .settings.tolerations }}
      {{- toYaml . | nindent 6 }}
      {{- end }}
      affinity:
        {{- include "kairos-operator.affinity" (dict "name" .name "settings" .settings "needsControlPlane" $needsControlPlane) | nindent 8 }}
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        seccompProfile:
          type: RuntimeDefault
      {{- with .settings.extraVolumes }}
      volumes:
      {{- toYaml . | nindent 6 }}
      {{- end }}
      containers:
      - name: {{ .name }}
        image: {{ toYaml $context.image }}
        imagePullPolicy: {{ $.Values.image.pullPolicy }}
        args:
        - {{ printf "--log-format=%s" .settings.logFormat | quote }}
        - {{ printf "--log-level=%s" .settings.logLevel | quote }}
        {{- if ne .key "labeller" }}
        {{- range $.Values.watchNamespaces }}
        - {{ printf "--watch-namespace=%s" . | quote }}
        {{- end }}
        {{- end }}
        {{- with include (printf "kairos-operator.arguments.%s" .key) $context | trim }}
        {{- . | nindent 8 }}
        {{- end }}
        {{- with .settings.extraArgs }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
        env:
        {{- $env := include "kairos-operator.environment" $context | trim }}
        {{- include "kairos-operator.unique-env" (dict "name" .name "env" (concat (fromYamlArray $env) (.settings.extraEnv | default list))) }}
        {{- $env | nindent 8 }}
        {{- with .settings.extraEnv }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
        {{- with .settings.extraVolumeMounts }}
        volumeMounts:
        {{- toYaml . | nindent 8 }}
        {{- end }}
        ports:
        - name: admin
          containerPort: 8080
        livenessProbe:
          httpGet:
            path: /livez
            port: admin
          {{- toYaml .settings.livenessProbe | nindent 10 }}
        readinessProbe:
          httpGet:
            path: /readyz
            port: admin
          {{- toYaml .settings.readinessProbe | nindent 10 }}
        {{- with .settings.resources }}
        resources:
          {{- toYaml . | nindent 10 }}
        {{- end }}
        securityContext:
          allowPrivilegeEscalation: false
          readOnlyRootFilesystem: true
          capabilities:
            drop: [ALL]
{{- end }}
