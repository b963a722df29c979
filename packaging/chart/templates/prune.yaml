{{- /* Only a cluster of three can be the result of a scale-down. */ -}}
{{- if eq (int .Values.replicas) 3 }}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "placement-center.name" . }}-prune
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "placement-center.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: post-upgrade,post-rollback
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  # The command retries by itself.
  backoffLimit: 0
  template:
    metadata: {{- include "placement-center.podMetadata" (dict "root" . "component" "prune") | nindent 6 }}
    spec:
      {{- include "placement-center.pod" . | nindent 6 }}
      restartPolicy: Never
      containers:
        - name: prune
          {{- include "placement-center.container" . | nindent 10 }}
          command: [placement-prune, {{ include "placement-center.name" . }}, {{ .Values.replicas | quote }}]
          env: {{- include "placement-center.adminEnv" . | nindent 12 }}
          resources: {{- include "placement-center.jobResources" . | nindent 12 }}
          volumeMounts: {{- include "placement-center.adminMount" . | nindent 12 }}
      volumes: {{- include "placement-center.adminVolume" . | nindent 8 }}
{{- end }}
