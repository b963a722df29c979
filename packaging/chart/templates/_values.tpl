{{/* Rejects values that cannot work together. */}}
{{- define "placement-center.validate" -}}
{{- $tls := .Values.tls -}}
{{- $admin := .Values.admin -}}
{{- $checksClients := and $tls.serverSecret $tls.requireClientCertificate -}}
{{- if not .Values.tokenSecret -}}
{{- fail "tokenSecret is required: kubectl create secret generic NAME --from-literal=token=$(openssl rand -hex 32)" -}}
{{- end -}}
{{- if not (or .Values.insecureListen (and $checksClients $tls.peerSecret)) -}}
{{- fail "anyone who reaches a pod could connect: set tls.serverSecret and tls.peerSecret, with client certificates, or insecureListen=true" -}}
{{- end -}}
{{- if and $checksClients (not $admin.tlsSecret) -}}
{{- fail "admin.tlsSecret is required, because clients need a certificate" -}}
{{- end -}}
{{- if and $admin.tlsSecret (not $tls.serverSecret) -}}
{{- fail "admin.tlsSecret needs tls.serverSecret" -}}
{{- end -}}
{{- if ne (empty $admin.user) (empty $admin.passwordSecret) -}}
{{- fail "admin.user and admin.passwordSecret must be set together" -}}
{{- end -}}
{{- if eq (int .Values.replicas) 1 -}}
{{- $running := lookup "apps/v1" "StatefulSet" .Release.Namespace (include "placement-center.name" .) -}}
{{- if gt (int (dig "spec" "replicas" 0 $running)) 1 -}}
{{- fail "replicas cannot go down to 1: the remaining member would have no quorum" -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{/* A section of `config` as a list of server flags. Unlike an unknown variable, an unknown flag is an error. */}}
{{- define "placement-center.flags" -}}
{{- $managed := list "node_id" "node_alias" "cluster_name" "nodes" "join" "advertise_peer" "data_path" "addr" -}}
{{- $managed = concat $managed (list "peer_addr" "metrics_addr" "grpc_port" "http_port" "peer_port" "metrics_port") -}}
{{- range $key, $value := .section -}}
{{- $name := print $.prefix $key -}}
{{- if has $name $managed -}}
{{- fail (printf "config.%s cannot be set: the chart decides it" $name) -}}
{{- else if kindIs "map" $value -}}
{{- include "placement-center.flags" (dict "prefix" (print $name ".") "section" $value) -}}
{{- else -}}
{{- $text := $value -}}
{{- if kindIs "slice" $value -}}
{{- $text = join "," $value -}}
{{- else if not (kindIs "string" $value) -}}
{{- $text = toJson $value -}}
{{- end }}
- {{ printf "--%s=%s" ($name | replace "log.log_" "log." | replace "." "-" | replace "_" "-") $text | quote }}
{{- end -}}
{{- end -}}
{{- end -}}
