# From the repository's root: docker build --file packaging/Dockerfile --tag placement-center:0.9.0 .
FROM rust:1.100-bookworm AS build
RUN apt-get update \
    && apt-get install --yes --no-install-recommends libclang-dev libprotobuf-dev protobuf-compiler \
    && rm -rf /var/lib/apt/lists/*
WORKDIR /source
COPY . .
RUN --mount=type=cache,target=/usr/local/cargo/registry --mount=type=cache,target=/source/target \
    --mount=type=cache,target=/root/.cache \
    bin/rocksdb.sh \
    && cargo install --locked --path src/cmd --root /programs \
    && strip /programs/bin/*

FROM debian:bookworm-slim
# curl is for the health check.
RUN apt-get update \
    && apt-get install --yes --no-install-recommends curl libstdc++6 \
    && rm -rf /var/lib/apt/lists/* \
    && useradd --uid 10001 --user-group --no-create-home --home-dir /var/lib/placement-center placement-center \
    && install --directory --owner 10001 --group 10001 --mode 770 /var/lib/placement-center
COPY --from=build /programs/bin/ /usr/local/bin/
COPY packaging/container/entrypoint.sh /usr/local/bin/placement-entrypoint
COPY packaging/container/member.sh /usr/local/bin/placement-member
COPY packaging/container/prune.sh /usr/local/bin/placement-prune
COPY packaging/container/backup.sh /usr/local/bin/placement-backup
COPY packaging/container/log4rs.yaml /etc/placement-center/log4rs.yaml
COPY LICENSE /usr/local/share/doc/placement-center/LICENSE
ENV PLACEMENT_CENTER_ADDR=0.0.0.0
ENV PLACEMENT_CENTER_METRICS_PORT=8973
ENV PLACEMENT_CENTER_DATA_PATH=/var/lib/placement-center/data
ENV PLACEMENT_CENTER_STORAGE_COMPACT_BEFORE_QUOTA=true
ENV PLACEMENT_CENTER_LOG_PATH=/var/lib/placement-center/logs
ENV PLACEMENT_CENTER_LOG_CONFIG=/etc/placement-center/log4rs.yaml
# Numeric, so that Kubernetes can verify runAsNonRoot.
USER 10001:10001
VOLUME /var/lib/placement-center
EXPOSE 8871 8872 8971 8973
HEALTHCHECK --interval=5s --timeout=6s --start-period=1m \
    CMD ["curl", "--fail", "--silent", "--noproxy", "*", "http://127.0.0.1:8973/readyz"]
ENTRYPOINT ["placement-entrypoint"]
CMD ["placement-center"]
