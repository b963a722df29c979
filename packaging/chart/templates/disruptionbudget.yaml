apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "placement-center.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "placement-center.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "placement-center.memberLabels" . | nindent 6 }}
