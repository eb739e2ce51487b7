# Builds your image every Friday, and gives it to the upgrade "kairos" if it has changed. See docs/weekly-rebuild.md.
# Keep the chart's autoUpdate off: it would follow the tag even if an exporter has failed.
apiVersion: build.kairos.io/v1alpha2
kind: OSArtifact
metadata: {name: node-image, namespace: default}
spec:
  image:
    buildOptions:
      baseImage: ubuntu:24.04          # the distribution that your nodes run
      version: v4.7.0
      kubernetesDistro: k3s
      kubernetesVersion: v1.34.8+k3s1  # the minor version that your nodes run, or the next one
    ociSpec:
      inline: |
        RUN apt-get update --error-on=any && apt-get dist-upgrade -y
        RUN apt-get install -y --no-install-recommends smartmontools
    buildImage: {registry: registry.example.com, repository: kairos/ubuntu, tag: stable}
    push: true
  # The nodes that build and test the image decide what all others boot.
  affinity: &control-plane
    nodeAffinity:
      requiredDuringSchedulingIgnoredDuringExecution:
        nodeSelectorTerms:
        - matchExpressions: [{key: node-role.kubernetes.io/control-plane, operator: Exists}]
  exporters:
  # Your tests of the image. If they fail, no node gets it.
  - template:
      spec:
        affinity: *control-plane
        automountServiceAccountToken: false
        restartPolicy: Never
        containers:
        - name: test
          image: registry.example.com/kairos/ubuntu:stable  # the operator replaces the tag with the digest
          imagePullPolicy: Always                           # never test a copy that the node has kept
          terminationMessagePolicy: FallbackToLogsOnError   # shows the output of a failed test in the status
          command:
          - sh
          - -ec
          - |
            test -f /boot/vmlinuz
            smartctl --version
            # Next week, check-packages runs these two in this image.
            apt-get update --error-on=any
            apt-get --simulate dist-upgrade
---
apiVersion: batch/v1
kind: CronJob
# The alert KairosAutoUpdateFailing selects this name.
metadata: {name: kairos-auto-update, namespace: default}
spec:
  schedule: "0 3 * * 5"  # every Friday at 03:00
  timeZone: Europe/Berlin
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 0
      activeDeadlineSeconds: 14400
      template:
        spec:
          serviceAccountName: weekly-rebuild
          automountServiceAccountToken: false  # only the plugin's containers mount the token
          restartPolicy: Never
          # The node that runs this Pod can use its token.
          affinity:
            nodeAffinity:
              requiredDuringSchedulingIgnoredDuringExecution:
                nodeSelectorTerms:
                - matchExpressions: [{key: node-role.kubernetes.io/control-plane, operator: Exists}]
          tolerations:
          - {key: node-role.kubernetes.io/control-plane, operator: Exists}
          - {key: node-role.kubernetes.io/master, operator: Exists}
          - {key: CriticalAddonsOnly, operator: Exists}
          # Each container starts only if the one before has succeeded.
          initContainers:
          - name: repair-build
            image: &plugin registry.example.com/kubectl-kairos:0.1.0  # the registry and tag of your operator
            args: [retry, osartifact/node-image, --ensure-ready]
            volumeMounts: [&token {name: token, mountPath: /var/run/secrets/kubernetes.io/serviceaccount}]
          - name: check-packages
            image: registry.example.com/kairos/ubuntu:stable
            imagePullPolicy: Always
            command:
            - sh
            - -ec
            - |
              apt-get update --error-on=any
              apt-get --simulate dist-upgrade > /work/plan
              sed -n 's/^Inst //p' /work/plan | tee /work/updates
            volumeMounts: [{name: work, mountPath: /work}]
          - name: start-build
            image: *plugin
            args: [retry, osartifact/node-image, --rebuild-if=/work/updates]
            volumeMounts: [*token, {name: work, mountPath: /work}]
          containers:
          - name: upgrade
            image: *plugin
            args:
            - upgrade
            - osartifact/node-image
            - --artifact-namespace=default
            - --name=kairos
            - --namespace=default  # the namespace of the upgrade
            - --latest
            - --no-create
            - --detach
            volumeMounts: [*token]
          volumes:
          - {name: work, emptyDir: {}}
          - name: token
            projected:
              sources:
              - serviceAccountToken: {path: token, expirationSeconds: 3600}
              - configMap: {name: kube-root-ca.crt}
              - downwardAPI: {items: [{path: namespace, fieldRef: {apiVersion: v1, fieldPath: metadata.namespace}}]}
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: weekly-rebuild, namespace: default}
---
# Each of the two Roles amounts to root on the nodes.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: weekly-rebuild, namespace: default}
rules:
- {apiGroups: [build.kairos.io], resources: [osartifacts], resourceNames: [node-image], verbs: [get, patch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: weekly-rebuild, namespace: default}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: weekly-rebuild}
subjects: [{kind: ServiceAccount, name: weekly-rebuild, namespace: default}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: weekly-upgrade
  namespace: default  # the namespace of the upgrade
rules:
- {apiGroups: [operator.kairos.io], resources: [nodeopupgrades], resourceNames: [kairos], verbs: [get, patch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: weekly-upgrade
  namespace: default  # the namespace of the upgrade
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: weekly-upgrade}
subjects: [{kind: ServiceAccount, name: weekly-rebuild, namespace: default}]
