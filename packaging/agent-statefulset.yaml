# Two brokers under placement-agent, in the namespace of a release named placement-center.
# See docs/guides/kubernetes.md.
apiVersion: v1
kind: ConfigMap
metadata:
  name: worker
data:
  agent.toml: |
    # The members' names let heartbeats avoid one that hangs. The Service works while DNS has their old addresses.
    center = [
      "placement-center:8871",
      "placement-center-0.placement-center-members:8871",
      "placement-center-1.placement-center-members:8871",
      "placement-center-2.placement-center-members:8871",
    ]
    cluster = "worker:main"
    data = "/data/agent"

    [program]
    command = ["sh", "-c", "echo working on $PLACEMENT_SHARD >&2; exec sleep infinity"]
    per_shard = true
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: worker
spec:
  replicas: 2
  serviceName: worker
  # The ordinal is the broker's id, which cannot be 0.
  ordinals: {start: 1}
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app: worker}
  template:
    metadata:
      labels: {app: worker}
    spec:
      # Makes the pause container process 1, which the agent should not be.
      shareProcessNamespace: true
      automountServiceAccountToken: false
      enableServiceLinks: false
      # Must cover the handover of the shards.
      terminationGracePeriodSeconds: 60
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        seccompProfile: {type: RuntimeDefault}
      initContainers:
        - name: copy-agent
          image: placement-center:0.9.0
          command: [cp, /usr/local/bin/placement-agent, /agent/]
          securityContext: &restricted
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: agent, mountPath: /agent}
      containers:
        - name: worker
          # Your program's image. The agent needs glibc and libgcc in it.
          image: placement-center:0.9.0
          command:
            - /agent/placement-agent
            - --conf=/etc/worker/agent.toml
            - --node=$(ORDINAL)
            - --health-listen=0.0.0.0:8975
          env:
            - name: ORDINAL
              valueFrom:
                fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}
          # Without a CPU request, a busy Kubernetes node starves the agent until its lease ends.
          resources:
            requests: {cpu: 250m, memory: 64Mi}
          ports:
            - {name: health, containerPort: 8975}
          # Ready while the broker has its lease, so an update waits for each one.
          readinessProbe:
            httpGet: {path: /readyz, port: health}
            periodSeconds: 2
          securityContext: *restricted
          volumeMounts:
            - {name: agent, mountPath: /agent, readOnly: true}
            - {name: config, mountPath: /etc/worker, readOnly: true}
            - {name: data, mountPath: /data}
      volumes:
        - {name: agent, emptyDir: {}}
        - {name: config, configMap: {name: worker}}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 1Gi}
