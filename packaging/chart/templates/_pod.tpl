{{/* What the members and the Jobs have in common: each runs the image, and can run placement-ctl as administrator. */}}

{{- define "placement-center.podMetadata" -}}
{{- $root := .root -}}
labels:
  {{- include "placement-center.labels" $root | nindent 2 }}
  app.kubernetes.io/component: {{ .component }}
  {{- with $root.Values.podLabels }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
annotations: {{- toYaml $root.Values.podAnnotations | nindent 2 }}
{{- end -}}

{{- define "placement-center.pod" -}}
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

{{- define "placement-center.jobResources" -}}
requests:
  cpu: 50m
  memory: 64Mi
limits:
  memory: 512Mi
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
