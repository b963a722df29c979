{{- if .Values.serviceMonitor.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ include "placement-center.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "placement-center.labels" . | fromYaml | merge dict (.Values.serviceMonitor.labels | default dict) | toYaml | nindent 4 }}
spec:
  # The headless Service, which also lists the members that are not ready.
  selector:
    matchLabels: {{- include "placement-center.memberLabels" . | nindent 6 }}
  endpoints:
    - port: metrics
      interval: {{ .Values.serviceMonitor.interval | quote }}
      relabelings:
        # The alert rules select jobs whose name contains "placement".
        - targetLabel: job
          replacement: {{ .Chart.Name }}/{{ .Release.Namespace }}/{{ .Release.Name }}
        # Stays the same when the pod's address changes.
        - targetLabel: instance
          sourceLabels: [__meta_kubernetes_pod_name]
{{- end }}
