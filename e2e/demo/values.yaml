artifact:
  # The last step switches this controller on. Until then, it is still being compiled.
  enabled: false
  # The registry of this cluster has no TLS.
  allowInsecureRegistries: true
autoUpdate:
  # For the cluster that --keep leaves. Pods know the registry only by its address.
  mirror: http://10.99.0.1:5000/kairos
  schedule: "* * * * *"
