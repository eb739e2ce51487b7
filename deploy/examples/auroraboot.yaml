# The AuroraBoot web UI, with this operator as its builder. First set a password:
#   kubectl create secret generic auroraboot --from-literal=password=PASSWORD
# Set --url to the address at which users and machines reach the UI.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: auroraboot, namespace: default}
rules:
- {apiGroups: [build.kairos.io], resources: [osartifacts], verbs: [create, delete, get, list]}
- {apiGroups: [""], resources: [secrets], verbs: [create]}
- {apiGroups: [""], resources: [pods, pods/log], verbs: [get, list]}
- {apiGroups: [batch], resources: [jobs], verbs: [list]}
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: auroraboot, namespace: default}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: auroraboot, namespace: default}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: auroraboot}
subjects: [{kind: ServiceAccount, name: auroraboot, namespace: default}]
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: auroraboot, namespace: default}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 100Gi}}}
---
apiVersion: v1
kind: Service
metadata: {name: auroraboot, namespace: default}
spec: {selector: {app: auroraboot}, ports: [{port: 8080}]}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: auroraboot, namespace: default}
spec:
  selector: {matchLabels: {app: auroraboot}}
  strategy: {type: Recreate}  # only one node can mount the volume
  template:
    metadata: {labels: {app: auroraboot}}
    spec:
      serviceAccountName: auroraboot
      containers:
      - name: auroraboot
        image: quay.io/kairos/auroraboot:v0.26.2
        args:
        - web
        - --builder=operator
        - --builder-namespace=default
        - --data-dir=/data
        - --url=https://auroraboot.example.com
        # Exporters upload the built files to this address.
        - --builder-upload-url=http://auroraboot.default.svc:8080
        env:
        - name: AURORABOOT_ADMIN_PASSWORD
          valueFrom: {secretKeyRef: {name: auroraboot, key: password}}
        volumeMounts: [{name: data, mountPath: /data}]
      volumes:
      - name: data
        persistentVolumeClaim: {claimName: auroraboot}
