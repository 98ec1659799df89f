# The image of `palisade`: see docs/operating/containers.md. From the top of the repository:
#
#     docker build -f tools/deploy/Dockerfile -t palisade .

FROM docker.io/library/rust:1.100-trixie AS build
WORKDIR /src
COPY . .
# The commit that `palisade --version` prints.
ARG PALISADE_COMMIT
RUN --mount=type=cache,target=/usr/local/cargo/registry,sharing=locked \
    cargo install --locked --path crates/cli --root /out

FROM docker.io/library/debian:trixie-slim
# Health checks use curl, and S3 the certificates. Debian removes old versions, so none is pinned.
# A new volume takes the owner and mode of the directory at which it is mounted.
# hadolint ignore=DL3008
RUN apt-get update \
    && apt-get install -y --no-install-recommends ca-certificates curl \
    && rm -rf /var/lib/apt/lists/* \
    && groupadd --gid 10001 palisade \
    && useradd --uid 10001 --gid palisade --no-log-init --home-dir /var/lib/palisade \
        --shell /usr/sbin/nologin palisade \
    && install -d -o palisade -g palisade -m 0700 /etc/palisade /var/lib/palisade
COPY LICENSE-APACHE LICENSE-MIT /usr/share/doc/palisade/
COPY --from=build /out/bin/palisade /usr/local/bin/

USER 10001:10001
VOLUME /var/lib/palisade
# Clients and peers of the first shard, and HTTP.
EXPOSE 7000 7300 7600 7900
# Not /readyz: an orchestrator must not restart a node that waits for its peers.
# Both routes also answer without TLS and without a token.
HEALTHCHECK --interval=10s --timeout=5s --start-period=30s \
    CMD ["curl", "-fsS", "--noproxy", "*", "http://127.0.0.1:7600/healthz"]
ENTRYPOINT ["palisade"]
CMD ["start", "--config", "/etc/palisade/node.toml"]
