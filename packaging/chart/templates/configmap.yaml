apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "placement-center.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "placement-center.labels" . | nindent 4 }}
data:
  # Not in the pod template, where a change would restart the members while others are being added or removed.
  replicas: {{ .Values.replicas | quote }}
  bootstrap: {{ .Values.bootstrap | quote }}
  config.toml: |
    [profiles.admin]
    # The Service leads to a member with a quorum, and so to a current backup.
    endpoint = "{{ include "placement-center.host" . }}:8871"
    {{- if .Values.tls.serverSecret }}
    cacert = "ca.crt"
    {{- end }}
    {{- if .Values.admin.tlsSecret }}
    cert = "tls.crt"
    key = "tls.key"
    {{- end }}
    {{- with .Values.admin.user }}
    user = {{ . | quote }}
    password_file = "password"
    {{- end }}
