{{- /* helm uninstall keeps these, because the leader needs them to release its key while its pod stops. */ -}}
{{- $account := include "pgregent.account" . -}}
# The rights of the members, in the namespace of their pods. With ConfigMaps instead of Endpoints (use_endpoints: false) write configmaps
# where endpoints stands; services are not needed then.
apiVersion: v1
kind: ServiceAccount
{{ include "pgregent.metadata" (dict "root" . "name" $account "annotations" .Values.serviceAccount.annotations "kept" true) }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
{{ include "pgregent.metadata" (dict "root" . "name" $account "kept" true) }}
rules:
- apiGroups: [""]
  resources: [{{ .Values.dcs | default "endpoints" }}]
  # deletecollection: for pgregentctl remove alone.
  verbs: [get, list, watch, create, patch, deletecollection]
- apiGroups: [""]
  resources: [pods]
  verbs: [get, list, watch, patch]
{{- if not (include "pgregent.configMaps" .) }}
- apiGroups: [""]
  # One without addresses for each of the Endpoints that hold state: the control plane deletes Endpoints without a Service.
  resources: [services]
  verbs: [create]
{{- end }}
{{- if include "pgregent.jobEvents" . }}
- apiGroups: [apps]
  # The Job waits for the end of a rollout.
  resources: [statefulsets]
  resourceNames: [{{ include "pgregent.name" . | quote }}]
  verbs: [get]
{{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
{{ include "pgregent.metadata" (dict "root" . "name" $account "kept" true) }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ quote $account }}
subjects:
- kind: ServiceAccount
  name: {{ quote $account }}
