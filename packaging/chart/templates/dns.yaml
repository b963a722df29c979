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
  # Not by name: an upgrade that is merged on the client keeps only one of two container ports with the same number.
  ports:
    - {name: dns, port: 53, targetPort: 8853, protocol: UDP}
    - {name: dns-tcp, port: 53, targetPort: 8853, protocol: TCP}
{{- end }}
