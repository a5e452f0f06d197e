#!/usr/bin/env bash
# Gets what the tests need beyond Go: npm packages into the tree, Debian packages through apt where
# that is allowed. Names in one line what it could not get; in CI that is a failure.
set -uo pipefail
cd "$(dirname "$0")/.."
missing=()

# have says whether a command is there, or with erl/NAME an application of Erlang.
have() {
	case $1 in
	erl/*) erl -noshell -eval "halt(case code:which(${1#erl/}) of non_existing -> 1; _ -> 0 end)." ;;
	*) command -v "$1" ;;
	esac >/dev/null 2>&1
}

# what is needed -> Debian package that brings it
debian=(mosquitto:mosquitto mosquitto_pub:mosquitto-clients rpm:rpm dpkg-deb:dpkg systemd-analyze:systemd busybox:busybox-static ip:iproute2 nft:nftables
	postgres:postgresql mariadbd:mariadb-server my_print_defaults:mariadb-server redis-server:redis-server slapd:slapd ldapadd:ldap-utils openssl:openssl chromium:chromium
	coap-client-openssl:libcoap3-bin stomp:python3-stomp erl:erlang-base erl/mnesia:erlang-mnesia erl/crypto:erlang-crypto flit:flit pip3:python3-pip)
PATH=$PATH:/usr/sbin:$(echo /usr/lib/postgresql/*/bin) # where Debian has servers
want=()
for pair in "${debian[@]}"; do
	have "${pair%%:*}" || want+=("${pair##*:}")
done
if [ ${#want[@]} -gt 0 ] && [ "$(id -u)" = 0 ] && command -v apt-get >/dev/null 2>&1; then
	echo "setup: installing ${want[*]}"
	# The tests start servers of their own, so none is to run because it was installed (see invoke-rc.d(8)).
	policy=/usr/sbin/policy-rc.d
	if [ ! -e "$policy" ]; then
		printf '#!/bin/sh\nexit 101\n' >"$policy" && chmod +x "$policy"
		trap 'rm -f "$policy"' EXIT
	fi
	{ apt-get update -qq && DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends "${want[@]}"; } >/dev/null 2>&1 || true
fi
for pair in "${debian[@]}"; do
	have "${pair%%:*}" || missing+=("${pair%%:*} (Debian: ${pair##*:})")
done

# What Debian has not comes from conda-forge, into bin/.conda, which make puts on the PATH.
for pair in helm:kubernetes-helm mongod:mongodb; do
	program=${pair%%:*} package=${pair##*:}
	if have "$program" || have "bin/.conda/$program"; then
		continue
	fi
	echo "setup: $package"
	rm -rf "bin/.conda/$package"
	have micromamba && micromamba create -y -q -p "$PWD/bin/.conda/$package" --override-channels -c conda-forge "$package" &&
		ln -sf "$package/bin/$program" bin/.conda/ || missing+=("$program (by micromamba from conda-forge: $package)")
done

if command -v npm >/dev/null 2>&1; then
	for dir in tools/sdk conformance/clients dashboard; do
		[ -f "$dir/package-lock.json" ] || continue
		# npm ci wipes the folder, so run it only when the lock file changed since the last time.
		stamp="$dir/node_modules/.setup-stamp"
		if ! cmp -s "$dir/package-lock.json" "$stamp"; then
			echo "setup: npm packages of $dir"
			(cd "$dir" && npm ci --no-audit --no-fund --loglevel=error) && cp "$dir/package-lock.json" "$stamp" || missing+=("npm packages of $dir")
		fi
	done
else
	missing+=("npm (Node.js 20 or later)")
fi

if [ ${#missing[@]} -gt 0 ]; then
	(IFS=';'; echo "setup: could not get: ${missing[*]}; the tests that need them are skipped" >&2)
	[ -z "${CI:-}" ] || exit 1
fi
