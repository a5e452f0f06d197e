#!/usr/bin/env bash
# Installs what "make test-all" and "make check" need besides Go. It lists everything before it installs anything.
# With --dry-run it only prints that list, and fails if the list is not empty.
set -euo pipefail
cd "$(dirname "$0")/.."
PATH=$PATH:$PWD/bin/.conda:/usr/sbin$(printf ':%s' /usr/lib/postgresql/*/bin) # Debian keeps servers off the PATH

# Each entry is a program or a file, and the package that provides it. erl/NAME is an Erlang application.
debian_programs=(
	buildah:buildah busybox:busybox-static chromium-headless-shell:chromium-headless-shell coap-client-openssl:libcoap3-bin dpkg-deb:dpkg
	erl:erlang-base erl/crypto:erlang-crypto erl/mnesia:erlang-mnesia fail2ban-regex:fail2ban flit:flit gcc:gcc git:git haproxy:haproxy
	ip:iproute2 jq:jq mkfs.ext4:e2fsprogs
	influxd:influxdb kcat:kcat ldapadd:ldap-utils mariadbd:mariadb-server mosquitto:mosquitto mosquitto_pub:mosquitto-clients mypy:mypy
	nft:nftables nginx:nginx-light /usr/lib/nginx/modules/ngx_stream_module.so:libnginx-mod-stream
	openssl:openssl pgbouncer:pgbouncer pip3:python3-pip postgres:postgresql promtool:prometheus pyflakes3:pyflakes3
	redis-server:redis-server rpm:rpm shellcheck:shellcheck slapd:slapd stomp:python3-stomp strace:strace
	systemd-analyze:systemd /usr/lib/python3/dist-packages/paho/mqtt:python3-paho-mqtt
)
# MariaDB has a program named mysqld too, so ibd2sdi stands for MySQL.
conda_programs=(actionlint:actionlint helm:kubernetes-helm ibd2sdi:mysql-server mongod:mongodb)
npm_projects=(conformance/clients conformance/sso dashboard tools/sdk)

have() {
	case $1 in
	erl/*) erl -noshell -eval "halt(case code:which(${1#erl/}) of non_existing -> 1; _ -> 0 end)." ;;
	/*) [ -e "$1" ] ;;
	*) type -P "$1" ;;
	esac >/dev/null 2>&1
}

fail() {
	echo "setup: $*" >&2
	exit 1
}

# plan finds what is missing.
plan() {
	debian=() conda=() npm=()
	for entry in "${debian_programs[@]}"; do
		have "${entry%:*}" || debian+=("${entry#*:}")
	done
	for entry in "${conda_programs[@]}"; do
		have "${entry%:*}" || conda+=("$entry")
	done
	for dir in "${npm_projects[@]}"; do
		cmp -s "$dir/package-lock.json" "$dir/node_modules/.setup-stamp" || npm+=("$dir")
	done
	missing=$((${#debian[@]} + ${#conda[@]} + ${#npm[@]}))
}

print_plan() {
	((${#debian[@]} == 0)) || echo "  Debian packages, system-wide with apt-get: ${debian[*]}"
	((${#conda[@]} == 0)) || echo "  conda-forge packages, into bin/.conda with micromamba: ${conda[*]#*:}"
	((${#npm[@]} == 0)) || echo "  npm packages, into node_modules of: ${npm[*]}"
}

# install_debian runs in a subshell, so that its trap fires when it returns.
install_debian() (
	sudo=()
	[ "$(id -u)" = 0 ] || sudo=(sudo)
	# The tests start their own servers, so installing a package must not start one. See invoke-rc.d(8).
	policy=/usr/sbin/policy-rc.d
	if [ ! -e "$policy" ]; then
		trap '"${sudo[@]}" rm -f "$policy"' EXIT
		printf '#!/bin/sh\nexit 101\n' | "${sudo[@]}" tee "$policy" >/dev/null
		"${sudo[@]}" chmod +x "$policy"
	fi
	"${sudo[@]}" apt-get update -qq
	"${sudo[@]}" env DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends "${debian[@]}"
)

plan
((missing > 0)) || exit 0
echo "setup: the following is missing and will be installed:"
print_plan
[ "${1:-}" != --dry-run ] || fail "nothing was installed, because this is a dry run"

# Check all installers first, so that a run that cannot finish changes nothing.
if ((${#debian[@]} > 0)); then
	have apt-get || fail "apt-get was not found. Install the equivalent packages of your system and run this again."
	[ "$(id -u)" = 0 ] || have sudo || fail "installing Debian packages needs root or sudo"
fi
((${#conda[@]} == 0)) || have micromamba || fail "micromamba was not found. Install it, or put these programs on the PATH: ${conda[*]%:*}"
((${#npm[@]} == 0)) || have npm || fail "npm was not found. Install Node.js 26 or later."

((${#debian[@]} == 0)) || install_debian
for entry in "${conda[@]}"; do
	program=${entry%:*} package=${entry#*:}
	rm -rf "bin/.conda/envs/$package"
	micromamba create -y -q -p "$PWD/bin/.conda/envs/$package" --override-channels -c conda-forge "$package"
	ln -sf "envs/$package/bin/$program" bin/.conda/
done
for dir in "${npm[@]}"; do
	npm ci --prefix "$dir" --no-audit --no-fund --loglevel=error
	cp "$dir/package-lock.json" "$dir/node_modules/.setup-stamp"
done

plan
if ((missing > 0)); then
	print_plan >&2
	fail "the packages above are still missing after the installation"
fi
