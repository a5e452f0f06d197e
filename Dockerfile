# The first stage builds a static binary. The image contains only that binary, a CA bundle, /tmp and an empty data directory.
# It runs on the builder's own CPU and cross-compiles, which is much faster than emulation.
FROM --platform=$BUILDPLATFORM golang:1.26 AS build
WORKDIR /src
COPY go.mod go.sum ./
RUN go mod download
COPY . .
ARG TARGETARCH TARGETVARIANT
# The binary is stripped, so the compiler need not spend time on debug information.
RUN if [ "$TARGETARCH" = arm ]; then export GOARM="${TARGETVARIANT#v}"; fi && \
    CGO_ENABLED=0 GOARCH="$TARGETARCH" go build -trimpath -gcflags=all=-dwarf=false -ldflags '-s -w' -o /out/lacewing .
# A new volume gets the mode of /data, so it works for any user ID. The node's own files are private.
RUN mkdir -p /out/root/usr/local/bin /out/volume && mkdir -m 1777 /out/root/tmp /out/volume/data && ln -s /lacewing /out/root/usr/local/bin/lacewing
# Compose files written for EMQ's images mount EMQ's data directory and call its ctl command in health checks.
# These symbolic links keep such files working. Those in /bin are for ./bin/emqx, which is relative to EMQX's working directory.
RUN for home in emqx emqttd; do mkdir -p /out/root/opt/$home/etc /out/root/opt/$home/bin && ln -s /data /out/root/opt/$home/data || exit; done && \
    ln -s /lacewing /out/root/opt/emqx/bin/emqx && ln -s /lacewing /out/root/opt/emqx/bin/emqx_ctl && ln -s /lacewing /out/root/opt/emqttd/bin/emqttd_ctl && \
    ln -s /lacewing /out/root/usr/local/bin/emqx_ctl && ln -s /lacewing /out/root/usr/local/bin/emqttd_ctl && ln -s /lacewing /out/root/usr/local/bin/emqx && \
    mkdir /out/root/bin && ln -s /lacewing /out/root/bin/emqx && ln -s /lacewing /out/root/bin/emqx_ctl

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
HEALTHCHECK --interval=10s --timeout=10s --start-period=15m --retries=3 CMD ["/lacewing", "ctl", "health"]
ENTRYPOINT ["/lacewing"]
CMD ["start"]
