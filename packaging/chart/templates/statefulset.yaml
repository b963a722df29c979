{{- include "placement-center.validate" . -}}
{{- $name := include "placement-center.name" . -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- /* `helm template` prints no notes. */}}
  {{- with include "placement-center.truncation" . }}
  # {{ . }}
  {{- end }}
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "placement-center.labels" . | nindent 4 }}
    app.kubernetes.io/component: member
spec:
  replicas: {{ .Values.replicas }}
  serviceName: {{ $name }}-members
  # No pod becomes ready alone. Updates still replace one pod at a time, and MEMBER_GUARD covers a pod that is down.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{- include "placement-center.memberLabels" . | nindent 6 }}
  template:
    metadata: {{- include "placement-center.podMetadata" (dict "root" . "component" "member") | nindent 6 }}
    spec:
      {{- include "placement-center.pod" . | nindent 6 }}
      terminationGracePeriodSeconds: {{ .Values.terminationGracePeriodSeconds | default 86400 | int }}
      {{- with .Values.topologySpreadConstraints }}
      {{- $members := dict "matchLabels" (include "placement-center.memberLabels" $ | fromYaml) }}
      topologySpreadConstraints:
        {{- range . }}
        - {{ set (deepCopy .) "labelSelector" (.labelSelector | default $members) | toJson }}
        {{- end }}
      {{- end }}
      affinity:
        {{- with .Values.affinity }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
        {{- if not (hasKey (.Values.affinity | default dict) "podAntiAffinity") }}
        podAntiAffinity:
          {{- if eq .Values.antiAffinity "required" }}
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {{- include "placement-center.memberLabels" . | nindent 18 }}
          {{- end }}
          preferredDuringSchedulingIgnoredDuringExecution:
            {{- range list "kubernetes.io/hostname" "topology.kubernetes.io/zone" }}
            - weight: 100
              podAffinityTerm:
                topologyKey: {{ . }}
                labelSelector:
                  matchLabels: {{- include "placement-center.memberLabels" $ | nindent 20 }}
            {{- end }}
        {{- end }}
      containers:
        - name: member
          {{- include "placement-center.container" . | nindent 10 }}
          command:
            - placement-member
            - run
            {{- with include "placement-center.flags" (dict "prefix" "" "section" .Values.config) }}
            {{- trim . | nindent 12 }}
            {{- end }}
          env:
            - name: MEMBER_NAME
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
            - name: MEMBER_DOMAIN
              value: {{ include "placement-center.domain" . }}
            - name: MEMBER_COUNT
              valueFrom:
                configMapKeyRef: {name: {{ $name }}, key: replicas}
            - name: MEMBER_BOOTSTRAP
              valueFrom:
                configMapKeyRef: {name: {{ $name }}, key: bootstrap}
            - name: MEMBER_GUARD
              value: "true"
            {{- if include "placement-center.hasLogins" . }}
            - name: MEMBER_ADMIN
              value: {{ coalesce .Values.admin.user (.Values.auth).certificateUser "root" | quote }}
            {{- if .Values.admin.user }}
            - name: MEMBER_ADMIN_PASSWORD_FILE
              value: /etc/placement-ctl/password
            {{- end }}
            {{- end }}
            - name: PLACEMENT_CENTER_ADDR
              value: {{ .Values.listenAddress | quote }}
            - name: PLACEMENT_CENTER_INSECURE_LISTEN
              value: {{ .Values.insecureListen | quote }}
            - name: PLACEMENT_CENTER_CLUSTER_TOKEN_FILE
              value: /etc/placement-secrets/token/token
            {{- if .Values.tls.serverSecret }}
            - name: PLACEMENT_CENTER_TLS_CERT
              value: /etc/placement-secrets/server/tls.crt
            - name: PLACEMENT_CENTER_TLS_KEY
              value: /etc/placement-secrets/server/tls.key
            {{- if .Values.tls.requireClientCertificate }}
            - name: PLACEMENT_CENTER_TLS_CLIENT_CA
              value: /etc/placement-secrets/server/ca.crt
            {{- end }}
            {{- end }}
            {{- if .Values.tls.peerSecret }}
            - name: PLACEMENT_CENTER_TLS_PEER_CERT
              value: /etc/placement-secrets/peer/tls.crt
            - name: PLACEMENT_CENTER_TLS_PEER_KEY
              value: /etc/placement-secrets/peer/tls.key
            - name: PLACEMENT_CENTER_TLS_PEER_CA
              value: /etc/placement-secrets/peer/ca.crt
            # Ids change with the volumes, so the certificate has a wildcard for this name.
            - name: PLACEMENT_CENTER_TLS_PEER_NAME
              value: node-{id}.{{ include "placement-center.domain" . }}
            {{- end }}
            {{- if (.Values.dns).clusters }}
            - name: PLACEMENT_CENTER_DNS_PORT
              value: "8853"
            - name: PLACEMENT_CENTER_DNS_CLUSTERS
              value: {{ join "," .Values.dns.clusters | quote }}
            - name: PLACEMENT_CENTER_DNS_STALE_MS
              value: "{{ int .Values.dns.staleSeconds }}s"
            {{- end }}
            {{- include "placement-center.adminEnv" . | nindent 12 }}
            {{- with .Values.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          ports:
            - {name: grpc, containerPort: 8871}
            - {name: peer, containerPort: 8872}
            - {name: http, containerPort: 8971}
            - {name: metrics, containerPort: 8973}
            - {name: notice, containerPort: 8974}
            {{- if (.Values.dns).clusters }}
            {{- /* Keep both, in this order: a Service that chart 0.4.0 created may still name them. */}}
            - {name: dns, containerPort: 8853, protocol: UDP}
            - {name: dns-tcp, containerPort: 8853, protocol: TCP}
            {{- end }}
          # The metrics port needs neither a certificate nor a login. A pod may wait an hour for its cluster.
          startupProbe:
            httpGet: {path: /livez, port: metrics}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 1800
          # Independent of the quorum: a restart would not bring it back.
          livenessProbe:
            httpGet: {path: /livez, port: metrics}
            periodSeconds: 10
            timeoutSeconds: 6
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: metrics}
            periodSeconds: 2
            timeoutSeconds: 6
            failureThreshold: 3
          resources: {{- toYaml .Values.resources | nindent 12 }}
          {{- $secrets := dict "token" .Values.tokenSecret "server" .Values.tls.serverSecret "peer" .Values.tls.peerSecret }}
          volumeMounts:
            - name: data
              mountPath: /var/lib/placement-center
            {{- range $volume, $secret := $secrets }}
            {{- if $secret }}
            - name: {{ $volume }}
              mountPath: /etc/placement-secrets/{{ $volume }}
              readOnly: true
            {{- end }}
            {{- end }}
            {{- include "placement-center.adminMount" . | nindent 12 }}
            {{- with .Values.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      volumes:
        {{- range $volume, $secret := $secrets }}
        {{- if $secret }}
        - name: {{ $volume }}
          secret: {secretName: {{ $secret | quote }}, defaultMode: 0440}
        {{- end }}
        {{- end }}
        {{- include "placement-center.adminVolume" . | nindent 8 }}
        {{- with .Values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ . | quote }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.storage.size | quote }}
