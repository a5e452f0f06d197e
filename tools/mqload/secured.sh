#!/bin/bash
# Starts each broker with a password, access rules and TLS, and compares the memory
# of connections after use, and the CPU time of connections and messages.
#
#   secured.sh name=binary ...
#
# A name that begins with "mosquitto" is mosquitto, and any other is Lacewing. The
# first broker is compared with the others. These variables change the defaults:
#
#   ROUNDS   rounds of the CPU measurements (3)
#   PORT     first of the ports to listen on, two for each broker (21883)
#   MQLOAD   a build of mqload
set -euo pipefail
[ $# -gt 0 ] || { sed -n '2,12s/^# \{0,1\}//p' "$0" >&2; exit 2; }

brokers=("$@") pids=() rounds=${ROUNDS:-3} port=${PORT:-21883} mqload=${MQLOAD:-}
tmp=$(mktemp -d)
stop() {
	[ ${#pids[@]} = 0 ] || { kill "${pids[@]}"; wait "${pids[@]}"; } || true
	pids=()
}
trap 'stop; rm -rf "$tmp"' EXIT
[ -n "$mqload" ] || { mqload=$tmp/mqload; (cd "$(dirname "$0")" && go build -o "$mqload" .); }
ulimit -n "$(ulimit -Hn)"

# The password "secret", as mosquitto_passwd stores it with one round of SHA-512, and with 101 rounds of PBKDF2.
# shellcheck disable=SC2016
digest='$6$Nq/VBhC08KBbTdfM$fynvwnkh8bq7VkbXvW27GUwyEK7NybFvsaCPMNBrsr1F3TQK0bIegaGaux3IF4h4zgiFjhEYfglcI5SY7lmodQ==' \
	pbkdf2='$7$101$ciSWr/QBZEHvxp17$TAXGI0AeMQXeU6KI5yNX0S93WihjV7C3ixGmKnp8yjdsBB76wVy6n3y/wQSl5gf7kkIT6bmSy/K/nlWpgyVOPg=='
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=broker -keyout "$tmp/key.pem" -out "$tmp/cert.pem" 2>/dev/null

# Arguments: binary, directory, port, password hash. TLS has the next port.
start_mosquitto() {
	(umask 077; echo "mqload:$4" >"$2/passwords"; echo 'pattern readwrite %u/#' >"$2/acl")
	printf '%s\n' "user $(id -un)" "password_file $2/passwords" "acl_file $2/acl" 'log_type error' \
		'set_tcp_nodelay true' 'max_inflight_messages 32767' 'max_queued_messages 0' \
		"listener $3 127.0.0.1" "listener $(($3 + 1)) 127.0.0.1" "certfile $tmp/cert.pem" "keyfile $tmp/key.pem" >"$2/mosquitto.conf"
	"$1" -c "$2/mosquitto.conf" >"$2/log" 2>&1 &
	pids+=($!)
}

start_lacewing() {
	printf 'username,password_hash\nmqload,%s\n' "$4" >"$2/users.csv"
	echo '{allow, all, pubsub, ["%u/#"]}. {deny, all}.' >"$2/acl.conf"
	printf '%s\n' 'cluster.listen = off' 'mqtt.allow_anonymous = false' "mqtt.acl_file = $2/acl.conf" \
		"listener.tcp.external = 127.0.0.1:$3" "listener.ssl.external = 127.0.0.1:$(($3 + 1))" \
		"listener.ssl.external.certfile = $tmp/cert.pem" "listener.ssl.external.keyfile = $tmp/key.pem" \
		{listener.{tcp.internal,ws.external,wss.external},{management,dashboard}.listener.http}' = off' >"$2/lacewing.conf"
	"$1" -c "$2/lacewing.conf" -d "$2/data" >"$2/log" 2>&1 &
	pids+=($!)
	for _ in $(seq 100); do "$1" ctl -d "$2/data" health >/dev/null 2>&1 && break; sleep 0.2; done
	{ "$1" ctl -d "$2/data" users import "$2/users.csv" && "$1" ctl -d "$2/data" plugins load auth_username; } >>"$2/log" 2>&1 || { cat "$2/log" >&2; exit 1; }
}

# Arguments: index of the broker, 1 for TLS or 0, then arguments for mqload.
load() {
	"$mqload" -json -name "${brokers[$1]%%=*}" -addr "127.0.0.1:$((port + 2 * $1 + $2))" -tls="$2" -pid "${pids[$1]}" -password secret "${@:3}"
}

# Replaces all brokers with fresh ones whose user has the given hash, and has logged in before.
restart() {
	stop
	for i in "${!brokers[@]}"; do
		local kind=lacewing
		[[ ${brokers[i]} != mosquitto* ]] || kind=mosquitto
		"start_$kind" "${brokers[i]#*=}" "$(mktemp -d -p "$tmp")" $((port + 2 * i)) "$1"
		sleep 0.5
		load "$i" 0 visits:n=1 >"$tmp/login" || { cat "$tmp/login" >&2; exit 1; }
	done
	sleep 1
}

report() { printf '\n%s\n' "$1"; "$mqload" -report -base "${brokers[0]%%=*}" "$tmp/results"; rm "$tmp/results"; }

# Arguments: title, 1 for TLS or 0, scenario. A fault is recorded in the result.
memory() {
	local loads=()
	restart "$digest"
	for i in "${!brokers[@]}"; do
		load "$i" "$2" -settle 12s "$3" >>"$tmp/results" &
		loads+=($!)
	done
	wait "${loads[@]}" || true
	report "$1"
}

cpu() {
	for _ in $(seq "$rounds"); do
		for i in "${!brokers[@]}"; do load "$i" "$2" -d 0.7s -warmup 0.2s -settle 0s "$3" >>"$tmp/results" || true; done
	done
	report "$1"
}

memory 'Memory over TCP, after messages on 40 topics' 0 conns:n=10000,topics=40
memory 'Memory over TLS, after a message of 20 KB' 1 conns:n=3000,topics=1,size=20000
restart "$pbkdf2"
cpu 'Connect, subscribe and leave over TCP, with a hash from mosquitto 2.0' 0 visits
restart "$digest"
cpu 'Connect, subscribe and leave over TCP' 0 visits
cpu 'Connect, subscribe and leave over TLS' 1 visits:n=500
cpu 'QoS 1 messages of 64 bytes over TLS' 1 p2p:qos=1
cpu 'QoS 1 messages of 16 KB over TLS' 1 p2p:qos=1,size=16384,window=4
