# Backs up k0s as the pre-rollout Job of an upgrade that sets
# beforeFirstNode: {cronJob: k0s-backup}
# Every controller needs the file /etc/k0s/k0s.yaml; see docs/k0s.md.
apiVersion: batch/v1
kind: CronJob
metadata: {name: k0s-backup, namespace: default}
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
          hostNetwork: true    # k0s asks the etcd on this node
          nodeSelector: {node-role.kubernetes.io/control-plane: "true"}
          tolerations: [{operator: Exists}]
          containers:
          - name: backup
            image: busybox:1.37
            command: [chroot, /host, sh, -c]
            args: [mkdir -p -m 700 /usr/local/k0s-backups && k0s backup --save-path /usr/local/k0s-backups]
            securityContext: {privileged: true}
            volumeMounts: [{name: host, mountPath: /host}]
          volumes: [{name: host, hostPath: {path: /}}]
