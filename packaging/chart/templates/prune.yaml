{{- if lt (int .Values.replicas) 5 }}
{{- $name := include "placement-center.name" . }}
{{- /* Each attempt reads the count anew, because a Job may outlive the change that created it. */}}
{{- $command := list "placement-prune" $name "$(MEMBER_COUNT)" }}
{{- $pod := include "placement-center.jobPod" (dict "root" . "component" "prune" "command" $command) }}
{{- /* To `kubectl apply` this is an ordinary, immutable Job. So its name follows its content, and it deletes itself. */}}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-prune-{{ print $pod .Values.replicas | sha256sum | trunc 8 }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "placement-center.labels" . | nindent 4 }}
  annotations:
    # Volumes that precede the installation may hold a larger cluster.
    helm.sh/hook: post-upgrade,post-rollback{{ if include "placement-center.lastVolume" . }},post-install{{ end }}
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 6
  # Longer than all attempts. It ends a Job whose pod cannot start, as after an upgrade to a wrong image.
  activeDeadlineSeconds: 3600
  ttlSecondsAfterFinished: 30
  template: {{- $pod | nindent 4 }}
{{- end }}
