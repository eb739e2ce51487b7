# Builds an image, pushes it, and signs the pushed digest with cosign. See SECURITY.md.
# Create the Secret `cosign` with `cosign generate-key-pair k8s://default/cosign`, and the Secret
# `registry-login` with credentials that may push to the registry.
apiVersion: build.kairos.io/v1alpha2
kind: OSArtifact
metadata: {name: signed-image, namespace: default}
spec:
  image:
    buildOptions: {baseImage: "ubuntu:24.04", version: v4.7.0, kubernetesDistro: k3s, kubernetesVersion: v1.34.8+k3s1}
    buildImage: {registry: registry.example.com, repository: kairos/ubuntu, tag: stable}
    imageCredentialsSecretRef: {name: registry-login}
    push: true
  exporters:
  - template:
      spec:
        automountServiceAccountToken: false
        containers:
        - name: sign
          image: ghcr.io/sigstore/cosign/cosign:v3.0.4
          # Automatic updates need the annotation: the last part of the repository, and the tag.
          args: [sign, --key=/cosign/cosign.key, --use-signing-config=false, --tlog-upload=false,
            "--annotations=release=ubuntu:stable", $(PUSHED_IMAGE)]
          env:
          - {name: COSIGN_PASSWORD, valueFrom: {secretKeyRef: {name: cosign, key: cosign.password}}}
          - {name: DOCKER_CONFIG, value: /login}
          volumeMounts: [{name: cosign, mountPath: /cosign}, {name: login, mountPath: /login}]
        volumes:
        - {name: cosign, secret: {secretName: cosign}}
        - name: login
          secret: {secretName: registry-login, items: [{key: .dockerconfigjson, path: config.json}]}
