#!/bin/bash
# A stand-in for the docker command, for machines without a container engine or a registry. It needs root, buildah, a static busybox and jq.
# IMAGE_STATE names the directory for its images, volumes and containers.
#
#   build -t TAG CONTEXT       builds the Dockerfile; the Go compiler is replaced by a copy of the binary IMAGE_BINARY
#   run [FLAGS] TAG [ARGS]     runs a container in the foreground, with a read-only root and the address 172.17.0.2
#   exec NAME COMMAND          runs a command of the image in a container
#   health NAME                runs the image's health check once
#   outside NAME COMMAND       runs a command of this machine on the container's network
#   stop NAME, kill NAME       end a container
set -euo pipefail

state=${IMAGE_STATE:?name a directory}
buildah() { command buildah --root "$state/storage" --runroot "$state/run" --storage-driver vfs "$@"; }
config() { jq -r ".Docker.config.$1" "$state/image.json"; }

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
	cp "${IMAGE_BINARY:?name a static lacewing binary}" "$root/compiled"
	cat >"$root/bin/go" <<-'END'
		#!/bin/sh
		[ "$1" = build ] || exit 0
		echo "compiling with CGO_ENABLED=$CGO_ENABLED GOARCH=$GOARCH"
		while [ "$1" != -o ]; do shift; done
		mkdir -p "${2%/*}" && cp /compiled "$2"
	END
	chmod +x "$root/bin/go"
	buildah commit --quiet --rm "$container" "docker.io/library/$name"
}

build() {
	local tag=$2 context=$3
	mkdir -p "$state"
	build_compiler "$context"
	buildah build --isolation chroot --pull-never --format docker -t "$tag" "$context"
	buildah inspect --type image "$tag" >"$state/image.json"
	buildah mount "$(buildah from --pull-never "$tag")" >"$state/root"
}

run() {
	local name=unnamed host=container user env mounts=() source target
	user=$(config User)
	mapfile -t env < <(config 'Env[]')
	while [[ $1 == -* ]]; do
		case $1 in
		--name) name=$2 ;;
		--hostname) host=$2 ;;
		--user) user=$2 ;;
		-e) env+=("$2") ;;
		-v) mounts+=("$2") ;;
		-p) ;;
		*) echo "unsupported flag $1" >&2 && exit 125 ;;
		esac
		shift 2
	done
	shift
	[ $# -gt 0 ] || set -- "$(config 'Cmd[0]')"
	local dir=$state/containers/$name root=$state/containers/$name/root
	rm -rf "$dir" && mkdir -p "$dir" "$state/volumes"
	cp -al "$(cat "$state/root")" "$root" && mkdir "$root/proc"
	[[ "${mounts[*]} " == *":/data "* || "${mounts[*]} " == *":/opt/emqx/data "* ]] || mounts+=("anonymous-$$:/data")
	for mount in "${mounts[@]}"; do
		IFS=: read -r source target _ <<<"${mount/:\/opt\/emqx\/data/:/data}"
		if [[ $source != /* ]]; then # as in Docker, a new volume gets the owner and mode of the image's directory
			source=$state/volumes/$source
			[ -e "$source" ] || cp -a "$root$target" "$source"
		fi
		if [ -d "$source" ]; then mkdir -p "$root$target"; else mkdir -p "$root${target%/*}" && touch "$root$target"; fi
		echo "$source $root$target" >>"$dir/mounts"
	done
	printf '%s\n' "${env[@]}" >"$dir/env"
	echo "$user" >"$dir/user"
	exec unshare --net --pid --mount --uts --fork --kill-child "$BASH" "$0" enter "$name" "$host" "$(config 'Entrypoint[0]')" "$@"
}

# enter becomes the first process of a container.
enter() {
	local dir=$state/containers/$1 root=$state/containers/$1/root pid env source target
	read -r pid _ </proc/self/stat # this /proc is still the machine's
	hostname "$2"
	ip link set lo up && ip address add 172.17.0.2/32 dev lo
	mount --bind "$root" "$root" && mount -o remount,bind,ro "$root"
	while read -r source target; do mount --bind "$source" "$target"; done <"$dir/mounts"
	mount -t proc proc "$root/proc"
	mapfile -t env <"$dir/env"
	echo "$pid" >"$dir/pid"
	exec env -i "${env[@]}" "$(command -v chroot)" --userspec="$(cat "$dir/user")" "$root" "${@:3}"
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
health) mapfile -t check < <(config 'Healthcheck.Test[1:][]') && run_inside "$1" "${check[@]}" ;;
outside) exec nsenter --target "$(cat "$state/containers/$1/pid")" --net "${@:2}" ;;
stop) kill -TERM "$(cat "$state/containers/$1/pid")" ;;
kill) kill -KILL "$(cat "$state/containers/$1/pid")" ;;
*) echo "unsupported command $verb" >&2 && exit 125 ;;
esac
