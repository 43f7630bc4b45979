apiVersion: v1
kind: Service
metadata:
  name: {{ quote .Release.Name }}
  labels: { {{- include "pgregent.labels" . -}} }
  # Deleting this Service would also delete the leader key and the leader's last LSN, which are in its Endpoints.
  annotations: {{ include "pgregent.kept" .Values.services.write.annotations }}
spec:
  type: {{ .Values.services.write.type }}
  # No selector: the leader writes the address.
  ports:
  - {name: postgresql, port: 5432, targetPort: 5432}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}-repl
  labels: { {{- include "pgregent.labels" . -}} }
  {{- with .Values.services.read.annotations }}
  annotations: {{ toJson . }}
  {{- end }}
spec:
  type: {{ .Values.services.read.type }}
  selector: { {{- include "pgregent.labels" . }}, role: replica}
  ports:
  - {name: postgresql, port: 5432, targetPort: 5432}
---
apiVersion: v1
kind: Service
metadata:
  # Names of the single pods: {{ .Release.Name }}-0.{{ .Release.Name }}-pods
  name: {{ .Release.Name }}-pods
  labels: { {{- include "pgregent.labels" . -}} }
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: { {{- include "pgregent.labels" . -}} }
