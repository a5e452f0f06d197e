#!/usr/bin/env bash
# Tests the broker's APIs and the back end against a secured cluster, which exists only while this script runs.
set -euo pipefail
TMPDIR=$(mktemp -d)
export TMPDIR
trap 'jobs -p | xargs kill 2>/dev/null || true; wait; rm -rf "$TMPDIR"' EXIT

# start runs a program in the background, and reads the first line of its output into $line. $output has the rest.
start() {
	mkfifo "$TMPDIR/output"
	"$@" >"$TMPDIR/output" &
	exec {output}<"$TMPDIR/output"
	rm "$TMPDIR/output"
	read -r -t 60 -u "$output" line
}

start lacewing ctl dev cluster --nodes 3 --free-ports --json --apply setup.yaml
read -r api mqtt data < <(jq -r '.nodes[0] | "\(.api_url) \(.mqtt) \(.data_dir)"' <<<"$line")
read -r apis consoles < <(jq -r '.nodes | "\(map(.api_url) | join(",")) \(map(.console_url) | join(","))"' <<<"$line")
ctl() { lacewing ctl --data-dir "$data" "$@"; }
password=$(openssl rand -hex 16)
ctl admins passwd admin <<<"$password"

ctl users add contract <<<"$password"
ctl users superuser contract on
for version in v2 v3 v4 v5; do
	contract --version $version --base "$apis" --dashboard "$consoles" --password "$password" \
		--mqtt "$mqtt" --mqtt-user contract --mqtt-password "$password"
done
ctl users delete contract

secret=$(ctl --json apikeys add fleet --role backend,provisioner --topic 'cp/#' --topic 'presence/#' | jq -r .secret)
export LACEWING_API=$api LACEWING_KEY=fleet:$secret MQTT_URL=mqtt://$mqtt POSITION_FILE=$TMPDIR/position
node --import tsx backend.mts enroll cp1 "$password"
start node --import tsx charger.mts cp1 "$password"
node --import tsx backend.mts command cp1 start | grep 'start accepted'
start node --import tsx backend.mts follow
until [[ $line == *cp/cp1/up/reading* ]]; do read -r -t 60 -u "$output" line; done
echo "All tests have passed."
