{{- /* helm uninstall keeps these, because the leader needs them to release its key while its pod stops. */ -}}
# The rights of the members, in the namespace of their pods. With ConfigMaps instead of Endpoints (use_endpoints: false) write configmaps
# where endpoints stands; services are not needed then.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ include "pgregent.account" . }}
  labels: { {{- include "pgregent.labels" . -}} }
  annotations: {{ include "pgregent.kept" .Values.serviceAccount.annotations }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ include "pgregent.account" . }}
  labels: { {{- include "pgregent.labels" . -}} }
  annotations: {{ include "pgregent.kept" dict }}
rules:
- apiGroups: [""]
  resources: [endpoints]
  # deletecollection: for pgregentctl remove alone.
  verbs: [get, list, watch, create, patch, deletecollection]
- apiGroups: [""]
  resources: [pods]
  verbs: [get, list, watch, patch]
- apiGroups: [""]
  # One without addresses for each of the Endpoints that hold state: the control plane deletes Endpoints without a Service.
  resources: [services]
  verbs: [create]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ include "pgregent.account" . }}
  labels: { {{- include "pgregent.labels" . -}} }
  annotations: {{ include "pgregent.kept" dict }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ include "pgregent.account" . }}
subjects:
- kind: ServiceAccount
  name: {{ include "pgregent.account" . }}
