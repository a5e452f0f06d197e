#!/bin/sh
# The broker changes its user itself, after it has read its configuration. If a chown fails, the node says which file it cannot use.
if [ "$(id -u)" = 0 ]; then
	owner=${PUID:-1883}:${PGID:-1883}
	chown -R "$owner" /mosquitto/data
	# Docker creates a missing bind mount for root.
	find /mosquitto/log -maxdepth 0 -user 0 -exec chown "$owner" {} +
	# The image of mosquitto 2.0 takes over all of /mosquitto, so entry scripts leave their password file readable only for root.
	find /mosquitto/config -name '*.conf' -exec cat {} + | tr -d '\r' |
		sed -nE 's#^(password_file|acl_file|keyfile)[[:space:]]+(/mosquitto/.*)#\2#p' | while read -r file; do
		find "$file" -maxdepth 0 -type f -user 0 ! -perm -004 -exec chown "$owner" {} +
	done
fi
exec "$@"
