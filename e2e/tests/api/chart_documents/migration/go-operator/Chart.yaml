# Stands in for the chart of the Go operator v0.5.1, with the names and labels of its objects.
apiVersion: v2
name: kairos-operator
version: 0.5.1
appVersion: v0.5.1
