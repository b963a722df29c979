{{/* 45 characters leave room for "-backup" in a CronJob's name. */}}
{{- define "placement-center.name" -}}
{{- $name := ternary .Release.Name (printf "%s-%s" .Release.Name .Chart.Name) (contains .Chart.Name .Release.Name) -}}
{{- .Values.fullnameOverride | default $name | trunc 45 | trimSuffix "-" -}}
{{- end -}}

{{/* A warning if the name has lost a part that tells this release from others, or nothing. */}}
{{- define "placement-center.truncation" -}}
{{- $chosen := .Values.fullnameOverride | default .Release.Name -}}
{{- if gt (len $chosen) 45 -}}
WARNING: the name {{ $chosen }} is cut to 45 characters, {{ include "placement-center.name" . }}. Releases in one namespace whose names begin alike would share a StatefulSet and its volumes. Install each with a fullnameOverride of at most 45 characters.
{{- end -}}
{{- end -}}

{{/* The DNS name of the client Service. */}}
{{- define "placement-center.host" -}}
{{ include "placement-center.name" . }}.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end -}}

{{/* The DNS name of the headless Service, below which each pod has its own. */}}
{{- define "placement-center.domain" -}}
{{ include "placement-center.name" . }}-members.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end -}}

{{- define "placement-center.releaseLabels" -}}
app.kubernetes.io/name: {{ .Chart.Name }}
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end -}}

{{/* Selects the members, and not the pods of Jobs. */}}
{{- define "placement-center.memberLabels" -}}
{{ include "placement-center.releaseLabels" . }}
app.kubernetes.io/component: member
{{- end -}}

{{/* For metadata only: a selector cannot change. */}}
{{- define "placement-center.labels" -}}
{{ include "placement-center.releaseLabels" . }}
{{- with .Values.commonLabels }}
{{ toYaml . }}
{{- end }}
{{- end -}}

{{/* Sections are read as (.Values.section).key where `helm upgrade --reuse-values` may leave them out. */}}
{{- define "placement-center.serviceAccount" -}}
{{- if (.Values.serviceAccount).name -}}
{{ .Values.serviceAccount.name }}
{{- else if (.Values.serviceAccount).create -}}
{{ include "placement-center.name" . }}
{{- end -}}
{{- end -}}
