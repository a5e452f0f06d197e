#!/bin/sh
# Stops the service and deletes the EMQ command links on removal ("remove" from dpkg, 0 from rpm), but not on upgrade.
set -e
case "$1" in
remove | 0)
	for name in emqx_ctl emqttd_ctl emq_ctl; do
		[ "$(readlink "/usr/bin/$name")" != lacewing ] || rm "/usr/bin/$name"
	done
	if [ -d /run/systemd/system ]; then
		systemctl disable --now lacewing.service || true
	fi
	;;
esac
