{{- if .Values.backup.claimName }}
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ include "placement-center.name" . }}-backup
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "placement-center.labels" . | nindent 4 }}
spec:
  schedule: {{ .Values.backup.schedule | quote }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 3
      # A run that hangs would block all later ones.
      activeDeadlineSeconds: 3600
      template:
        metadata: {{- include "placement-center.podMetadata" (dict "root" . "component" "backup") | nindent 10 }}
        spec:
          {{- include "placement-center.pod" . | nindent 10 }}
          restartPolicy: Never
          containers:
            - name: backup
              {{- include "placement-center.container" . | nindent 14 }}
              command:
                - placement-backup
                - /backups
                - {{ include "placement-center.name" . }}
                - {{ int .Values.backup.keep | quote }}
              env: {{- include "placement-center.adminEnv" . | nindent 16 }}
              resources: {{- include "placement-center.jobResources" . | nindent 16 }}
              volumeMounts:
                - name: backups
                  mountPath: /backups
                {{- include "placement-center.adminMount" . | nindent 16 }}
          volumes:
            - name: backups
              persistentVolumeClaim: {claimName: {{ .Values.backup.claimName | quote }}}
            {{- include "placement-center.adminVolume" . | nindent 12 }}
{{- end }}
