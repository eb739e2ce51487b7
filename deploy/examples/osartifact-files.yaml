# Mounts the files of the OSArtifact my-artifact, so that `kubectl cp` can copy them.
apiVersion: v1
kind: Pod
metadata: {name: files, namespace: default}
spec:
  containers:
  - name: files
    image: busybox:1.37
    command: [sleep, 1d]
    volumeMounts: [{name: files, mountPath: /files, readOnly: true}]
  volumes: [{name: files, persistentVolumeClaim: {claimName: my-artifact-artifacts}}]
