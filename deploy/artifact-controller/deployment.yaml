# Made from charts/kairos-operator by `cargo xtask generate`; edits here are lost.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: artifact-controller
  namespace: kairos-operator
  labels:
    app.kubernetes.io/name: artifact-controller
    app.kubernetes.io/part-of: kairos-operator
    app.kubernetes.io/version: 0.1.0
spec:
  replicas: 1
  # The old Pod stays until the new one is ready, for example if the new image cannot be pulled. Two
  # Pods at once are safe, because only the leader reconciles.
  strategy:
    type: RollingUpdate
    rollingUpdate:
      maxSurge: 1
      maxUnavailable: 0
  selector:
    matchLabels:
      app.kubernetes.io/name: artifact-controller
  template:
    metadata:
      labels:
        app.kubernetes.io/name: artifact-controller
        app.kubernetes.io/part-of: kairos-operator
        app.kubernetes.io/version: 0.1.0
    spec:
      serviceAccountName: artifact-controller
      terminationGracePeriodSeconds: 30
      tolerations:
      - key: node-role.kubernetes.io/control-plane
        operator: Exists
      - key: node-role.kubernetes.io/master
        operator: Exists
      - key: node-role.kubernetes.io/etcd
        operator: Exists
      - key: CriticalAddonsOnly
        operator: Exists
      - key: node.kubernetes.io/unschedulable
        operator: Exists
      affinity:
        nodeAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            nodeSelectorTerms:
            - matchExpressions:
              - key: node-role.kubernetes.io/control-plane
                operator: Exists
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
          - podAffinityTerm:
              labelSelector:
                matchLabels:
                  app.kubernetes.io/name: artifact-controller
              topologyKey: kubernetes.io/hostname
            weight: 100
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        seccompProfile:
          type: RuntimeDefault
      containers:
      - name: artifact-controller
        image: artifact-controller:0.1.0
        imagePullPolicy: IfNotPresent
        args:
        - "--log-format=json"
        - "--log-level=info"
        - "--upload-check-address=0.0.0.0:8081"
        - "--auroraboot-image=quay.io/kairos/auroraboot:v4.9.3"
        - "--buildah-image=quay.io/containers/buildah:v1.43.1"
        - "--kairos-init-image=quay.io/kairos/kairos-init:v4.9.3"
        env:
        # The image of the controller also contains the worker, which runs in builder Pods.
        - name: WORKER_IMAGE
          value: artifact-controller:0.1.0
        - name: POD_NAME
          valueFrom:
            fieldRef:
              fieldPath: metadata.name
        - name: POD_NAMESPACE
          valueFrom:
            fieldRef:
              fieldPath: metadata.namespace
        ports:
        - name: admin
          containerPort: 8080
        livenessProbe:
          httpGet:
            path: /livez
            port: admin
          failureThreshold: 10
          periodSeconds: 60
          timeoutSeconds: 30
        readinessProbe:
          httpGet:
            path: /readyz
            port: admin
          failureThreshold: 3
          periodSeconds: 10
          timeoutSeconds: 10
        resources:
          limits:
            memory: 256Mi
          requests:
            cpu: 20m
            memory: 32Mi
        securityContext:
          allowPrivilegeEscalation: false
          readOnlyRootFilesystem: true
          capabilities:
            drop: [ALL]
