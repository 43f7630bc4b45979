{{- if include "pgregent.jobEvents" . }}
{{- $name := include "pgregent.name" . }}
{{- $hook := dict "helm.sh/hook" (include "pgregent.jobEvents" .) "helm.sh/hook-output-log-policy" "hook-failed" }}
{{- $_ := set $hook "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" -}}
apiVersion: v1
kind: ConfigMap
{{ include "pgregent.metadata" (dict "root" . "suffix" "-apply" "apart" true) }}
data:
  apply.sh: {{ .Files.Get "files/apply.sh" | toJson }}
  parameters.json: {{ printf `{"postgresql": {"parameters": %s}}` (include "pgregent.parameters" .) | toJson }}
  names: {{ include "pgregent.parameters" . | fromJson | keys | sortAlpha | join " " | quote }}
---
apiVersion: batch/v1
kind: Job
{{ include "pgregent.metadata" (dict "root" . "suffix" "-apply" "apart" true "annotations" $hook) }}
spec:
  backoffLimit: 0
  # helm uninstall leaves a Job that has failed, and kubectl apply cannot replace one.
  ttlSecondsAfterFinished: 600
  template:
    metadata:
      {{- $labels := merge dict (.Values.podLabels | default dict) (.Values.commonLabels | default dict) }}
      labels: {pgregent/cluster: {{ quote $name }}{{ include "pgregent.entries" $labels }}}
      {{- with .Values.podAnnotations }}
      annotations: {{ toJson . }}
      {{- end }}
    spec:
      {{- include "pgregent.podSpec" . | nindent 6 }}
      restartPolicy: Never
      containers:
      - name: apply
        {{- include "pgregent.container" . | nindent 8 }}
        command: [bash, /etc/apply/apply.sh]
        {{- $pooler := include "pgregent.pooler" . }}
        args: {{ list $name (.Values.dcs | default "endpoints") (toString .Values.replicas) ((.Values.application).name | default "") $pooler | toJson }}
        resources: {requests: {cpu: 50m, memory: 64Mi}, limits: {cpu: "1", memory: 256Mi}}
        env:
        {{- include "pgregent.env" . | nindent 8 }}
        volumeMounts:
        - {name: file, mountPath: /etc/pgregent}
        - {name: apply, mountPath: /etc/apply}
      volumes:
      {{- include "pgregent.files" . | nindent 6 }}
      - name: apply
        projected:
          defaultMode: 288
          sources:
          - configMap: {name: {{ $name }}-apply}
          {{- if (.Values.application).name }}
          - secret: {name: {{ include "pgregent.applicationSecret" . | quote }}, items: [{key: password, path: password}]}
          {{- end }}
{{- end }}
