nodeop:
  # The node of this controller is upgraded last, and the broken image is to stop at worker-1.
  nodeSelector: {kubernetes.io/hostname: worker-3}
artifact:
  # The registry of this cluster has no TLS.
  allowInsecureRegistries: true
