# Values that reach every optional part of the templates.
image: {repository: registry.example/placement-center, tag: "1"}
imagePullSecrets: [{name: registry}]
tokenSecret: token
listenAddress: "::"
tls: {serverSecret: server, peerSecret: peer}
admin: {tlsSecret: admin, user: root, passwordSecret: root}
config:
  allowed_origins: ["https://a.example", "https://b.example"]
  auth.jwt_public_key: /etc/jwt/jwt.pub
  raft: {snapshot_bytes_per_second: 100000000}
storage: {className: fast}
antiAffinity: preferred
nodeSelector: {disk: ssd}
tolerations: [{key: dedicated, operator: Exists}]
priorityClassName: system-cluster-critical
podAnnotations: {team: storage}
podLabels: {team: storage}
podSecurityContext: {runAsUser: null, runAsGroup: null, fsGroup: null}
extraVolumes: [{name: jwt, secret: {secretName: jwt}}]
extraVolumeMounts: [{name: jwt, mountPath: /etc/jwt}]
service: {type: NodePort, annotations: {team: storage}}
serviceMonitor: {enabled: true, labels: {release: prometheus}}
prometheusRule: {enabled: true, labels: {release: prometheus}}
backup: {size: 1Gi, className: slow}
auth: {enableAtBootstrap: true}
commonLabels: {team: platform, release: stable, owner: ann}
extraEnv: [{name: TZ, value: UTC}]
serviceAccount: {create: true, name: center, annotations: {team: storage}}
networkPolicy: {enabled: true, clients: [{podSelector: {matchLabels: {app: worker}}}]}
terminationGracePeriodSeconds: 1000000
topologySpreadConstraints: [{maxSkew: 1, topologyKey: topology.kubernetes.io/zone, whenUnsatisfiable: DoNotSchedule}]
affinity:
  nodeAffinity:
    requiredDuringSchedulingIgnoredDuringExecution:
      nodeSelectorTerms: [{matchExpressions: [{key: disk, operator: Exists}]}]
dns: {clusters: ["redis:main", "mqtt:edge"], staleSeconds: 600}
