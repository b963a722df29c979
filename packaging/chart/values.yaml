# docs/kubernetes.md explains installation, scaling and recovery.

image:
  # Built from packaging/Dockerfile and pushed to your registry.
  repository: placement-center
  # Default: the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

# Name of the StatefulSet and the client Service. Default: the release's name, followed by the chart's unless it
# contains that. It cannot change after the installation, and neither can clusterDomain.
fullnameOverride: ""
clusterDomain: cluster.local

# 3 or 5. A trial may have 1, but a larger cluster cannot shrink to it.
replicas: 3

# Whether a cluster is created when every pod has an empty volume. With false the pods wait for a restore instead.
bootstrap: true

# Required: a Secret with the cluster token under the key `token`.
tokenSecret: ""

# Must be true unless both clients and members have to present certificates.
insecureListen: false
# "::" if pods have IPv6 addresses.
listenAddress: 0.0.0.0

# Secrets with the keys tls.crt, tls.key and ca.crt.
tls:
  # For the client ports.
  serverSecret: ""
  # With serverSecret: clients need a certificate from its ca.crt.
  requireClientCertificate: true
  # For the peer port, from a CA of its own.
  peerSecret: ""

# The credentials of placement-ctl in the pods, which replaces and removes members and takes backups.
admin:
  # A client certificate (tls.crt, tls.key). Required if clients need one.
  tlsSecret: ""
  # With authentication enabled: a user with the role root, unless the certificate names one.
  user: ""
  # A Secret with that user's password under the key `password`.
  passwordSecret: ""

# Keys of docs/configuration.md, for example {raft: {election_ms: 2000}, storage: {quota_mib: 4GiB}}.
config: {}

storage:
  size: 20Gi
  # Default: the cluster's default class. It must honor fsync, and must not be a network file system.
  className: ""

# The server sizes its caches from the memory limit.
resources:
  requests:
    cpu: 500m
    memory: 2Gi
  limits:
    memory: 2Gi

# `required` or `preferred`: one member on each Kubernetes node. Different zones are always preferred.
antiAffinity: required
nodeSelector: {}
tolerations: []
priorityClassName: ""
podAnnotations: {}
podLabels: {}
# Set the three ids to null where the platform assigns them.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 10001
  runAsGroup: 10001
  fsGroup: 10001
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile:
    type: RuntimeDefault
# For files that `config` names, such as JWT keys and revocation lists.
extraVolumes: []
extraVolumeMounts: []

service:
  type: ClusterIP
  annotations: {}

# Needs the Prometheus Operator.
serviceMonitor:
  enabled: false
  interval: 30s
  labels: {}

backup:
  # An existing PersistentVolumeClaim. If set, a CronJob saves backups on it.
  claimName: ""
  schedule: "17 * * * *"
  # Older backups are deleted.
  keep: 48
