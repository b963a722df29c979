# docs/guides/kubernetes.md explains installation, scaling and recovery.

image:
  # Built from packaging/Dockerfile and pushed to your registry.
  repository: placement-center
  # Default: the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

# Name of the StatefulSet and the client Service. Default: the release's name, followed by the chart's unless it
# contains that. It is cut to 45 characters. It cannot change after the installation, and neither can clusterDomain.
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

# The credentials of placement-ctl in the pods, which removes surplus members and takes backups.
admin:
  # A client certificate (tls.crt, tls.key). Required if clients need one.
  tlsSecret: ""
  # With authentication enabled: a user with the role root, unless the certificate names one.
  user: ""
  # A Secret with that user's password under the key `password`.
  passwordSecret: ""

auth:
  # A new cluster has authentication enabled before it accepts a connection, with the role root for the user in `admin`.
  # An existing or restored cluster keeps its own setting. Default: true with client certificates or admin.user.
  enableAtBootstrap: null
  # Without admin.user: the common name in admin.tlsSecret.
  certificateUser: root

# Keys of docs/reference/settings.md, for example {storage: {quota_mib: 4GiB}}.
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
# For the members. A podAntiAffinity here replaces the one above.
affinity: {}
# For the members. A constraint without a labelSelector selects them.
topologySpreadConstraints: []
# How long a deleted pod keeps serving if the quorum depends on it. Otherwise it stops within seconds.
# Keep it well below a Karpenter NodePool's terminationGracePeriod, or Karpenter bypasses the disruption budget.
terminationGracePeriodSeconds: 86400
nodeSelector: {}
tolerations: []
priorityClassName: ""
podAnnotations: {}
podLabels: {}
# For every object and pod, but not the members' claims.
commonLabels: {}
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
# For the members, as in a container's `env`.
extraEnv: []

# No pod mounts its token.
serviceAccount:
  create: false
  # Default: the StatefulSet's name with `create`, and the namespace's default account without.
  name: ""
  annotations: {}

# Only this release's pods reach the peer port. The lists are as in an ingress rule's `from`.
networkPolicy:
  enabled: false
  # Who reaches the client ports. Default: the pods of this namespace.
  clients: []
  # Who reaches the metrics port. Default: the pods of every namespace.
  metrics: []
  # Who reaches the DNS port. Default: the pods of every namespace.
  dns: []

# With clusters, the Service NAME-dns answers lookups on port 53, without a login.
dns:
  # The broker clusters, such as ["redis:main"].
  clusters: []
  # A fixed address for the Service, because a forwarder cannot be given a name.
  clusterIP: ""
  # How long a member without a leader answers from its last known state.
  staleSeconds: 0

service:
  type: ClusterIP
  annotations: {}

# Needs the Prometheus Operator.
serviceMonitor:
  enabled: false
  interval: 30s
  labels: {}

# The alert rules. They cover every release, so enable them once for each Prometheus.
prometheusRule:
  enabled: false
  labels: {}

# With claimName or size, a CronJob saves backups.
backup:
  # An existing PersistentVolumeClaim.
  claimName: ""
  # The size and class of a claim that the chart creates instead. Uninstalling keeps it.
  size: ""
  className: ""
  schedule: "17 * * * *"
  # Older backups of the running cluster are deleted. Those of another cluster id never are.
  keep: 48
