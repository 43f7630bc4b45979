{{- if not .Values.existingSecret }}
{{- $present := lookup "v1" "Secret" .Release.Namespace .Release.Name }}
{{- if not $present }}
  {{- range (lookup "v1" "PersistentVolumeClaim" .Release.Namespace "").items }}
    {{- if regexMatch (printf "^pgdata-%s-[0-9]+$" $.Release.Name) .metadata.name }}
      {{- fail (printf "the volume %s exists, but the Secret %s does not, and new passwords would not match its data: set existingSecret to a Secret with the old ones" .metadata.name $.Release.Name) }}
    {{- end }}
  {{- end }}
{{- end }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ quote .Release.Name }}
  labels: { {{- include "pgregent.labels" . -}} }
  # The volumes outlive the release, and their roles have these passwords.
  annotations: {{ include "pgregent.kept" dict }}
# helm template cannot read the present passwords. Applying its new ones must fail, because they would lock the members out.
immutable: true
data:
  {{- range include "pgregent.passwords" . | splitList " " }}
  {{ . }}: {{ dig "data" . (randAlphaNum 32 | b64enc) $present | quote }}
  {{- end }}
{{- end }}
