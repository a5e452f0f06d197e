# The first stage builds a static binary. The default image contains only that binary, its health check, a CA bundle, /tmp and an empty data directory.
# It runs on the builder's own CPU and cross-compiles, which is much faster than emulation.
FROM --platform=$BUILDPLATFORM golang:1.27 AS build
WORKDIR /src
COPY go.mod go.sum ./
RUN go mod download
COPY . .
ARG TARGETARCH TARGETVARIANT
# The binary is stripped, so the compiler need not spend time on debug information.
RUN if [ "$TARGETARCH" = arm ]; then export GOARM="${TARGETVARIANT#v}"; fi && \
    export CGO_ENABLED=0 GOARCH="$TARGETARCH" GOFLAGS='-trimpath -gcflags=all=-dwarf=false' && \
    go build -ldflags '-s -w' -o /out/lacewing . && go build -ldflags '-s -w' -o /out/root/lacewing-health ./packaging/health
# A new volume gets the mode of /data, so it works for any user ID. The node's own files are private.
RUN mkdir -p /out/root/usr/local/bin /out/volume && mkdir -m 1777 /out/root/tmp /out/volume/data && ln -s /lacewing /out/root/usr/local/bin/lacewing
# Compose files written for EMQ's images mount EMQ's data directory and call its ctl command in health checks.
# These symbolic links keep such files working. Those in /bin are for ./bin/emqx, which is relative to EMQX's working directory.
RUN for home in emqx emqttd; do mkdir -p /out/root/opt/$home/etc /out/root/opt/$home/bin && ln -s /data /out/root/opt/$home/data || exit; done && \
    ln -s /lacewing /out/root/opt/emqx/bin/emqx && ln -s /lacewing /out/root/opt/emqx/bin/emqx_ctl && ln -s /lacewing /out/root/opt/emqttd/bin/emqttd_ctl && \
    ln -s /lacewing /out/root/usr/local/bin/emqx_ctl && ln -s /lacewing /out/root/usr/local/bin/emqttd_ctl && ln -s /lacewing /out/root/usr/local/bin/emqx && \
    mkdir /out/root/bin && ln -s /lacewing /out/root/bin/emqx && ln -s /lacewing /out/root/bin/emqx_ctl

# The targets emqx5 and emqx6 replace EMQX's images. They have its shell, its user and its paths, which entry scripts and health checks use.
FROM debian:13-slim AS emqx
RUN apt-get update && apt-get install -y --no-install-recommends ca-certificates curl procps && rm -rf /var/lib/apt/lists/*
COPY --from=build /out/lacewing /usr/local/bin/lacewing
COPY packaging/emqx/docker-entrypoint.sh /usr/bin/
COPY packaging/emqx/emqx.conf /opt/emqx/etc/
COPY LICENSE NOTICE /usr/share/doc/lacewing/
# There is no acl.conf, so that a node notices if a mounted one has vanished.
RUN groupadd -g 1000 emqx && useradd -m -u 1000 -g emqx emqx && chmod 755 /usr/bin/docker-entrypoint.sh && \
    cd /opt/emqx && mkdir bin data log etc/certs && chmod 644 etc/emqx.conf && chown -R 1000:1000 . && \
    for link in bin/emqx bin/emqx_ctl /usr/local/bin/emqx /usr/local/bin/emqx_ctl; do ln -s /usr/local/bin/lacewing $link || exit; done
WORKDIR /opt/emqx
USER 1000:1000
VOLUME ["/opt/emqx/log", "/opt/emqx/data"]
EXPOSE 1883 8883 8083 8084 18083 5370
ENV LACEWING_IN_IMAGE=true EMQX_ETC_DIR=/opt/emqx/etc LANG=C.UTF-8
# Like EMQX's images, these have no health check of their own, on which Swarm and proxies would wait.
ENTRYPOINT ["/usr/bin/docker-entrypoint.sh"]
CMD ["/opt/emqx/bin/emqx", "foreground"]

FROM emqx AS emqx5
ENV LACEWING_COMPAT__EMQX5_CONFIG=5

FROM emqx AS emqx6
ENV LACEWING_COMPAT__EMQX5_CONFIG=6

# The target mosquitto replaces the image eclipse-mosquitto. Health checks and entry scripts call its shell and mosquitto's own tools.
FROM alpine:3.23 AS mosquitto
# Only the package of the broker has mosquitto_passwd.
RUN addgroup -S -g 1883 mosquitto && adduser -S -D -H -u 1883 -G mosquitto mosquitto && \
    apk add --no-cache ca-certificates tzdata mosquitto mosquitto-clients && ln -sf /usr/local/bin/lacewing /usr/sbin/mosquitto
COPY --from=build /out/lacewing /usr/local/bin/lacewing
COPY packaging/mosquitto/docker-entrypoint.sh /
COPY packaging/mosquitto/mosquitto.conf /mosquitto/config/
COPY LICENSE NOTICE /usr/share/doc/lacewing/
# Unlike mosquitto, a node always needs its data directory, so a new volume is writable for any user ID.
RUN mkdir -p /mosquitto/config /mosquitto/log && mkdir -m 1777 /mosquitto/data && chmod 755 /docker-entrypoint.sh && \
    printf 'listener 1883\nallow_anonymous true\n' >/mosquitto-no-auth.conf && chown -R 1883:1883 /mosquitto
VOLUME ["/mosquitto/data", "/mosquitto/log"]
EXPOSE 1883
ENV LACEWING_IN_IMAGE=true
ENTRYPOINT ["/docker-entrypoint.sh"]
CMD ["/usr/sbin/mosquitto", "-c", "/mosquitto/config/mosquitto.conf"]

# The last stage is the default.
FROM scratch
COPY --from=build /out/lacewing /lacewing
COPY --from=build /out/root/ /
# JWKS endpoints, web hooks, bridges and databases are verified against these CAs unless a cacertfile is set.
COPY --from=build /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/ca-certificates.crt
# Only a directory below the source keeps its mode.
COPY --from=build --chown=65532:65532 /out/volume/ /
COPY LICENSE NOTICE /
# The images of EMQ X 3 and 4 use the group 1000, so this user can write to their volumes.
USER 65532:1000
VOLUME /data
# MQTT, MQTT over TLS, WebSocket, secure WebSocket, API, dashboard, cluster
EXPOSE 1883 8883 8083 8084 8080 18083 5370
ENV LACEWING_IN_IMAGE=true
ENV LACEWING_NODE__DATA_DIR=/data LACEWING_EMQ_FILES=/opt/emqx/etc/emqx.conf:/opt/emqttd/etc/emq.conf
# The check passes while the node accepts clients. Loading a large store can take minutes. For Swarm, set LACEWING_HEALTH_CHECK=live.
HEALTHCHECK --interval=10s --timeout=10s --start-period=15m --retries=3 CMD ["/lacewing-health"]
ENTRYPOINT ["/lacewing"]
CMD ["start"]
