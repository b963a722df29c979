# Three tiny brokers, in the namespace of a release named placement-center that has TLS.
# See docs/guides/run-your-broker.md.
apiVersion: v1
kind: Service
metadata:
  name: tiny-broker
spec:
  clusterIP: None
  selector: {app: tiny-broker}
  ports:
    - {name: http, port: 9301}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: tiny-broker
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: tiny-broker}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: tiny-broker
spec:
  replicas: 3
  serviceName: tiny-broker
  # The ordinal is the broker's id, which cannot be 0.
  ordinals: {start: 1}
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app: tiny-broker}
  template:
    metadata:
      labels: {app: tiny-broker}
    spec:
      # As process 1, a broker that still waits for the center would ignore SIGTERM.
      shareProcessNamespace: true
      automountServiceAccountToken: false
      enableServiceLinks: false
      # The limit of --safe-stop, and a minute for the handover and for closing the log.
      terminationGracePeriodSeconds: 360
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app: tiny-broker}
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: broker
          image: registry.example/tiny-broker:1
          command:
            - /usr/local/bin/tiny_broker
            - --node=$(POD_NAME)
            - --data=/data/broker
            # DNS can keep a pod's old address for a while, so each run registers its own. IPv6 needs [$(POD_IP)].
            - --listen=$(POD_IP):9301
            - --replication=$(POD_IP):9311
            # The members' names let heartbeats avoid one that hangs. The Service works while DNS is behind.
            - --center=placement-center.$(NAMESPACE).svc.cluster.local:8871
            - --center=placement-center-0.placement-center-members.$(NAMESPACE).svc.cluster.local:8871
            - --center=placement-center-1.placement-center-members.$(NAMESPACE).svc.cluster.local:8871
            - --center=placement-center-2.placement-center-members.$(NAMESPACE).svc.cluster.local:8871
            - --cacert=/tls/ca.crt
            - --cert=/tls/tls.crt
            - --key=/tls/tls.key
            - --safe-stop=5m
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
            - name: NAMESPACE
              valueFrom:
                fieldRef: {fieldPath: metadata.namespace}
            - name: POD_IP
              valueFrom:
                fieldRef: {fieldPath: status.podIP}
          # Without a CPU request, a busy Kubernetes node starves the broker until it counts as silent.
          resources:
            requests: {cpu: 500m, memory: 256Mi}
          ports:
            - {name: http, containerPort: 9301}
            - {name: replication, containerPort: 9311}
          readinessProbe:
            httpGet: {path: /readyz, port: http}
            periodSeconds: 2
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: tls, mountPath: /tls, readOnly: true}
      volumes:
        - name: tls
          secret: {secretName: placement-center-tiny, defaultMode: 0440}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 10Gi}
