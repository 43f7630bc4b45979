{{- /* helm upgrade --reuse-values keeps the values of the installed chart. So no template may rely on a default of values.yaml that an
earlier chart lacked. */}}

{{/* The name of the cluster, and the beginning of the name of each object. */}}
{{- define "pgregent.name" -}}
{{ .Values.fullnameOverride | default (list .Release.Name .Values.nameOverride | compact | join "-") }}
{{- end }}

{{/* Each of these is empty while its feature is off. */}}
{{- define "pgregent.pooler" -}}
{{ if (.Values.pooler).enabled }}on{{ end }}
{{- end }}
{{- define "pgregent.configMaps" -}}
{{ if eq (.Values.dcs | default "") "configmaps" }}on{{ end }}
{{- end }}

{{/* The kind of the objects that hold the DCS keys. */}}
{{- define "pgregent.dcsKind" -}}
{{ if include "pgregent.configMaps" . }}ConfigMap{{ else }}Endpoints{{ end }}
{{- end }}

{{/* The annotations of one of these objects, as JSON. The arguments are the root and the end of the object's name. The result is kept,
because Helm prints a warning for each lookup of Endpoints. */}}
{{- define "pgregent.dcsKeys" -}}
{{- $root := first . }}
{{- $name := print (include "pgregent.name" $root) (last .) }}
{{- if not (hasKey $root (print "keys of " $name)) }}
  {{- $object := lookup "v1" (include "pgregent.dcsKind" $root) $root.Release.Namespace $name }}
  {{- $_ := set $root (print "keys of " $name) (dig "metadata" "annotations" dict $object) }}
{{- end }}
{{- get $root (print "keys of " $name) | toJson }}
{{- end }}

{{/* The agents find their pods and keys by these labels, and the selector of a StatefulSet cannot change. */}}
{{- define "pgregent.selector" -}}
application: pgregent, cluster-name: {{ include "pgregent.name" . | quote }}
{{- /* Members with different DCS would elect two leaders. With this label Kubernetes itself refuses that change. */}}
{{- if include "pgregent.configMaps" . }}, pgregent/dcs: configmaps{{ end }}
{{- end }}

{{/* Entries to append to a map in braces. */}}
{{- define "pgregent.entries" -}}
{{- range $key, $value := . }}, {{ toJson $key }}: {{ toJson $value }}{{ end }}
{{- end }}

{{/* The name and labels of an object, and its annotations. The argument has the root, and optionally suffix, name, labels and annotations.
With kept, helm uninstall leaves the object. With apart, the agents do not take it for a member or for a part of the DCS. */}}
{{- define "pgregent.metadata" -}}
{{- $name := include "pgregent.name" .root }}
{{- $labels := merge dict (.labels | default dict) (.root.Values.commonLabels | default dict) }}
{{- $annotations := merge dict (.annotations | default dict) (.root.Values.commonAnnotations | default dict) }}
{{- if .kept }}{{ $_ := set $annotations "helm.sh/resource-policy" "keep" }}{{ end -}}
metadata:
  name: {{ .name | default (print $name (.suffix | default "")) | quote }}
  labels: { {{- if .apart }}pgregent/cluster: {{ quote $name }}{{ else }}{{ include "pgregent.selector" .root }}{{ end }}
    {{- include "pgregent.entries" $labels -}} }
  {{- with $annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
{{- end }}

{{- define "pgregent.account" -}}
{{ .Values.serviceAccount.name | default (include "pgregent.name" .) }}
{{- end }}

{{- define "pgregent.secret" -}}
{{ .Values.existingSecret | default (include "pgregent.name" .) }}
{{- end }}

{{- define "pgregent.passwords" -}}
superuser replication rewind restapi
{{- end }}

{{- define "pgregent.applicationSecret" -}}
{{ (.Values.application).existingSecret | default (print (include "pgregent.name" .) "-app") }}
{{- end }}

{{/* The Secret with PostgreSQL's certificate. It is empty if the user gives a certificate in another way, or if the chart may generate no
Secret. In the second case each pod signs its own certificate. */}}
{{- define "pgregent.tlsSecret" -}}
{{- $own := contains "ssl_cert_file" (print (include "pgregent.dcsKeys" (list . "-config")) (toJson .Values.bootstrap)) }}
{{- range .Values.env }}{{ if hasPrefix "SSL_CERTIFICATE" .name }}{{ $own = true }}{{ end }}{{ end }}
{{- if (.Values.tls).existingSecret }}{{ .Values.tls.existingSecret }}
{{- else if not (or $own .Values.existingSecret) }}{{ include "pgregent.name" . }}-tls
{{- end }}
{{- end }}

{{/* An IPv4 address as a number. */}}
{{- define "pgregent.ipNumber" -}}
{{- $number := 0 }}
{{- range splitList "." . }}{{ $number = add (mul $number 256) (atoi .) }}{{ end }}
{{- $number }}
{{- end }}

{{- define "pgregent.storage" -}}
storage.size={{ .Values.storage.size }},storage.className={{ .Values.storage.className | default "" }}
{{- end }}

{{/* The parameters for the dynamic configuration, as JSON. The image derives shared_buffers from the memory limit, and only the agent's file
overrides that. */}}
{{- define "pgregent.parameters" -}}
{{ omit ((.Values.postgresql).parameters | default dict) "shared_buffers" | toJson }}
{{- end }}

{{/* When Helm runs the Job; empty if there is none. An upgrade needs it for new values, and for parameters that are still to be removed.
A rollback repeats the Job of the earlier revision, so each revision has one. Only the output of helm template cannot be rolled back. */}}
{{- define "pgregent.jobEvents" -}}
{{- $applied := get (include "pgregent.dcsKeys" (list . "-config") | fromJson) "pgregent/parameters" }}
{{- if not (int .Values.replicas) }}
{{- else if or $applied (hasKey (.Values.postgresql | default dict) "parameters") (.Values.application).name (include "pgregent.pooler" .) -}}
post-install,post-upgrade,post-rollback
{{- else if or (not .Values.existingSecret) (lookup "v1" "Secret" .Release.Namespace .Values.existingSecret) -}}
post-rollback
{{- end }}
{{- end }}
