package testkit

import (
	"maps"
	"slices"
)

// DefaultGC belongs in the environment of a process whose memory a test measures or limits. The Makefile lets all other
// processes collect their garbage less often.
const DefaultGC = "GOGC=100"

// NodeSettings returns the settings of a node that is independent of the machine and of other tests, with the given
// settings on top. The node listens for MQTT over TCP, HTTP and its peers on free loopback ports.
func NodeSettings(more ...map[string]string) map[string]string {
	settings := map[string]string{
		"listener.tcp.external":    "127.0.0.1:0",
		"listener.tcp.internal":    "off",
		"listener.ssl.external":    "off",
		"listener.ws.external":     "off",
		"listener.wss.external":    "off",
		"cluster.listen":           "127.0.0.1:0",
		"management.listener.http": "127.0.0.1:0",
		"dashboard.listener.http":  "127.0.0.1:0",

		// An unstated default password would end with the first login.
		"dashboard.default_user.password": "public",

		// On two CPUs the default is one loop, which hides the races between the loops of an ordinary machine.
		"node.event_loops": "3",

		// The first reading comes after one interval, so the machine's load, memory and descriptor limit raise no alarm.
		"os_mon.cpu_check_interval": "24h",
		"os_mon.mem_check_interval": "24h",
		"vm_mon.check_interval":     "24h",
	}
	for _, m := range more {
		maps.Copy(settings, m)
	}
	return settings
}

// Pairs returns settings as sorted key=value strings.
func Pairs(settings map[string]string) []string {
	var pairs []string
	for _, key := range slices.Sorted(maps.Keys(settings)) {
		pairs = append(pairs, key+"="+settings[key])
	}
	return pairs
}

// SetFlags returns settings as the flags of a Lacewing process.
func SetFlags(settings map[string]string) []string {
	var flags []string
	for _, pair := range Pairs(settings) {
		flags = append(flags, "--set", pair)
	}
	return flags
}

// WithoutPassword removes the admin password from the result of [NodeSettings], for a node that gets it from a file or a variable.
func WithoutPassword(settings map[string]string) map[string]string {
	delete(settings, "dashboard.default_user.password")
	return settings
}
