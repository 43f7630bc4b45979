{{/* The agents find their pods and keys by these labels, and the selector of a StatefulSet cannot change. */}}
{{- define "pgregent.labels" -}}
application: pgregent, cluster-name: {{ quote .Release.Name }}
{{- end }}

{{- define "pgregent.account" -}}
{{ .Values.serviceAccount.name | default .Release.Name | quote }}
{{- end }}

{{- define "pgregent.passwords" -}}
superuser replication rewind restapi
{{- end }}

{{- define "pgregent.storage" -}}
storage.size={{ .Values.storage.size }},storage.className={{ .Values.storage.className | default "" }}
{{- end }}

{{/* The given annotations, and the one with which helm uninstall leaves an object. */}}
{{- define "pgregent.kept" -}}
{{ merge (dict "helm.sh/resource-policy" "keep") (. | default dict) | toJson }}
{{- end }}

{{/* The part of the agent's file whose change restarts the pods. The image sets the addresses and bin_dir. */}}
{{- define "pgregent.settings" -}}
scope: {{ quote .Release.Name }}
kubernetes:
  labels: {application: pgregent}
  use_endpoints: true
  ports:
  - {name: postgresql, port: 5432}
postgresql:
  data_dir: /home/postgres/pgdata/data
  pg_hba:
  - local all all trust
  - local replication all trust
  {{- range ternary (list "all") (list "samehost" .Values.podNetwork) (empty .Values.podNetwork) }}
  - hostssl replication standby {{ . }} scram-sha-256
  - hostssl all postgres,standby,rewind {{ . }} scram-sha-256
  {{- end }}
  - host all postgres,standby,rewind all reject
  {{- range .Values.pgHba }}
  - {{ quote . }}
  {{- end }}
{{- with .Values.backup }}
{{- if or .repository .existingClaim }}
backup:
  repository: {{ .repository | default "/home/postgres/backups" | quote }}
  stanza: {{ .stanza | default (printf "%s-%s" $.Release.Namespace $.Release.Name) | quote }}
  {{- with omit . "repository" "stanza" "existingClaim" "existingSecret" }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
{{- end }}
{{- end }}
{{- end }}
