namespace:
  create: true
