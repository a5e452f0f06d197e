#!/bin/sh
# Docker creates a missing bind mount for root. The broker changes its user itself, after it has read its configuration.
if [ "$(id -u)" = 0 ]; then
	chown -R "${PUID:-1883}:${PGID:-1883}" /mosquitto/data # if this fails, the node says what it cannot write
fi
exec "$@"
