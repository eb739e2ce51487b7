apiVersion: operator.kairos.io/v1alpha1
kind: NodeOp
metadata: {name: from-kustomization}
spec:
  nodeSelector:
    matchLabels: {kairos.io/managed: "true"}
  includeNewNodes: true
  drainOptions: {enabled: true, deleteEmptyDirData: true}
  rebootOnSuccess: true
  fallbackAfterSeconds: 600  # a node that is not back by then restores its configuration
  env:
  - {name: NAME, value: from-kustomization}
  - {name: SOURCE, value: /config/config.yaml}
  - {name: TARGET, value: /host/oem/91_$(NAME).yaml}
  - {name: UNTRIED, value: /host/run/$(NAME)-untried}  # exists until the reboot
  volumes: [{name: config, secret: {secretName: from-kustomization}}]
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
      keys=$(grep '^[^[:space:]#-]' "$SOURCE" | grep -v '^name:' || true)
      if [ -n "$keys" ] && ! echo "$keys" | grep -qvE '^(k3s|k3s-agent|k0s|k0s-worker|bundles|install):'; then
        echo "The file has only keys such as k3s or install, which have no effect on an installed node."
        echo "next step: Write the setting into a file from the stage initramfs, such as /etc/rancher/k3s/config.yaml.d/90-NAME.yaml."
        exit 1
      fi
      # The node's own agent parses the file, and the node's other files too.
      parse() { chroot /host kairos-agent run-stage --cloud-init-paths /dev/stdin no-such-stage 2>&1; }
      errors() { echo "$1" | sed -n '/Some errors found/,$p' | grep '^[[:space:]]' | sed 's/ `.*`//'; }
      if ! without=$(parse < /dev/null); then
        echo "kairos-agent fails on the node: $(echo "$without" | tail -n 3)"
        exit 1
      fi
      if ! with=$(parse < "$SOURCE") || [ "$(errors "$with")" != "$(errors "$without")" ]; then
        echo "Kairos cannot parse the file:" $(errors "$with" | tr -d '*' | sort -u)
        exit 1
      fi
      if cmp -s "$SOURCE" "$TARGET" && [ ! -e "$UNTRIED" ]; then
        echo "the node already has this cloud config" > /dev/termination-log
      fi
