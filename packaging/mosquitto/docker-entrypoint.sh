#!/bin/sh
# The broker changes its user itself, after it has read its configuration. If a chown fails, the node says which file it cannot use.
if [ "$(id -u)" = 0 ]; then
	chown -R "${PUID:-1883}:${PGID:-1883}" /mosquitto/data
	# The image of mosquitto 2.0 takes over all of /mosquitto, so deployments leave their files private to root or to a user of the host.
	# The node takes over only those that it needs.
	export LACEWING_CHOWN_BELOW=/mosquitto
fi
exec "$@"
