{{/* Not empty if a new center starts with authentication. */}}
{{- define "placement-center.hasLogins" -}}
{{- $chosen := (.Values.auth).enableAtBootstrap -}}
{{- $hasAdmin := or .Values.admin.user (and .Values.tls.serverSecret .Values.tls.requireClientCertificate) -}}
{{- if ternary $chosen $hasAdmin (kindIs "bool" $chosen) -}}true{{- end -}}
{{- end -}}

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
{{- if and (.Values.auth).enableAtBootstrap (not (or $admin.user $checksClients)) -}}
{{- fail "auth.enableAtBootstrap needs admin.user and admin.passwordSecret, or client certificates" -}}
{{- end -}}
{{- if and .Values.backup.claimName .Values.backup.size -}}
{{- fail "set backup.claimName for an existing claim or backup.size for a new one, not both" -}}
{{- end -}}
{{- if .Release.IsInstall -}}
{{- $backup := .Values.backup -}}
{{- if and $backup.className (not $backup.size) -}}
{{- fail "backup.className has no effect without backup.size" -}}
{{- end -}}
{{- if and (not (or $backup.claimName $backup.size)) (or (ne $backup.schedule "17 * * * *") (ne (int $backup.keep) 48)) -}}
{{- fail "backup.schedule and backup.keep have no effect: no backups are saved without backup.size or backup.claimName" -}}
{{- end -}}
{{- if and (not (.Values.dns).clusters) (or (.Values.dns).clusterIP (.Values.dns).staleSeconds) -}}
{{- fail "dns.clusterIP and dns.staleSeconds have no effect without dns.clusters" -}}
{{- end -}}
{{- if and (not (include "placement-center.hasLogins" .)) (ne ((.Values.auth).certificateUser | default "root") "root") -}}
{{- fail "auth.certificateUser has no effect without auth.enableAtBootstrap: authentication would stay off" -}}
{{- end -}}
{{- end -}}
{{- range $key, $value := include "placement-center.memberLabels" . | fromYaml -}}
{{- if ne (dig $key $value ($.Values.podLabels | default dict) | toString) (toString $value) -}}
{{- fail (printf "podLabels cannot change %s: the chart selects pods by it" $key) -}}
{{- end -}}
{{- if hasKey ($.Values.commonLabels | default dict) $key -}}
{{- fail (printf "commonLabels cannot set %s: the chart selects pods by it" $key) -}}
{{- end -}}
{{- end -}}
{{- range $key, $size := dict "storage.size" .Values.storage.size "backup.size" .Values.backup.size -}}
{{- if and $size (not (regexMatch "^[+]?[0-9.]+([KMGTPE]i|[mkMGTPE]|[eE][+]?[0-9]+)?$" $size)) -}}
{{- fail (printf "%s is %q; expected a Kubernetes quantity, such as 20Gi" $key $size) -}}
{{- end -}}
{{- end -}}
{{- $flags := include "placement-center.flags" (dict "prefix" "" "section" .Values.config) -}}
{{- if and (.Values.dns).clusters (regexMatch "--dns-(addr|port|clusters|stale-ms)=" $flags) -}}
{{- fail "with dns.clusters, config.dns cannot set addr, port, clusters or stale_ms: the chart decides them" -}}
{{- end -}}
{{- range .Values.extraEnv -}}
{{- if regexMatch "^(MEMBER_.*|PLACEMENT_CENTER_(NODE_ID|NODES|JOIN|DATA_PATH|.*ADDR|.*_PORT))$" .name -}}
{{- fail (printf "extraEnv cannot set %s: the chart decides it" .name) -}}
{{- end -}}
{{- end -}}
{{- include "placement-center.validateOwner" . -}}
{{- include "placement-center.validateChange" . -}}
{{- end -}}

{{/* Rejects an installation on another release's StatefulSet or volumes, unless fullnameOverride names them. */}}
{{- define "placement-center.validateOwner" -}}
{{- $name := include "placement-center.name" . -}}
{{- if and .Release.IsInstall (ne $name (.Values.fullnameOverride | default "")) -}}
{{- $objects := list (lookup "apps/v1" "StatefulSet" .Release.Namespace $name) -}}
{{- range until 5 -}}
{{- $objects = append $objects (lookup "v1" "PersistentVolumeClaim" $.Release.Namespace (printf "data-%s-%d" $name .)) -}}
{{- end -}}
{{- range $objects -}}
{{- $owner := dig "metadata" "labels" "app.kubernetes.io/instance" $.Release.Name . -}}
{{- if ne $owner $.Release.Name -}}
{{- fail (printf "the %s %s belongs to the release %s, because both releases get the name %s, of at most 45 characters. Set fullnameOverride to another name, or to exactly that one to take over the volumes of an uninstalled release" .kind .metadata.name $owner $name) -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{/* Rejects values that do not fit what is installed. `helm template` sees none of that. */}}
{{- define "placement-center.validateChange" -}}
{{- $running := lookup "apps/v1" "StatefulSet" .Release.Namespace (include "placement-center.name" .) -}}
{{- $replicas := int (dig "spec" "replicas" 0 $running) -}}
{{- $ready := int (dig "status" "readyReplicas" 0 $running) -}}
{{- if eq (int .Values.replicas) 1 -}}
{{- if gt $replicas 1 -}}
{{- fail "replicas cannot go down to 1: one volume would hold the only copy" -}}
{{- else if and (eq $replicas 0) (gt (int (include "placement-center.lastVolume" .)) 0) -}}
{{- fail "replicas cannot go down to 1: the volumes of a larger cluster exist, and one member would have no quorum" -}}
{{- end -}}
{{- end -}}
{{- $backups := print (include "placement-center.name" .) "-backups" -}}
{{- if and .Release.IsInstall .Values.bootstrap (not (include "placement-center.lastVolume" .)) (lookup "v1" "PersistentVolumeClaim" .Release.Namespace $backups) -}}
{{- fail (printf "the claim %s has the backups of an earlier center, whose volumes are gone: install with bootstrap=false and restore one, or delete that claim to start an empty center" $backups) -}}
{{- end -}}
{{- if gt $ready 1 -}}
{{- $env := dict -}}
{{- range (first $running.spec.template.spec.containers).env -}}
{{- $_ := set $env .name .value -}}
{{- end -}}
{{- if ne $env.MEMBER_DOMAIN (include "placement-center.domain" .) -}}
{{- fail (printf "clusterDomain cannot change: the members know each other under %s" $env.MEMBER_DOMAIN) -}}
{{- end -}}
{{- $isBareQuorum := eq $ready (add1 (div $replicas 2)) -}}
{{- if and (not $env.MEMBER_GUARD) (lt (int .Values.replicas) $replicas) -}}
{{- fail (printf "these pods would stop without regard to the quorum: upgrade with replicas=%d first, then scale down" $replicas) -}}
{{- end -}}
{{- if and (not $env.MEMBER_GUARD) (lt $ready $replicas) $isBareQuorum -}}
{{- fail (printf "only %d of %d pods are ready, and they would stop without regard to the quorum: repair the others first" $ready $replicas) -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{/* The highest ordinal that has a claim before the installation, or nothing. */}}
{{- define "placement-center.lastVolume" -}}
{{- if .Release.IsInstall -}}
{{- $last := "" -}}
{{- range until 5 -}}
{{- if lookup "v1" "PersistentVolumeClaim" $.Release.Namespace (printf "data-%s-%d" (include "placement-center.name" $) .) -}}
{{- $last = . -}}
{{- end -}}
{{- end -}}
{{- $last -}}
{{- end -}}
{{- end -}}

{{/* A section of `config` as a list of server flags. */}}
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
