{{- if (.Values.metrics).enabled }}
{{- $name := include "pgregent.name" . }}
{{- $metadata := include "pgregent.metadata" (dict "root" . "labels" .Values.metrics.labels) -}}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
{{ $metadata }}
spec:
  selector:
    matchLabels: { {{- include "pgregent.selector" . -}} }
  podMetricsEndpoints:
  - port: api
    path: /metrics
    interval: 10s
    scrapeTimeout: 5s
    honorLabels: true
    # The alerts depend on these labels when no member responds.
    relabelings:
    - {action: replace, targetLabel: job, replacement: pgregent}
    - {action: replace, targetLabel: scope, replacement: {{ quote $name }}}
---
{{- /* Each release has its own copy of the rules, and another namespace can have a cluster of the same name. So each metric in a rule gets
the labels of this cluster. */}}
{{- $own := printf `namespace="%s",scope="%s"` .Release.Namespace $name }}
{{- $rules := .Files.Get "files/alerts.yml" | fromYaml }}
{{- range $rules.groups }}
  {{- range .rules }}
    {{- $expr := regexReplaceAll `\b(up|(?:patroni|pgregent)_\w+)(?:\{([^}]*)\})?` .expr (printf "${1}{%s,${2}}" $own) }}
    {{- $_ := set . "expr" (replace ",}" "}" $expr) }}
    {{- $_ := set .labels "namespace" $.Release.Namespace }}
  {{- end }}
{{- end }}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
{{ $metadata }}
spec:
  {{- toYaml $rules | nindent 2 }}
{{- end }}
