package listen

import (
	"strings"

	"github.com/lacewing-mqtt/lacewing/impl"
)

// memoryPerHTTPConn is the part of the node's memory limit that permits one more connection to an HTTP listener. It is
// several times what a connection takes with the largest header.
const memoryPerHTTPConn = 8 * maxHeader

// roomForHTTP returns how many connections one HTTP listener may have without harming MQTT clients or the store.
func (s *Set) roomForHTTP() int {
	_, descriptors := s.o.Driver.MaxFiles()
	for _, l := range s.mqttListeners() {
		descriptors -= l.engine.Info().CurrentConnections
	}
	room := max(descriptors/3, 0)
	if memory := s.o.MemoryLimit(); memory > 0 {
		room = int(min(uint64(room), memory/memoryPerHTTPConn))
	}
	return room
}

// HTTPMetrics returns the load of the HTTP listeners.
func (s *Set) HTTPMetrics() (out []impl.Metric) {
	for _, l := range s.http.list("") {
		add := func(name, help string, value int64) {
			out = append(out, impl.Metric{
				Name: "lacewing_http_" + name, Help: help, Labels: map[string]string{"listener": l.name},
				Counter: strings.HasSuffix(name, "_total"), Value: float64(value),
			})
		}
		stats := l.limiter.Stats()
		add("connections", "Open connections of the HTTP listener.", int64(stats.Connections))
		add("connections_evicted_total", "Idle HTTP connections that were closed to make room for new ones.", stats.Evicted)
		add("requests_waiting", "HTTP requests that are waiting because max_clients others are in progress.", int64(stats.Waiting))
		add("requests_delayed_total", "HTTP requests that have had to wait.", stats.Delayed)
		add("requests_rejected_total", "HTTP requests that were not carried out because too many others were in progress.", stats.Rejected)
	}
	return out
}
