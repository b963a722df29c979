apiVersion: v2
name: placement-center
description: A Raft-backed metadata service for broker fleets that speaks etcd v3
type: application
version: 0.9.0
appVersion: 0.9.0
kubeVersion: ">=1.27.0-0"
