#!/bin/sh
# Makes the account that the node runs as, before the configuration is unpacked, which its group may read. Releases up to 0.1.0 ran as a
# dynamic user of the same name: while such a node runs, systemd says that there is an account, and there is none.
set -e
export SYSTEMD_NSS_DYNAMIC_BYPASS=1
if ! command -v useradd >/dev/null; then
	echo "lacewing: there is no useradd: make the system account lacewing, with a group of its own" >&2
	exit 0
fi
getent group lacewing >/dev/null || groupadd --system lacewing
getent passwd lacewing >/dev/null ||
	useradd --system --gid lacewing --home-dir /var/lib/lacewing --no-create-home --shell /usr/sbin/nologin --comment "Lacewing MQTT broker" lacewing
