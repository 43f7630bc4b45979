apiVersion: v1
kind: ConfigMap
{{ include "pgregent.metadata" (dict "root" . "suffix" "-file" "apart" (include "pgregent.configMaps" .)) }}
data:
  pgregent.yml: |
    {{- include "pgregent.file" . | nindent 4 }}
