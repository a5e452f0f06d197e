#!/bin/sh
# Creates the service account before the configuration is unpacked, because that file belongs to its group.
# Releases up to 0.1.0 ran as a dynamic user of the same name. The variable below hides that user from getent.
set -e
export SYSTEMD_NSS_DYNAMIC_BYPASS=1
if ! command -v useradd >/dev/null; then
	echo "lacewing: useradd was not found; create the system user and group lacewing manually" >&2
	exit 0
fi
getent group lacewing >/dev/null || groupadd --system lacewing
getent passwd lacewing >/dev/null ||
	useradd --system --gid lacewing --home-dir /var/lib/lacewing --no-create-home --shell /usr/sbin/nologin --comment "Lacewing MQTT broker" lacewing
