# A canary rollout: the second upgrade starts when the first one has completed.
apiVersion: operator.kairos.io/v1alpha1
kind: NodeOpUpgrade
metadata: {name: canary, namespace: default}
spec:
  image: quay.io/kairos/hadron:v0.6.3-standard-amd64-generic-v4.7.0-k3s-v1.37.2-k3s1
  nodeSelector:
    matchLabels: {canary: "true"}
  minReadySeconds: 3600        # each of these nodes has to be Ready for an hour
---
apiVersion: operator.kairos.io/v1alpha1
kind: NodeOpUpgrade
metadata: {name: everywhere, namespace: default}
spec:
  image: quay.io/kairos/hadron:v0.6.3-standard-amd64-generic-v4.7.0-k3s-v1.37.2-k3s1
  nodeSelector:
    matchExpressions: [{key: canary, operator: DoesNotExist}]
  concurrency: 20%
  healthChecks:                # waits until the canary is done
  - apiVersion: operator.kairos.io/v1alpha1
    kind: NodeOpUpgrade
    namespace: default
    name: canary
    expression: >-
      object.status.conditions.exists(c, c.type == 'Complete' && c.status == 'True') &&
      object.status.observedGeneration == object.metadata.generation
