{{- if or .Values.backup.claimName .Values.backup.size }}
{{- $name := include "placement-center.name" . }}
{{- $claim := .Values.backup.claimName | default (print $name "-backups") }}
{{- $job := dict "root" . "component" "backup" "claim" $claim }}
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ $name }}-backup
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
      {{- $command := list "placement-backup" "/backups" $name (int .Values.backup.keep | toString) }}
      template: {{- include "placement-center.jobPod" (set $job "command" $command) | nindent 8 }}
---
# Never scheduled: a template for `kubectl create job --from`, whose pod mounts the claim for a restore. The members
# cannot mount it, because it may be bound to another Kubernetes node or zone.
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ $name }}-reader
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "placement-center.labels" . | nindent 4 }}
spec:
  schedule: "@yearly"
  suspend: true
  jobTemplate:
    spec:
      ttlSecondsAfterFinished: 0
      activeDeadlineSeconds: 7200
      template: {{- include "placement-center.jobPod" (set $job "command" (list "sleep" "2h")) | nindent 8 }}
{{- if .Values.backup.size }}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: {{ $claim }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "placement-center.labels" . | nindent 4 }}
  annotations:
    helm.sh/resource-policy: keep
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
    kustomize.toolkit.fluxcd.io/prune: disabled
spec:
  accessModes: [ReadWriteOnce]
  {{- with .Values.backup.className }}
  storageClassName: {{ . | quote }}
  {{- end }}
  resources:
    requests:
      storage: {{ .Values.backup.size | quote }}
---
{{- $pod := include "placement-center.jobPod" (set $job "command" (list "test" "-w" "/backups")) }}
# Most classes bind a claim when a pod first uses it, and `helm --wait` waits for that. Each upgrade gets a new Job,
# because a failed one never runs again.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-bind-{{ print $pod .Values.backup .Release.Revision | sha256sum | trunc 8 }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "placement-center.labels" . | nindent 4 }}
spec:
  activeDeadlineSeconds: 3600
  template: {{- $pod | nindent 4 }}
{{- end }}
{{- end }}
