#!/bin/sh
# Stops the node and takes the links away when the package is removed ("remove" from dpkg, 0 from rpm), not when it is upgraded.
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
