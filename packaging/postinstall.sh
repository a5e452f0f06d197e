#!/bin/sh
# systemd makes the data directory (StateDirectory); nothing is started unasked.
set -e
# The configuration holds the cookie and passwords. An upgrade leaves a file the mode that it has, and releases up to 0.1.0 had everybody read it.
for file in /etc/lacewing/lacewing.conf*; do
	case $(stat -c '%G %A' "$file") in
	"root "* | *r??) chgrp lacewing "$file" && chmod o= "$file" || echo "lacewing: $file is to be readable by the group lacewing, and by nobody else" >&2 ;;
	esac
done
# Scripts of a fleet call these. They are no files of the package, because EMQ's own packages have them too, and may still be there.
for name in emqx_ctl emqttd_ctl emq_ctl; do
	if [ ! -e "/usr/bin/$name" ]; then
		ln -sf lacewing "/usr/bin/$name"
	elif [ "$(readlink "/usr/bin/$name")" != lacewing ]; then
		echo "lacewing: /usr/bin/$name is that of another package; once that is gone: ln -s lacewing /usr/bin/$name"
	fi
done
if [ -d /run/systemd/system ]; then
	systemctl daemon-reload
fi
echo "lacewing: enable it with 'systemctl enable --now lacewing', restart it after an upgrade; settings are in /etc/lacewing/lacewing.conf"
