apiVersion: operator.kairos.io/v1alpha1
kind: NodeOp
metadata: {name: cloud-config}  # the name of the Secret
spec:
  nodeSelector:
    matchLabels: {kairos.io/managed: "true"}
  includeNewNodes: true
  drainOptions: {enabled: true}
  rebootOnSuccess: true
  fallbackAfterSeconds: 600  # a node that is not back by then restores its configuration
  env:
  - {name: SOURCE, value: /config/config.yaml}
  - {name: TARGET, value: /host/oem/91_operator.yaml}
  - {name: UNTRIED, value: /host/run/cloud-config-untried}  # exists until the reboot
  volumes: [{name: config, secret: {secretName: cloud-config}}]
  volumeMounts: [{name: config, mountPath: /config}]
  command: [sh, -ec, 'umask 077; touch "$UNTRIED"; cp "$SOURCE" "$TARGET.new"; mv "$TARGET.new" "$TARGET"; sync']
  preflight:  # a failure fails the node, and a termination message skips it
    command:
    - sh
    - -ec
    - |
      if ! head -n 1 "$SOURCE" | grep -q '^#cloud-config'; then
        echo "the file does not start with #cloud-config"
        exit 1
      fi
      # The node's own agent parses the file, and the node's other files too.
      parse() { chroot /host kairos-agent run-stage --cloud-init-paths /dev/stdin no-such-stage 2>&1; }
      errors() { echo "$1" | sed -n '/Some errors found/,$p' | grep '^[[:space:]]' | sed 's/ `.*`//'; }
      without=$(parse < /dev/null)
      with=$(parse < "$SOURCE")
      if [ "$(errors "$with")" != "$(errors "$without")" ]; then
        echo "Kairos cannot parse the file:" $(errors "$with" | tr -d '*' | sort -u)
        exit 1
      fi
      if cmp -s "$SOURCE" "$TARGET" && [ ! -e "$UNTRIED" ]; then
        echo "the node already has this cloud config" > /dev/termination-log
      fi
