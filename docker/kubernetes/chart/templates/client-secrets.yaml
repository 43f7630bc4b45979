{{- /* The certificate and the application's Secret share a file, because the second one has the authority of the first. */}}
{{- $name := include "pgregent.name" . }}
{{- $namespace := .Release.Namespace }}
{{- $tlsSecret := include "pgregent.tlsSecret" . }}
{{- $tls := dict }}
{{- if $tlsSecret }}
  {{- $tls = lookup "v1" "Secret" $namespace $tlsSecret | dig "data" dict }}
{{- end }}

{{- if and $tlsSecret (not (.Values.tls).existingSecret) }}
{{- if not $tls }}
  {{- $hosts := list }}
  {{- range $service := list $name (print $name "-repl") (print $name "-pooler") (print "*." $name "-pods") }}
    {{- range list "" (print "." $namespace) (print "." $namespace ".svc") (print "." $namespace ".svc.cluster.local") }}
      {{- $hosts = append $hosts (print $service .) }}
    {{- end }}
  {{- end }}
  {{- /* The authority's key is not stored, so nobody can sign a second certificate with it. */}}
  {{- $authority := genCA (print $name " authority") 3650 }}
  {{- $signed := genSignedCert $name list $hosts 3650 $authority }}
  {{- $tls = dict "ca.crt" (b64enc $authority.Cert) "tls.crt" (b64enc $signed.Cert) "tls.key" (b64enc $signed.Key) }}
{{- end }}
---
apiVersion: v1
kind: Secret
{{ include "pgregent.metadata" (dict "root" . "name" $tlsSecret "kept" true) }}
type: kubernetes.io/tls
data: {{ toJson $tls }}
{{- end }}

{{- if and (.Values.application).name (not .Values.application.existingSecret) }}
{{- $role := .Values.application.name }}
{{- $present := lookup "v1" "Secret" $namespace (print $name "-app") }}
{{- $password := randAlphaNum 32 }}
{{- if eq (dig "data" "username" "" $present | b64dec) $role }}
  {{- $password = dig "data" "password" "" $present | b64dec | default $password }}
{{- end }}
{{- $login := printf "postgresql://%s:%s" $role (urlquery $password | replace "+" "%20") }}
{{- $host := printf "%s.%s.svc" $name $namespace }}
---
apiVersion: v1
kind: Secret
{{ include "pgregent.metadata" (dict "root" . "suffix" "-app" "kept" true) }}
data:
  username: {{ b64enc $role | quote }}
  password: {{ b64enc $password | quote }}
  database: {{ b64enc $role | quote }}
  host: {{ b64enc $host | quote }}
  port: {{ b64enc "5432" | quote }}
  uri: {{ printf "%s@%s:5432/%s?sslmode=require&connect_timeout=5" $login $host $role | b64enc | quote }}
  {{- if include "pgregent.pooler" . }}
  pooler-uri: {{ printf "%s@%s-pooler.%s.svc:6432/%s?sslmode=require&connect_timeout=5" $login $name $namespace $role | b64enc | quote }}
  {{- end }}
  {{- with get $tls "ca.crt" }}
  ca.crt: {{ quote . }}
  {{- end }}
{{- end }}
