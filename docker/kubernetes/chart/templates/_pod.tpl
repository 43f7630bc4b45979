{{- /* What the pods of the members and that of the Job have in common. */}}

{{/* The first map with the keys of the second. A key that is null there is left out. */}}
{{- define "pgregent.overridden" -}}
{{- $result := first . }}
{{- range $key, $value := last . }}
  {{- if kindIs "invalid" $value }}{{ $_ := unset $result $key }}{{ else }}{{ $_ := set $result $key $value }}{{ end }}
{{- end }}
{{- toJson $result }}
{{- end }}

{{- define "pgregent.podSpec" -}}
serviceAccountName: {{ include "pgregent.account" . | quote }}
# The variables for a Service named etcd or pgbackrest would be read as settings.
enableServiceLinks: false
{{- range $key, $value := pick .Values "imagePullSecrets" "nodeSelector" "tolerations" "priorityClassName" }}
{{- if $value }}
{{ $key }}: {{ toJson $value }}
{{- end }}
{{- end }}
# OnRootMismatch: else each mount changes the mode of every file, which takes minutes for a large database.
{{- $context := dict "runAsUser" 101 "runAsGroup" 103 "fsGroup" 103 "fsGroupChangePolicy" "OnRootMismatch" }}
securityContext: {{ include "pgregent.overridden" (list $context .Values.podSecurityContext) }}
{{- end }}

{{- define "pgregent.container" -}}
image: {{ quote .Values.image }}
imagePullPolicy: {{ .Values.imagePullPolicy }}
{{- $context := dict "runAsNonRoot" true "allowPrivilegeEscalation" false "capabilities" (dict "drop" (list "ALL")) }}
{{- $_ := set $context "seccompProfile" (dict "type" "RuntimeDefault") }}
securityContext: {{ include "pgregent.overridden" (list $context .Values.containerSecurityContext) }}
{{- end }}

{{- define "pgregent.env" -}}
{{- $secret := include "pgregent.secret" . | quote -}}
- name: PATRONI_NAME
  valueFrom: {fieldRef: {fieldPath: metadata.name}}
- name: PATRONI_KUBERNETES_NAMESPACE
  valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
- name: PATRONI_KUBERNETES_POD_IP
  valueFrom: {fieldRef: {fieldPath: status.podIP}}
# The file can change while a pod exists, and the pod must keep its DCS.
- {name: PATRONI_KUBERNETES_USE_ENDPOINTS, value: {{ include "pgregent.configMaps" . | empty | quote }}}
# pgregentctl in a pod: without the file it would have some settings of the DCS, and not the others.
- {name: PATRONICTL_CONFIG_FILE, value: /etc/pgregent}
# With WAL_S3_BUCKET or WAL_GS_BUCKET: clusters of this name in other namespaces may have the same bucket.
- {name: WAL_BUCKET_SCOPE_PREFIX, value: "$(PATRONI_KUBERNETES_NAMESPACE)-"}
- {name: POD_IP, value: "$(PATRONI_KUBERNETES_POD_IP)"}
# PostgreSQL offers TLS, and pg_hba decides who must use it.
- {name: ALLOW_NOSSL, value: "true"}
{{- if include "pgregent.tlsSecret" . }}
- {name: SSL_CERTIFICATE_FILE, value: /etc/pgregent/tls/tls.crt}
- {name: SSL_PRIVATE_KEY_FILE, value: /etc/pgregent/tls/tls.key}
{{- end }}
{{- if include "pgregent.pooler" . }}
- name: PATRONI_POOLER_PASSWORD
  valueFrom: {secretKeyRef: {name: {{ .Values.existingSecret | default (print (include "pgregent.name" .) "-pooler") | quote }}, key: pooler}}
{{- end }}
- {name: PATRONI_SUPERUSER_USERNAME, value: postgres}
- name: PATRONI_SUPERUSER_PASSWORD
  valueFrom: {secretKeyRef: {name: {{ $secret }}, key: superuser}}
- {name: PATRONI_REPLICATION_USERNAME, value: standby}
- name: PATRONI_REPLICATION_PASSWORD
  valueFrom: {secretKeyRef: {name: {{ $secret }}, key: replication}}
- {name: PATRONI_REWIND_USERNAME, value: rewind}
- name: PATRONI_REWIND_PASSWORD
  valueFrom: {secretKeyRef: {name: {{ $secret }}, key: rewind}}
# Without a password, every pod that reaches the REST API could change the cluster.
- {name: PATRONI_RESTAPI_USERNAME, value: pgregent}
- name: PATRONI_RESTAPI_PASSWORD
  valueFrom: {secretKeyRef: {name: {{ $secret }}, key: restapi}}
{{- with .Values.env }}
{{ toYaml . }}
{{- end }}
{{- end }}

{{/* The volume for /etc/pgregent. The agent reloads when Kubernetes updates one of its files. */}}
{{- define "pgregent.files" -}}
- name: file
  projected:
    # This is 0440.
    defaultMode: 288
    sources:
    - configMap: {name: {{ include "pgregent.name" . }}-file}
    {{- with .Values.backup.existingSecret }}
    - secret: {name: {{ quote . }}}
    {{- end }}
    {{- with include "pgregent.tlsSecret" . }}
    - secret: {name: {{ quote . }}, items: [{key: tls.crt, path: tls/tls.crt}, {key: tls.key, path: tls/tls.key}]}
    # The certificate of a public authority comes without this file.
    - secret: {name: {{ quote . }}, items: [{key: ca.crt, path: tls/ca.crt}], optional: true}
    {{- end }}
{{- end }}
