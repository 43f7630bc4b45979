# "make manifests" writes this file from the Helm chart.
# The rights of the members, in the namespace of their pods. With ConfigMaps instead of Endpoints (use_endpoints: false) write configmaps
# where endpoints stands; services are not needed then.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: pgregent
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: pgregent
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
  name: pgregent
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: pgregent
subjects:
- kind: ServiceAccount
  name: pgregent
