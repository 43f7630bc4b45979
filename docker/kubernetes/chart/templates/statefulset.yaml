{{- $noted := dict "pgregent/storage" (include "pgregent.storage" .) "pgregent/chart" .Chart.Name -}}
apiVersion: apps/v1
kind: StatefulSet
{{ include "pgregent.metadata" (dict "root" . "annotations" $noted) }}
spec:
  replicas: {{ .Values.replicas }}
  serviceName: {{ include "pgregent.name" . }}-pods
  podManagementPolicy: Parallel
  selector:
    matchLabels: { {{- include "pgregent.selector" . -}} }
  template:
    metadata:
      {{- $labels := merge dict (.Values.podLabels | default dict) (.Values.commonLabels | default dict) }}
      labels: { {{- include "pgregent.selector" . }}{{ include "pgregent.entries" $labels -}} }
      annotations:
        # A change of these settings replaces the pods.
        pgregent/settings: {{ include "pgregent.podSettings" . | quote }}
        {{- with .Values.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      {{- include "pgregent.podSpec" . | nindent 6 }}
      # Time to stop PostgreSQL in order and to release the leader key.
      terminationGracePeriodSeconds: 120
      affinity:
        podAntiAffinity:
          {{- if eq .Values.antiAffinity "required" }}
          requiredDuringSchedulingIgnoredDuringExecution:
          - topologyKey: {{ quote .Values.topologyKey }}
            labelSelector:
              matchLabels: { {{- include "pgregent.selector" . -}} }
          {{- else }}
          preferredDuringSchedulingIgnoredDuringExecution:
          - weight: 100
            podAffinityTerm:
              topologyKey: {{ quote .Values.topologyKey }}
              labelSelector:
                matchLabels: { {{- include "pgregent.selector" . -}} }
          {{- end }}
      containers:
      - name: postgres
        {{- include "pgregent.container" . | nindent 8 }}
        args: [/etc/pgregent]
        # A pod without requests is evicted first, and gets no processor time on a busy node.
        resources: {{ .Values.resources | default (dict "requests" (dict "cpu" "100m" "memory" "256Mi")) | toJson }}
        ports:
        - {name: postgresql, containerPort: 5432}
        - {name: api, containerPort: 8008}
        {{- if include "pgregent.pooler" . }}
        - {name: pooler, containerPort: 6432}
        - {name: pooler-read, containerPort: 6433}
        {{- end }}
        env:
        {{- include "pgregent.env" . | nindent 8 }}
        # The Services must stop sending new clients before the ports are closed.
        lifecycle:
          preStop:
            exec: {command: [sleep, "2"]}
        {{- if include "pgregent.pooler" . }}
        # A parameter with which PgBouncer cannot start must stop the rollout at the first pod. A clone may take any time before that.
        # While the pooler is being turned on, it waits for its role, which only a leader with a pooler creates.
        startupProbe:
          exec:
            command: [bash, -c, "(</dev/tcp/127.0.0.1/6432) || curl -s --noproxy '*' http://127.0.0.1:8008/metrics | grep -q pooler_login_refused"]
          timeoutSeconds: 5
          periodSeconds: 2
          failureThreshold: 1000000
        {{- end }}
        # A replica that lags or is being copied is alive, and answers here.
        livenessProbe:
          httpGet: {path: /liveness, port: api}
          initialDelaySeconds: 10
          periodSeconds: 10
          timeoutSeconds: 5
          failureThreshold: 6
        # A rollout stops the next pod, which may be the leader's, as soon as this one is ready.
        readinessProbe:
          httpGet: {path: "/readiness?failover=true", port: api}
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
      {{- include "pgregent.files" . | nindent 6 }}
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
