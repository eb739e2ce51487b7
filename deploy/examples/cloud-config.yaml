apiVersion: operator.kairos.io/v1alpha1
kind: NodeOp
metadata: {name: cloud-config, namespace: default}
spec:
  nodeSelector:
    matchLabels: {kairos.io/managed: "true"}
  includeNewNodes: true
  env:
  - {name: SOURCE, value: /config/config.yaml}
  - {name: TARGET, value: /host/oem/91_operator.yaml}
  volumes: [{name: config, secret: {secretName: nodeop-cloud-config}}]
  volumeMounts: [{name: config, mountPath: /config}]
  preflight:  # a failure fails the node, and a termination message skips it
    command:
    - sh
    - -ec
    - |
      if ! head -n 1 "$SOURCE" | grep -q '^#cloud-config'; then
        echo "the file does not start with #cloud-config"
        exit 1
      fi
      if [ -e "$TARGET" ] && [ "$(cat "$SOURCE")" = "$(cat "$TARGET")" ]; then
        echo "the node already has this cloud config" > /dev/termination-log
      fi
  command: [sh, -ec, 'umask 077; cp "$SOURCE" "$TARGET.new"; mv "$TARGET.new" "$TARGET"; sync']
  drainOptions: {enabled: true}
  rebootOnSuccess: true
  stopOnFailure: true
