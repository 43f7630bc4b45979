apiVersion: policy/v1
kind: PodDisruptionBudget
{{ include "pgregent.metadata" (dict "root" .) }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: { {{- include "pgregent.selector" . -}} }
