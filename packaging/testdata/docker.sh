#!/bin/bash
# A stand-in for the docker command, for machines without a container engine or a registry. It needs root, buildah, a static busybox and jq.
# IMAGE_STATE names the directory for its images, volumes and containers.
#
#   build [--target STAGE] -t TAG CONTEXT
#                              builds the Dockerfile; the Go compiler is replaced by copies of IMAGE_BINARY and IMAGE_HEALTH, and Debian and
#                              Alpine by busybox with this machine's bash, curl and mosquitto tools
#   run [FLAGS] TAG [ARGS]     runs a container in the foreground, with the address 172.17.0.2; the root of the default image is read-only
#   exec NAME COMMAND          runs a command of the image in a container
#   health NAME                runs the image's health check once
#   outside NAME COMMAND       runs a command of this machine on the container's network
#   stop NAME, kill NAME       end a container
set -euo pipefail

state=${IMAGE_STATE:?name a directory}
buildah() { command buildah --root "$state/storage" --runroot "$state/run" --storage-driver vfs "$@"; }
config() { jq -r ".Docker.config.$1" "$image/image.json"; }

# build_compiler creates a local image with the name of the Go image.
build_compiler() {
	local name container root
	name=$(grep -o 'golang:[0-9.]*' "$1/Dockerfile")
	container=$(buildah from scratch)
	root=$(buildah mount "$container")
	mkdir -p "$root/bin" "$root/etc/ssl/certs"
	cp "$(command -v busybox)" "$root/bin/busybox"
	for tool in sh cp ln mkdir; do ln -s busybox "$root/bin/$tool"; done
	cp /etc/ssl/certs/ca-certificates.crt "$root/etc/ssl/certs/"
	mkdir "$root/compiled"
	cp "${IMAGE_BINARY:?name a static lacewing binary}" "$root/compiled/lacewing"
	cp "${IMAGE_HEALTH:?name a static binary of packaging/health}" "$root/compiled/lacewing-health"
	cat >"$root/bin/go" <<-'END'
		#!/bin/sh
		[ "$1" = build ] || exit 0
		echo "compiling with CGO_ENABLED=$CGO_ENABLED GOARCH=$GOARCH"
		while [ "$1" != -o ]; do shift; done
		mkdir -p "${2%/*}" && cp "/compiled/${2##*/}" "$2"
	END
	chmod +x "$root/bin/go"
	buildah commit --quiet --rm "$container" "docker.io/library/$name"
}

# build_debian creates a local image with the name of the Debian image. Its apt-get installs only curl.
build_debian() {
	local name container root
	name=$(grep -o 'debian:[0-9a-z-]*' "$1/Dockerfile")
	container=$(buildah from scratch)
	root=$(buildah mount "$container")
	mkdir -p "$root"/{usr/bin,usr/local/bin,etc,home,dev,packages} && mkdir -m 1777 "$root/tmp" && ln -s usr/bin "$root/bin"
	cp "$(command -v busybox)" "$BASH" "$root/usr/bin/" && cp "$(command -v curl)" "$root/packages/"
	ldd "$BASH" "$(command -v curl)" | grep -o '/[^ ]*\.so[^ ]*' | sort -u | xargs cp --parents -t "$root"
	for tool in $(busybox --list); do [ -e "$root/usr/bin/$tool" ] || ln -s busybox "$root/usr/bin/$tool"; done
	echo 'root:x:0:0::/root:/bin/bash' >"$root/etc/passwd" && echo 'root:x:0:' >"$root/etc/group"
	cat >"$root/usr/local/bin/apt-get" <<-'END'
		#!/bin/sh
		case " $* " in *" install "*" curl "*) mv /packages/curl /usr/bin/ ;; esac
	END
	cat >"$root/usr/local/bin/groupadd" <<-'END'
		#!/bin/sh
		echo "$3:x:$2:" >>/etc/group
	END
	cat >"$root/usr/local/bin/useradd" <<-'END'
		#!/bin/sh
		echo "$6:x:$3:$3::/home/$6:/bin/sh" >>/etc/passwd
	END
	chmod +x "$root"/usr/local/bin/*
	buildah config --env PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin "$container"
	buildah commit --quiet --rm "$container" "docker.io/library/$name"
}

# build_alpine creates a local image with the name of the Alpine image. Its apk installs only the programs of mosquitto.
build_alpine() {
	local name container root programs
	name=$(grep -o 'alpine:[0-9.]*' "$1/Dockerfile")
	container=$(buildah from scratch)
	root=$(buildah mount "$container")
	mkdir -p "$root"/{usr/bin,usr/sbin,usr/local/bin,etc,dev,packages} && mkdir -m 1777 "$root/tmp" && ln -s usr/bin "$root/bin"
	mapfile -t programs < <(command -v mosquitto_pub mosquitto_sub mosquitto_passwd)
	cp "$(command -v busybox)" "$root/usr/bin/" && cp "${programs[@]}" "$root/packages/"
	ldd "${programs[@]}" | grep -o '/[^ ]*\.so[^ ]*' | sort -u | xargs cp --parents -t "$root"
	for tool in $(busybox --list); do [ -e "$root/usr/bin/$tool" ] || ln -s busybox "$root/usr/bin/$tool"; done
	echo 'root:x:0:0::/root:/bin/sh' >"$root/etc/passwd" && echo 'root:x:0:' >"$root/etc/group"
	cat >"$root/usr/local/bin/apk" <<-'END'
		#!/bin/sh
		case " $* " in *" mosquitto "*) mv /packages/mosquitto_passwd /usr/bin/ && touch /usr/sbin/mosquitto ;; esac
		case " $* " in *" mosquitto-clients "*) mv /packages/mosquitto_?ub /usr/bin/ ;; esac
	END
	cat >"$root/usr/local/bin/addgroup" <<-'END'
		#!/bin/sh
		echo "$4:x:$3:" >>/etc/group
	END
	cat >"$root/usr/local/bin/adduser" <<-'END'
		#!/bin/sh
		echo "$8:x:$5:$5::/:/sbin/nologin" >>/etc/passwd
	END
	chmod +x "$root"/usr/local/bin/*
	buildah config --env PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin "$container"
	buildah commit --quiet --rm "$container" "docker.io/library/$name"
}

build() {
	local target=()
	[ "$1" != --target ] || { target=("$1" "$2") && shift 2; }
	local tag=$2 context=$3 image=$state/images/$2
	[ -e "$state/images" ] || { mkdir -p "$state" && build_compiler "$context" && build_debian "$context" && build_alpine "$context"; }
	mkdir -p "$image"
	buildah build --isolation chroot --pull-never --format docker "${target[@]}" -t "$tag" "$context"
	buildah inspect --type image "$tag" >"$image/image.json"
	buildah mount "$(buildah from --pull-never "$tag")" >"$image/root"
}

run() {
	local name=unnamed host=container hosts=localhost user='' env=() mounts=() entry='' source target
	while [[ $1 == -* ]]; do
		case $1 in
		--name) name=$2 ;;
		--hostname) host=$2 ;;
		--add-host) hosts+=" ${2%:127.0.0.1}" ;;
		--user) user=$2 ;;
		--entrypoint) entry=$2 ;;
		-e) env+=("$2") ;;
		-v) mounts+=("$2") ;;
		-p) ;;
		*) echo "unsupported flag $1" >&2 && exit 125 ;;
		esac
		shift 2
	done
	local image=$state/images/$1 dir=$state/containers/$name root=$state/containers/$name/root command
	shift
	mapfile -t command < <(config 'Cmd[]')
	[ $# -gt 0 ] || [ -n "$entry" ] || set -- "${command[@]}"
	rm -rf "$dir" && mkdir -p "$dir" "$state/volumes"
	cp "$image/image.json" "$dir/"
	if [ -e "$(cat "$image/root")/bin/sh" ]; then # a writable root must not share its files with the image
		cp -a "$(cat "$image/root")" "$root" && touch "$root/dev/null" && mounts+=(/dev/null:/dev/null)
		printf '127.0.0.1 %s\n172.17.0.2 %s\n' "$hosts" "$host" >"$root/etc/hosts"
	else
		cp -al "$(cat "$image/root")" "$root" && touch "$dir/read-only"
		mounts=("${mounts[@]/:\/opt\/emqx\/data/:/data}")
	fi
	mkdir -p "$root/proc"
	for target in $(config 'Volumes | keys[]'); do
		[[ "${mounts[*]} " == *":$target "* ]] || mounts=("anonymous-$$-${target##*/}:$target" "${mounts[@]}")
	done
	for mount in "${mounts[@]}"; do
		IFS=: read -r source target _ <<<"$mount"
		if [[ $source != /* ]]; then # as in Docker, a new volume gets the owner and mode of the image's directory
			source=$state/volumes/$source
			[ -e "$source" ] || cp -a "$root$target" "$source"
		fi
		echo "$source $root$target" >>"$dir/mounts"
	done
	{ config 'Env[]' && printf '%s\n' "${env[@]}"; } | grep . >"$dir/env"
	user=${user:-$(config User)}
	echo "${user:-0:0}" >"$dir/user"
	exec unshare --net --pid --mount --uts --fork --kill-child "$BASH" "$0" enter "$name" "$host" "${entry:-$(config 'Entrypoint[0]')}" "$@"
}

# enter becomes the first process of a container.
enter() {
	local dir=$state/containers/$1 root=$state/containers/$1/root pid env source target uid gid workdir
	read -r pid _ </proc/self/stat # this /proc is still the machine's
	hostname "$2"
	ip link set lo up && ip address add 172.17.0.2/32 dev lo
	mount --bind "$root" "$root"
	while read -r source target; do
		if [ -d "$source" ]; then mkdir -p "$target"; else mkdir -p "${target%/*}" && touch "$target"; fi
		mount --bind "$source" "$target"
	done <"$dir/mounts"
	[ ! -e "$dir/read-only" ] || mount -o remount,bind,ro "$root"
	mount -t proc proc "$root/proc"
	mapfile -t env <"$dir/env"
	echo "$pid" >"$dir/pid"
	IFS=: read -r uid gid <"$dir/user"
	workdir=$(image=$dir config WorkingDir)
	exec env -i "${env[@]}" "$(command -v unshare)" --root="$root" --wd="${workdir:-/}" --setuid "$uid" --setgid "$gid" "${@:3}"
}

run_inside() {
	local dir=$state/containers/$1 env uid gid
	mapfile -t env <"$dir/env"
	IFS=: read -r uid gid <"$dir/user"
	exec env -i "${env[@]}" "$(command -v nsenter)" --target "$(cat "$dir/pid")" --net --pid --mount --uts --root --wd --setuid "$uid" --setgid "$gid" "${@:2}"
}

verb=$1
shift
case $verb in
build) build "$@" ;;
run) run "$@" ;;
enter) enter "$@" ;;
exec) run_inside "$@" ;;
health) mapfile -t check < <(image=$state/containers/$1 config 'Healthcheck.Test[1:][]') && run_inside "$1" "${check[@]}" ;;
outside) exec nsenter --target "$(cat "$state/containers/$1/pid")" --net "${@:2}" ;;
stop) kill -TERM "$(cat "$state/containers/$1/pid")" ;;
kill) kill -KILL "$(cat "$state/containers/$1/pid")" ;;
*) echo "unsupported command $verb" >&2 && exit 125 ;;
esac
