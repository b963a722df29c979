{{- if (.Values.networkPolicy).enabled }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "placement-center.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "placement-center.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "placement-center.memberLabels" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels: {{- include "placement-center.releaseLabels" . | nindent 14 }}
    - from: {{ .Values.networkPolicy.clients | default (list (dict "podSelector" dict)) | toJson }}
      ports: [{port: 8871}, {port: 8971}]
    - from: {{ .Values.networkPolicy.metrics | default (list (dict "namespaceSelector" dict)) | toJson }}
      ports: [{port: 8973}]
    {{- if (.Values.dns).clusters }}
    - from: {{ .Values.networkPolicy.dns | default (list (dict "namespaceSelector" dict)) | toJson }}
      ports: [{port: 8853, protocol: UDP}, {port: 8853, protocol: TCP}]
    {{- end }}
{{- end }}
