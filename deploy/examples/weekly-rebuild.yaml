# Builds your image every Friday, and rolls it out on Sunday if it has changed. See docs/weekly-rebuild.md.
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
  exporters:
  # Your tests of the image. If they fail, no node gets it.
  - template:
      spec:
        automountServiceAccountToken: false
        restartPolicy: Never
        containers:
        - name: test
          image: registry.example.com/kairos/ubuntu:stable
          imagePullPolicy: Always
          command: [sh, -ec, "test -f /boot/vmlinuz; smartctl --version"]
---
apiVersion: operator.kairos.io/v1alpha1
kind: NodeOpUpgrade
metadata: {name: kairos, namespace: default}
spec:
  image: registry.example.com/kairos/ubuntu:stable  # the CronJob adds the digest
  paused: true                                      # until the first build has succeeded
  rollbackOnFailure: true
  maintenanceWindows:
  - schedule: "0 2 * * 0"  # every Sunday at 02:00
    timeZone: Europe/Berlin
    duration: 3h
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
          restartPolicy: Never
          # Each container starts only if the one before has succeeded.
          initContainers:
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
            image: registry.example.com/kubectl-kairos:0.1.0  # the registry and tag of your operator
            args: [retry, osartifact/node-image, --rebuild-if=/work/updates]
            volumeMounts: [{name: work, mountPath: /work}]
          - name: await-build
            image: registry.example.com/kubectl-kairos:0.1.0
            args: [status, osartifact/node-image, --watch]
          containers:
          - name: upgrade
            image: registry.example.com/kubectl-kairos:0.1.0
            args: [upgrade, --latest, --name=kairos, --detach]
          volumes: [{name: work, emptyDir: {}}]
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: weekly-rebuild, namespace: default}
---
# Each of these rules amounts to root on the nodes.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: weekly-rebuild, namespace: default}
rules:
- {apiGroups: [build.kairos.io], resources: [osartifacts], resourceNames: [node-image], verbs: [get, patch]}
- {apiGroups: [operator.kairos.io], resources: [nodeopupgrades], resourceNames: [kairos], verbs: [get, patch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: weekly-rebuild, namespace: default}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: weekly-rebuild}
subjects: [{kind: ServiceAccount, name: weekly-rebuild, namespace: default}]
