{{- /* The agent's file. The image sets the addresses and bin_dir. */}}

{{/* The sections whose change replaces the pods. */}}
{{- define "pgregent.podSections" -}}
{{- with .Values.backup }}
{{- if or .repository .existingClaim }}
backup:
  repository: {{ .repository | default "/home/postgres/backups" | quote }}
  stanza: {{ .stanza | default (printf "%s-%s" $.Release.Namespace (include "pgregent.name" $)) | quote }}
  {{- with omit . "repository" "stanza" "existingClaim" "existingSecret" }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
{{- end }}
{{- end }}
{{- if include "pgregent.pooler" . }}
pooler:
  listen: "*:6432"
  read_listen: "*:6433"
  authentication: {sslmode: require}
  use_pg_hba: true
  limit_connections: true
  list_databases: true
  {{- with .Values.pooler.parameters }}
  parameters: {{ toJson . }}
  {{- end }}
{{- end }}
{{- end }}

{{/* The pods and the file both have this checksum, so an agent does not reload a file that is meant for the successor of its pod. */}}
{{- define "pgregent.podSettings" -}}
{{ list (include "pgregent.podSections" .) ((.Values.postgresql).parameters).shared_buffers (include "pgregent.tlsSecret" .) | toJson | sha256sum }}
{{- end }}

{{- define "pgregent.file" -}}
{{- $roles := print "postgres,standby,rewind" (ternary "" ",pgregent_pooler" (include "pgregent.pooler" . | empty)) -}}
scope: {{ include "pgregent.name" . | quote }}
kubernetes:
  labels: {application: pgregent}
  use_endpoints: {{ include "pgregent.configMaps" . | empty }}
  ports:
  - {name: postgresql, port: 5432}
  chart:
    replicas: {{ .Values.replicas }}
    pod_settings: {{ include "pgregent.podSettings" . | quote }}
    {{- with include "pgregent.tlsSecret" . }}
    tls_secret: {{ quote . }}
    {{- end }}
postgresql:
  data_dir: /home/postgres/pgdata/data
  {{- with ((.Values.postgresql).parameters).shared_buffers }}
  parameters: {shared_buffers: {{ toJson . }}}
  {{- end }}
  pg_hba:
  - local all all trust
  - local replication all trust
  {{- range ternary (list "all") (list "samehost" .Values.podNetwork) (empty .Values.podNetwork) }}
  - hostssl replication standby {{ . }} scram-sha-256
  - hostssl all {{ $roles }} {{ . }} scram-sha-256
  {{- end }}
  - host all {{ $roles }} all reject
  {{- range .Values.pgHba }}
  - {{ quote . }}
  {{- end }}
{{- include "pgregent.podSections" . }}
{{- $bootstrap := deepCopy .Values.bootstrap }}
{{- with include "pgregent.parameters" . | fromJson }}
  {{- $_ := mergeOverwrite $bootstrap (dict "dcs" (dict "postgresql" (dict "parameters" .))) }}
{{- end }}
bootstrap:
  {{- toYaml $bootstrap | nindent 2 }}
{{- end }}
