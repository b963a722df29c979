apiVersion: v1
kind: Service
metadata:
  name: {{ include "placement-center.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "placement-center.labels" . | nindent 4 }}
  annotations: {{- toYaml .Values.service.annotations | nindent 4 }}
spec:
  type: {{ .Values.service.type }}
  selector: {{- include "placement-center.memberLabels" . | nindent 4 }}
  ports:
    - {name: grpc, port: 8871, targetPort: grpc, appProtocol: tcp}
    - {name: http, port: 8971, targetPort: http, appProtocol: tcp}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ include "placement-center.name" . }}-members
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "placement-center.labels" . | nindent 4 }}
    app.kubernetes.io/component: member
spec:
  clusterIP: None
  # A member is ready only with a quorum, and needs the others' names to form one.
  publishNotReadyAddresses: true
  selector: {{- include "placement-center.memberLabels" . | nindent 4 }}
  ports:
    - {name: grpc, port: 8871, targetPort: grpc, appProtocol: tcp}
    - {name: http, port: 8971, targetPort: http, appProtocol: tcp}
    - {name: peer, port: 8872, targetPort: peer, appProtocol: tcp}
    - {name: metrics, port: 8973, targetPort: metrics}
---
# Tells a stopping member which voters are surplus: DNS is the one thing that still changes for a terminating pod.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "placement-center.name" . }}-last
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "placement-center.labels" . | nindent 4 }}
spec:
  type: ExternalName
  externalName: {{ include "placement-center.name" . }}-{{ sub .Values.replicas 1 }}.{{ include "placement-center.domain" . }}
{{- if eq (int .Values.replicas) 1 }}
---
# Only its name matters. It tells the stopping members of a larger cluster to serve until they are removed, and it
# resolves even while the remaining pod is down.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "placement-center.name" . }}-single
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "placement-center.labels" . | nindent 4 }}
spec:
  ports: [{name: unused, port: 8974}]
{{- end }}
