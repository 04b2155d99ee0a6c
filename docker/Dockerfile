# The server alone, without a shell, as a user without rights; run it with --read-only if you like:
#   docker build -f docker/Dockerfile -t redoubt .
# With sh, redis-cli, redis-sentinel and the tools that scripts of charts for Redis need:
#   docker build -f docker/Dockerfile --target compat -t redoubt:compat .
# The profile dist builds twice, for profile-guided optimization. --build-arg PROFILE=release is much quicker.
FROM rust:1.100-slim-trixie AS build
ARG PROFILE=dist
RUN apt-get update && apt-get install --yes --no-install-recommends make gcc libc6-dev && rm -rf /var/lib/apt/lists/*
# The image of docker/build-local.sh has no rustup.
RUN if [ "$PROFILE" = dist ] && command -v rustup; then rustup component add llvm-tools; fi
WORKDIR /source
COPY . .
# Packages and what was built before stay in caches of the builder: a second build compiles what has changed.
# Each platform has its own, because one buildx builds them side by side.
ARG TARGETPLATFORM
# Every name is the same program, which looks at how it was called.
RUN --mount=type=cache,id=redoubt-registry-$TARGETPLATFORM,sharing=locked,target=/usr/local/cargo/registry \
    --mount=type=cache,id=redoubt-target-$TARGETPLATFORM,sharing=locked,target=/source/target \
    case "$PROFILE" in dist) folder=programs/pgo ;; dev) folder=debug ;; *) folder=$PROFILE ;; esac \
    && if [ "$PROFILE" = dist ]; then cargo xtask pgo; \
        else cargo build --profile "$PROFILE" --locked --package redoubt-daemon --bin redoubt-server; fi \
    && mkdir -p /image/usr/local/bin /image/data \
    && cargo xtask licenses /image/usr/share/doc/redoubt \
    && strip --output-file /image/usr/local/bin/redoubt-server "target/$folder/redoubt-server" \
    && cd /image/usr/local/bin \
    && ln -s redoubt-server redis-server \
    && ln -s redoubt-server redis-check-rdb \
    && ln -s redoubt-server redis-check-aof \
    && chown 999:999 /image/data

FROM debian:trixie-slim AS compat
# Sentinel is Redis's own here: charts run it from the image of the server.
RUN apt-get update \
    && apt-get install --yes --no-install-recommends bash gawk netcat-openbsd procps redis-sentinel redis-tools \
    && rm -rf /var/lib/apt/lists/* \
    # Scripts of some charts say sh and mean bash.
    && ln --symbolic --force bash /bin/sh \
    && groupadd --gid 1000 redis-1000 && useradd --uid 1000 --gid 1000 --no-create-home redis-1000 \
    && groupadd --gid 1001 redis-1001 && useradd --uid 1001 --gid 1001 --no-create-home redis-1001
COPY --from=build /image/ /
COPY --chmod=755 docker/entrypoint.sh /usr/local/bin/docker-entrypoint.sh
ENV REDOUBT_IN_IMAGE=yes
WORKDIR /data
VOLUME /data
EXPOSE 6379 6380 9121 16379 26379
USER 999:999
ENTRYPOINT ["docker-entrypoint.sh"]
CMD ["redis-server", "--bind", "*", "--maxmemory", "75%", "--http-port", "9121", "--http-bind", "*"]

FROM gcr.io/distroless/cc-debian13 AS server
COPY --from=build /image/ /
# With this variable the server does not start without a password, unless ALLOW_EMPTY_PASSWORD=yes is set.
ENV PATH=/usr/local/bin REDOUBT_IN_IMAGE=yes
WORKDIR /data
VOLUME /data
EXPOSE 6379 6380 9121 16379 26379
USER 999:999
HEALTHCHECK --interval=10s --timeout=3s CMD ["redoubt-server", "ping"]
ENTRYPOINT ["redoubt-server"]
CMD ["--bind", "*", "--maxmemory", "75%", "--http-port", "9121", "--http-bind", "*"]
