apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}-file
  labels: { {{- include "pgregent.labels" . -}} }
data:
  pgregent.yml: |
    {{- include "pgregent.settings" . | nindent 4 }}
    bootstrap:
      {{- toYaml .Values.bootstrap | nindent 6 }}
