{{- if not .Values.existingSecret }}
{{- $name := include "pgregent.name" . }}
{{- $present := lookup "v1" "Secret" .Release.Namespace $name }}
{{- if not $present }}
  {{- range (lookup "v1" "PersistentVolumeClaim" .Release.Namespace "").items }}
    {{- if regexMatch (printf "^pgdata-%s-[0-9]+$" $name) .metadata.name }}
      {{- fail (printf "the volume %s exists, but the Secret %s does not, and new passwords would not match its data: set existingSecret to a Secret with the old ones" .metadata.name $name) }}
    {{- end }}
  {{- end }}
{{- end }}
# The volumes outlive the release, and their roles have these passwords.
apiVersion: v1
kind: Secret
{{ include "pgregent.metadata" (dict "root" . "kept" true) }}
# helm template cannot read the present passwords. Applying its new ones must fail, because they would lock the members out.
immutable: true
data:
  {{- range include "pgregent.passwords" . | splitList " " }}
  {{ . }}: {{ dig "data" . (randAlphaNum 32 | b64enc) $present | quote }}
  {{- end }}
{{- if include "pgregent.pooler" . }}
---
# The pooler can be turned on later, when the Secret above can no longer get a key.
apiVersion: v1
kind: Secret
{{ include "pgregent.metadata" (dict "root" . "suffix" "-pooler" "kept" true) }}
immutable: true
data:
  pooler: {{ lookup "v1" "Secret" .Release.Namespace (print $name "-pooler") | dig "data" "pooler" (randAlphaNum 32 | b64enc) | quote }}
{{- end }}
{{- end }}
