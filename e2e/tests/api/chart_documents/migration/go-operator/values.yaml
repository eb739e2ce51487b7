namespace:
  # The default was true up to v0.4.0.
  create: false
