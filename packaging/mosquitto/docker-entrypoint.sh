#!/bin/sh
# The broker changes its user itself, after it has read its configuration. If a chown fails, the node says which file it cannot use.
uid=${PUID:-1883} gid=${PGID:-1883}

# give makes the broker's user the owner of the path $2, unless that user already has the permissions $1, which are an octal digit.
give() {
	[ ! -e "$2" ] || find "$2" -maxdepth 0 ! -type l ! -user "$uid" ! -perm "-00$1" ! \( -group "$gid" -perm "-0${1}0" \) -exec chown "$uid:$gid" {} +
}

# paths_of prints the paths below /mosquitto that are values of the options that match $1.
paths_of() {
	find /mosquitto/config -name '*.conf' -exec cat {} \; -exec echo \; | tr -d '\r' | sed -nE "s#^$1[[:space:]]+(/mosquitto/.*)#\1#p"
}

if [ "$(id -u)" = 0 ]; then
	chown -R "$uid:$gid" /mosquitto/data
	# The image of mosquitto 2.0 takes over all of /mosquitto, so deployments leave their files private to root or to a user of the host.
	give 7 /mosquitto/log
	paths_of 'log_dest[[:space:]]+file' | while read -r file; do give 2 "$file"; done
	paths_of '[a-z_]*file' | while read -r file; do
		give 1 "${file%/*}"
		give 4 "$file"
	done
fi
exec "$@"
