{{- if (.Values.prometheusRule).enabled }}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "placement-center.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "placement-center.labels" . | fromYaml | merge dict (.Values.prometheusRule.labels | default dict) | toYaml | nindent 4 }}
{{- /* A copy of config/monitoring/alerts.yaml: a chart can read only its own files. */}}
spec: {{- .Files.Get "alerts.yaml" | fromYaml | toYaml | nindent 2 }}
{{- end }}
