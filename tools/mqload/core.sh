#!/bin/bash
# Runs the core scenarios against each broker, and prints Markdown tables of CPU
# time per message: five rounds with 64-byte payloads, and then one round each with
# 20, 1024 and 4096 bytes and with MQTT 5.
#
#   core.sh [flags of sidebyside.sh, except -o] name=host:port:pid ...
#
# The first broker is compared with the others.
set -euo pipefail

# Arguments: title, payload size, window of the p2p scenarios, then arguments for sidebyside.sh.
table() {
	local size=$2 window=$3 scenarios
	printf '\n%s\n\n' "$1"
	scenarios=$(sed "s/\$/,size=$size/" <<-END
		p2p:qos=0,window=$window
		p2p:qos=1,window=$window
		p2p:qos=2,window=$window
		p2p:qos=0,n=200,window=1
		fanout:qos=0,n=100
		fanout:qos=1,n=100
		fanout:qos=0,n=1000,window=8
		fanin:qos=0
		shared:qos=1
		wildcard:qos=0
	END
	)
	"$(dirname "$0")/sidebyside.sh" -m -t -s "$scenarios" "${@:4}"
}

table "64 bytes" 64 32 -r 5 "$@"
table "20 bytes" 20 32 -r 1 "$@"
table "1024 bytes" 1024 32 -r 1 "$@"
table "4096 bytes" 4096 8 -r 1 "$@"
table "MQTT 5, 64 bytes" 64 32 -r 1 -v 5 "$@"
