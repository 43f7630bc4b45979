{{- $secret := .Values.existingSecret | default .Release.Name | quote -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ quote .Release.Name }}
  labels: { {{- include "pgregent.labels" . -}} }
  annotations:
    pgregent/storage: {{ include "pgregent.storage" . | quote }}
spec:
  replicas: {{ .Values.replicas }}
  serviceName: {{ .Release.Name }}-pods
  podManagementPolicy: Parallel
  selector:
    matchLabels: { {{- include "pgregent.labels" . -}} }
  template:
    metadata:
      labels: { {{- include "pgregent.labels" . -}} }
      annotations:
        # The agent does not watch its file, so a change must restart the pods.
        pgregent/settings: {{ include "pgregent.settings" . | sha256sum | quote }}
        {{- with .Values.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      serviceAccountName: {{ include "pgregent.account" . }}
      # The variables for a Service named etcd or pgbackrest would be read as settings.
      enableServiceLinks: false
      {{- range $key, $value := pick .Values "imagePullSecrets" "nodeSelector" "tolerations" }}
      {{- if $value }}
      {{ $key }}: {{ toJson $value }}
      {{- end }}
      {{- end }}
      # Time to stop PostgreSQL in order and to give the leader key away.
      terminationGracePeriodSeconds: 120
      # OnRootMismatch: else each mount changes the mode of every file, which takes minutes for a large database.
      securityContext: {runAsUser: 101, runAsGroup: 103, fsGroup: 103, fsGroupChangePolicy: OnRootMismatch}
      affinity:
        podAntiAffinity:
          {{- if eq .Values.antiAffinity "required" }}
          requiredDuringSchedulingIgnoredDuringExecution:
          - topologyKey: {{ quote .Values.topologyKey }}
            labelSelector:
              matchLabels: { {{- include "pgregent.labels" . -}} }
          {{- else }}
          preferredDuringSchedulingIgnoredDuringExecution:
          - weight: 100
            podAffinityTerm:
              topologyKey: {{ quote .Values.topologyKey }}
              labelSelector:
                matchLabels: { {{- include "pgregent.labels" . -}} }
          {{- end }}
      containers:
      - name: postgres
        image: {{ quote .Values.image }}
        imagePullPolicy: {{ .Values.imagePullPolicy }}
        args: [/etc/pgregent]
        securityContext:
          runAsNonRoot: true
          allowPrivilegeEscalation: false
          capabilities: {drop: [ALL]}
          seccompProfile: {type: RuntimeDefault}
        {{- with .Values.resources }}
        resources: {{ toJson . }}
        {{- end }}
        ports:
        - {name: postgresql, containerPort: 5432}
        - {name: api, containerPort: 8008}
        env:
        - name: PATRONI_NAME
          valueFrom: {fieldRef: {fieldPath: metadata.name}}
        - name: PATRONI_KUBERNETES_NAMESPACE
          valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
        - name: PATRONI_KUBERNETES_POD_IP
          valueFrom: {fieldRef: {fieldPath: status.podIP}}
        # pgregentctl in a pod: without the file it would have two settings of the store, and not the others.
        - {name: PATRONICTL_CONFIG_FILE, value: /etc/pgregent}
        # With WAL_S3_BUCKET or WAL_GS_BUCKET: clusters of this name in other namespaces may have the same bucket.
        - {name: WAL_BUCKET_SCOPE_PREFIX, value: "$(PATRONI_KUBERNETES_NAMESPACE)-"}
        - {name: POD_IP, value: "$(PATRONI_KUBERNETES_POD_IP)"}
        # PostgreSQL gets a self-signed certificate, and pg_hba decides who must use TLS.
        - {name: ALLOW_NOSSL, value: "true"}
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
        {{- toYaml . | nindent 8 }}
        {{- end }}
        # A replica that lags or is being copied is alive, and answers here.
        livenessProbe:
          httpGet: {path: /liveness, port: api}
          initialDelaySeconds: 10
          periodSeconds: 10
          timeoutSeconds: 5
          failureThreshold: 6
        readinessProbe:
          httpGet: {path: /readiness, port: api}
          periodSeconds: 5
          timeoutSeconds: 5
        volumeMounts:
        - {name: pgdata, mountPath: /home/postgres/pgdata}
        - {name: file, mountPath: /etc/pgregent}
        - {name: shm, mountPath: /dev/shm}
        {{- if .Values.backup.existingClaim }}
        - {name: backups, mountPath: /home/postgres/backups}
        {{- end }}
      volumes:
      - name: file
        projected:
          # This is 0440.
          defaultMode: 288
          sources:
          - configMap: {name: {{ .Release.Name }}-file}
          {{- with .Values.backup.existingSecret }}
          - secret: {name: {{ quote . }}}
          {{- end }}
      # Parallel queries need more than the 64 MB that a container has by default.
      - name: shm
        emptyDir: {medium: Memory}
      {{- with .Values.backup.existingClaim }}
      - name: backups
        persistentVolumeClaim: {claimName: {{ quote . }}}
      {{- end }}
  volumeClaimTemplates:
  - metadata:
      name: pgdata
    spec:
      accessModes: [ReadWriteOnce]
      resources: {requests: {storage: {{ .Values.storage.size }}}}
      {{- with .Values.storage.className }}
      storageClassName: {{ quote . }}
      {{- end }}
