#!/bin/sh
# The deb package does not own the configuration file (see nfpm.yaml), so this script deletes it on a purge.
set -e
if [ "$1" = purge ]; then
	rm -f /etc/lacewing/lacewing.conf
	rmdir /etc/lacewing 2>/dev/null || true
fi
