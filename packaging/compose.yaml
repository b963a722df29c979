# Three members on one machine, without TLS, published on loopback only. See docs/getting-started/install.md.
name: placement-center

x-member: &member
  image: placement-center:0.9.0
  pull_policy: never
  command: [placement-member, run]
  environment:
    MEMBER_COUNT: "3"
    # With false, members with empty volumes wait for a restore.
    MEMBER_BOOTSTRAP: ${MEMBER_BOOTSTRAP:-true}
    PLACEMENT_CENTER_CLUSTER_TOKEN: ${PLACEMENT_CENTER_CLUSTER_TOKEN:?generate one with openssl rand -hex 32}
    PLACEMENT_CENTER_INSECURE_LISTEN: "true"
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  restart: unless-stopped
  stop_grace_period: 1m

services:
  center-0:
    <<: *member
    hostname: center-0
    ports: ["127.0.0.1:8871:8871", "127.0.0.1:8971:8971"]
    volumes: ["center-0:/var/lib/placement-center"]
  center-1:
    <<: *member
    hostname: center-1
    ports: ["127.0.0.1:8881:8871", "127.0.0.1:8981:8971"]
    volumes: ["center-1:/var/lib/placement-center"]
  center-2:
    <<: *member
    hostname: center-2
    ports: ["127.0.0.1:8891:8871", "127.0.0.1:8991:8971"]
    volumes: ["center-2:/var/lib/placement-center"]

volumes:
  center-0:
  center-1:
  center-2:
