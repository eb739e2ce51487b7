# Takes a k3s etcd snapshot as the pre-rollout Job of an upgrade that sets
# beforeFirstNode: {cronJob: etcd-snapshot}
apiVersion: batch/v1
kind: CronJob
metadata: {name: etcd-snapshot, namespace: default}
spec:
  schedule: "0 3 * * *"
  suspend: true                # runs only when an upgrade asks for it
  jobTemplate:
    spec:
      backoffLimit: 1
      activeDeadlineSeconds: 900
      template:
        spec:
          restartPolicy: Never
          automountServiceAccountToken: false
          hostNetwork: true    # k3s asks the server on this node
          nodeSelector: {node-role.kubernetes.io/etcd: "true"}
          tolerations: [{operator: Exists}]
          containers:
          - name: snapshot
            image: busybox:1.37
            # If k3s has its own data-dir or port, add --data-dir or --etcd-server.
            command: [chroot, /host, k3s, etcd-snapshot, save, --name, before-upgrade]
            securityContext: {privileged: true}
            volumeMounts: [{name: host, mountPath: /host}]
          volumes: [{name: host, hostPath: {path: /}}]
