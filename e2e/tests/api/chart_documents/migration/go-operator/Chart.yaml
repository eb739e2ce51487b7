# Stands in for the chart of the Go operator, v0.3.0. Based on a description of that chart.
apiVersion: v2
name: kairos-operator
version: 0.3.0
appVersion: v0.3.0
