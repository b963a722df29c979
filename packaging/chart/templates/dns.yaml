{{- if (.Values.dns).clusters }}
apiVersion: v1
kind: Service
metadata:
  name: {{ include "placement-center.name" . }}-dns
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "placement-center.labels" . | nindent 4 }}
spec:
  {{- with .Values.dns.clusterIP }}
  clusterIP: {{ . | quote }}
  {{- end }}
  # Stale answers are for a loss of the quorum, during which no pod is ready.
  publishNotReadyAddresses: {{ gt (int .Values.dns.staleSeconds) 0 }}
  selector: {{- include "placement-center.memberLabels" . | nindent 4 }}
  ports:
    - {name: dns, port: 53, targetPort: dns, protocol: UDP}
    - {name: dns-tcp, port: 53, targetPort: dns-tcp, protocol: TCP}
{{- end }}
