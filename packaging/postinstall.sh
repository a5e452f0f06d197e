#!/bin/sh
# systemd creates the data directory (StateDirectory). This script does not enable or start the service.
set -e
# Only dpkg's first installation creates the file. After an upgrade, defaults must not replace a file that has been lost.
if [ "$1" = configure ] && [ -z "${2:-}" ] && [ ! -e /etc/lacewing/lacewing.conf ]; then
	install -m 640 -g lacewing /usr/share/lacewing/lacewing.conf /etc/lacewing/lacewing.conf
fi
# The configuration contains the cookie and passwords. Releases up to 0.1.0 made it world-readable, and an upgrade
# preserves the file's mode.
for file in /etc/lacewing/lacewing.conf*; do
	case $(stat -c '%G %A' "$file") in
	"root "* | *r??) chgrp lacewing "$file" && chmod o= "$file" || echo "lacewing: cannot restrict access to $file; make it readable by the group lacewing only" >&2 ;;
	esac
done
# Existing scripts call these EMQ commands. The links are not part of the package, because they would conflict with
# an EMQ package that is still installed.
for name in emqx_ctl emqttd_ctl emq_ctl; do
	if [ ! -e "/usr/bin/$name" ]; then
		ln -sf lacewing "/usr/bin/$name"
	elif [ "$(readlink "/usr/bin/$name")" != lacewing ]; then
		echo "lacewing: /usr/bin/$name belongs to another package; after removing that package, run: ln -s lacewing /usr/bin/$name"
	fi
done
if [ -d /run/systemd/system ]; then
	systemctl daemon-reload
fi
echo "lacewing: start the service with 'systemctl enable --now lacewing', or restart it after an upgrade; the configuration is in /etc/lacewing/lacewing.conf"
