# The first stage builds a static binary. The image contains only that binary, a CA bundle, /tmp and an empty data directory.
FROM golang:1.26 AS build
WORKDIR /src
COPY go.mod go.sum ./
RUN go mod download
COPY . .
# The binary is stripped, so the compiler need not spend time on debug information.
RUN CGO_ENABLED=0 go build -trimpath -gcflags=all=-dwarf=false -ldflags '-s -w' -o /out/lacewing . && mkdir -p /out/data /out/root && mkdir -m 1777 /out/root/tmp
# Compose files written for EMQ's images mount EMQ's data directory and call its ctl command in health checks.
# These symbolic links keep such files working.
RUN for home in emqx emqttd; do mkdir -p /out/root/opt/$home/etc /out/root/opt/$home/bin && ln -s /data /out/root/opt/$home/data || exit; done && \
    ln -s /lacewing /out/root/opt/emqx/bin/emqx_ctl && ln -s /lacewing /out/root/opt/emqttd/bin/emqttd_ctl && mkdir -p /out/root/usr/local/bin && \
    ln -s /lacewing /out/root/usr/local/bin/emqx_ctl && ln -s /lacewing /out/root/usr/local/bin/emqttd_ctl

FROM scratch
COPY --from=build /out/lacewing /lacewing
COPY --from=build /out/root/ /
# JWKS endpoints, web hooks, bridges and databases are verified against these CAs unless a cacertfile is set.
COPY --from=build /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/ca-certificates.crt
COPY --from=build --chown=65532:65532 /out/data /data
COPY LICENSE NOTICE /
# EMQ's images use the group 1000, so this user can write to their volumes.
USER 65532:1000
VOLUME /data
# MQTT, MQTT over TLS, WebSocket, secure WebSocket, API, dashboard, cluster
EXPOSE 1883 8883 8083 8084 8080 18083 5370
ENV LACEWING_NODE__DATA_DIR=/data LACEWING_EMQ_FILES=/opt/emqx/etc/emqx.conf:/opt/emqttd/etc/emq.conf
ENTRYPOINT ["/lacewing"]
CMD ["start"]
