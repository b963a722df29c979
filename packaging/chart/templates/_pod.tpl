{{/* What the members and the Jobs have in common: each runs the image, and can run placement-ctl as administrator. */}}

{{- define "placement-center.podMetadata" -}}
{{- $root := .root -}}
labels:
  {{- include "placement-center.releaseLabels" $root | nindent 2 }}
  app.kubernetes.io/component: {{ .component }}
  {{- with merge dict ($root.Values.podLabels | default dict) ($root.Values.commonLabels | default dict) }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
annotations: {{- toYaml $root.Values.podAnnotations | nindent 2 }}
{{- end -}}

{{- define "placement-center.pod" -}}
{{- with include "placement-center.serviceAccount" . -}}
serviceAccountName: {{ . | quote }}
{{ end -}}
automountServiceAccountToken: false
# The variables of a Service named placement-center would have the prefix of the server's settings.
enableServiceLinks: false
securityContext: {{- toYaml .Values.podSecurityContext | nindent 2 }}
imagePullSecrets: {{- toYaml .Values.imagePullSecrets | nindent 2 }}
nodeSelector: {{- toYaml .Values.nodeSelector | nindent 2 }}
tolerations: {{- toYaml .Values.tolerations | nindent 2 }}
{{- with .Values.priorityClassName }}
priorityClassName: {{ . | quote }}
{{- end }}
{{- end -}}

{{- define "placement-center.container" -}}
image: "{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}"
imagePullPolicy: {{ .Values.image.pullPolicy }}
terminationMessagePolicy: FallbackToLogsOnError
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: [ALL]
{{- end -}}

{{- define "placement-center.adminEnv" -}}
- name: PLACEMENT_CTL_CONFIG
  value: /etc/placement-ctl/config.toml
- name: PLACEMENT_CTL_PROFILE
  value: admin
{{- end -}}

{{- define "placement-center.adminMount" -}}
- name: admin
  mountPath: /etc/placement-ctl
  readOnly: true
{{- end -}}

{{- define "placement-center.adminVolume" -}}
- name: admin
  projected:
    defaultMode: 0440
    sources:
      - configMap:
          name: {{ include "placement-center.name" . }}
          items: [{key: config.toml, path: config.toml}]
      {{- with .Values.tls.serverSecret }}
      - secret:
          name: {{ . | quote }}
          items: [{key: ca.crt, path: ca.crt}]
      {{- end }}
      {{- with .Values.admin.tlsSecret }}
      - secret:
          name: {{ . | quote }}
          items: [{key: tls.crt, path: tls.crt}, {key: tls.key, path: tls.key}]
      {{- end }}
      {{- with .Values.admin.passwordSecret }}
      - secret:
          name: {{ . | quote }}
          items: [{key: password, path: password}]
      {{- end }}
{{- end -}}

{{/* The pod template of a Job. Takes root, component, command, and optionally a claim to mount at /backups. */}}
{{- define "placement-center.jobPod" -}}
metadata: {{- include "placement-center.podMetadata" . | nindent 2 }}
spec:
  {{- include "placement-center.pod" .root | nindent 2 }}
  restartPolicy: Never
  # As process 1, these commands ignore SIGTERM.
  terminationGracePeriodSeconds: 1
  containers:
    - name: {{ .component }}
      {{- include "placement-center.container" .root | nindent 6 }}
      command: {{ toJson .command }}
      env:
        - name: MEMBER_COUNT
          valueFrom:
            configMapKeyRef: {name: {{ include "placement-center.name" .root }}, key: replicas}
        {{- include "placement-center.adminEnv" .root | nindent 8 }}
      resources:
        requests: {cpu: 50m, memory: 64Mi}
        limits: {memory: 512Mi}
      volumeMounts:
        {{- include "placement-center.adminMount" .root | nindent 8 }}
        {{- if .claim }}
        - {name: backups, mountPath: /backups}
        {{- end }}
  volumes:
    {{- include "placement-center.adminVolume" .root | nindent 4 }}
    {{- with .claim }}
    - name: backups
      persistentVolumeClaim: {claimName: {{ . | quote }}}
    {{- end }}
{{- end -}}
