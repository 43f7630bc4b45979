apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ quote .Release.Name }}
  labels: { {{- include "pgregent.labels" . -}} }
spec:
  maxUnavailable: 1
  selector:
    matchLabels: { {{- include "pgregent.labels" . -}} }
