{{- /* Refusals that values.schema.json cannot express. An object that lookup does not find may be created later, and is not refused. */}}
{{- $name := include "pgregent.name" . }}
{{- $given := ternary "release name" "the name from nameOverride or fullnameOverride" (eq $name .Release.Name) }}
{{- $namespace := .Release.Namespace }}
{{- if not (regexMatch "^[a-z][a-z0-9-]{0,51}$" $name) }}
  {{- fail (printf "%s %q: up to 52 lower-case letters, digits and hyphens are allowed, with a letter first" $given $name) }}
{{- end }}
{{- with regexFind "-(config|failover|sync|repl|pods)$" $name }}
  {{- fail (printf "%s %q: a cluster %q has a Service of this name; choose one that does not end in %s" $given $name (trimSuffix . $name) .) }}
{{- end }}

{{- range $kind, $service := .Values.services }}
  {{- if and (has $service.type (list "NodePort" "LoadBalancer")) (not $.Values.podNetwork) }}
    {{- fail (printf "services.%s.type=%s would let the superuser log in from outside of Kubernetes: set podNetwork to the addresses of the pods, such as 10.244.0.0/16" $kind $service.type) }}
  {{- end }}
{{- end }}

{{- with .Values.bootstrap.dcs }}
  {{- $least := add .loop_wait (mul 2 .retry_timeout) }}
  {{- if lt (int64 .ttl) $least }}
    {{- fail (printf "bootstrap.dcs.ttl=%v: at least loop_wait + 2 * retry_timeout is allowed, which is %d" .ttl $least) }}
  {{- end }}
  {{- if dig "postgresql" "pg_hba" "" . }}
    {{- fail "bootstrap.dcs.postgresql.pg_hba would have no effect: put the rules into pgHba" }}
  {{- end }}
{{- end }}

{{- with $secret := lookup "v1" "Secret" $namespace (.Values.existingSecret | default $name) }}
  {{- range include "pgregent.passwords" $ | splitList " " }}
    {{- if not (dig "data" . "" $secret) }}
      {{- fail (printf "the Secret %s lacks the key %s: set existingSecret to one with the keys %s" $secret.metadata.name . (include "pgregent.passwords" $)) }}
    {{- end }}
  {{- end }}
{{- end }}

{{- /* PostgreSQL would keep its old rules, and a new cluster would not start. */}}
{{- range .Values.pgHba }}
  {{- $method := `(trust|reject|scram-sha-256|md5|password|gss|sspi|ident|ldap|radius|cert|pam|bsd|oauth)` }}
  {{- if not (regexMatch (printf `^(\S+\s+){4,}"?%s"?(\s|$)` $method) .) }}
    {{- fail (printf "pgHba %q: the address must be followed by one of the methods %s" . $method) }}
  {{- else if regexMatch (printf `^(\S+\s+){3}([0-9.]+|[0-9a-fA-F:.]*:[0-9a-fA-F:.]*)\s+%s(\s|$)` $method) . }}
    {{- fail (printf "pgHba %q: the address needs a mask, such as /32" .) }}
  {{- end }}
{{- end }}

{{- range $value := list "commonLabels" "podLabels" }}
  {{- range $key, $_ := pick (get $.Values $value | default dict) "application" "cluster-name" "role" }}
    {{- fail (printf "%s.%s: the members use this label themselves, so choose another one" $value $key) }}
  {{- end }}
{{- end }}

{{- range $key, $_ := pick ((.Values.postgresql).parameters | default dict) "ssl" "ssl_cert_file" "ssl_key_file" }}
  {{- fail (printf "postgresql.parameters.%s: the chart sets up TLS itself, so name your certificate in tls.existingSecret" $key) }}
{{- end }}
{{- with (.Values.tls).existingSecret }}
  {{- with $secret := lookup "v1" "Secret" $namespace . }}
    {{- range list "tls.crt" "tls.key" }}
      {{- if not (dig "data" . "" $secret) }}
        {{- fail (printf "tls.existingSecret=%s lacks the key %s" $secret.metadata.name .) }}
      {{- end }}
    {{- end }}
  {{- end }}
{{- end }}

{{- if and .Values.existingSecret (include "pgregent.pooler" .) }}
  {{- with lookup "v1" "Secret" $namespace .Values.existingSecret }}
    {{- if not (dig "data" "pooler" "" .) }}
      {{- fail (printf "pooler.enabled needs the key pooler in existingSecret=%s: add a new password" .metadata.name) }}
    {{- end }}
  {{- end }}
{{- end }}

{{- with .Values.application }}
  {{- if or (has .name (list "postgres" "standby" "rewind" "pgbouncer" "template0" "template1" "public")) (regexMatch "^(pg|pgregent)_" (.name | default "")) }}
    {{- fail (printf "application.name=%s is reserved for PostgreSQL or the members: choose another name" .name) }}
  {{- end }}
  {{- if and .name $.Values.existingSecret (not .existingSecret) }}
    {{- fail (printf "application.name=%s: with existingSecret the chart generates no password, so set application.existingSecret to a Secret with the key password" .name) }}
  {{- end }}
  {{- if .existingSecret }}
    {{- if not .name }}
      {{- fail (printf "application.existingSecret=%s needs application.name" .existingSecret) }}
    {{- end }}
    {{- with lookup "v1" "Secret" $namespace .existingSecret }}
      {{- if not (dig "data" "password" "" .) }}
        {{- fail (printf "application.existingSecret=%s lacks the key password" .metadata.name) }}
      {{- end }}
    {{- end }}
  {{- end }}
{{- end }}

{{- with $backup := .Values.backup }}
  {{- range $path, $section := dict "backup" . "backup.bootstrap_from" (.bootstrap_from | default dict) }}
    {{- range $prefix, $map := dict $path $section (print $path ".s3") $section.s3 (print $path ".options") $section.options }}
      {{- range $key, $_ := $map }}
        {{- if regexMatch "^(access_key|secret_key|cipher_pass)$|-(key|secret|token|pass|passphrase)$" $key }}
          {{- fail (printf "%s.%s would be readable in a ConfigMap: put it into backup.yml of the Secret that backup.existingSecret names" $prefix $key) }}
        {{- end }}
      {{- end }}
    {{- end }}
  {{- end }}
  {{- if and .repository .existingClaim }}
    {{- fail (printf "backup.repository=%s and backup.existingClaim=%s: only one of them is allowed" .repository .existingClaim) }}
  {{- else if .repository }}
    {{- if not (dig "s3" "endpoint" "" .) }}
      {{- fail (printf "backup.repository=%s needs backup.s3.endpoint" .repository) }}
    {{- end }}
    {{- if not (or .existingSecret (dig "options" "repo1-s3-key-type" "" .)) }}
      {{- fail (printf "backup.repository=%s needs the keys in backup.existingSecret, or backup.options.repo1-s3-key-type" .repository) }}
    {{- end }}
  {{- else if .existingClaim }}
    {{- with lookup "v1" "PersistentVolumeClaim" $namespace .existingClaim }}
      {{- if and (gt (int $.Values.replicas) 1) (not (has "ReadWriteMany" .spec.accessModes)) }}
        {{- fail (printf "backup.existingClaim=%s has the access modes %v: all members mount it, so it needs ReadWriteMany" .metadata.name .spec.accessModes) }}
      {{- end }}
    {{- end }}
  {{- else }}
    {{- range $key, $value := omit . "verify_interval" }}
      {{- if $value }}
        {{- fail (printf "backup.%s is set, but backups are off: set backup.repository or backup.existingClaim" $key) }}
      {{- end }}
    {{- end }}
  {{- end }}
  {{- if .existingSecret }}
    {{- with lookup "v1" "Secret" $namespace .existingSecret }}
      {{- if not (dig "data" "backup.yml" "" .) }}
        {{- fail (printf "backup.existingSecret=%s lacks the key backup.yml" $backup.existingSecret) }}
      {{- end }}
    {{- end }}
  {{- end }}
{{- end }}
