package impl

import (
	"encoding/json"
	"net/http"
	"strings"

	v3 "github.com/lacewing-mqtt/lacewing/impl/v3"
	"github.com/lacewing-mqtt/lacewing/internal/caller"
)

// page serves the paths outside the APIs: the console, health checks and metrics.
func (s *Server) page(k Kind, w http.ResponseWriter, r *http.Request) {
	if k == Dashboard && s.console.serve(w, r) {
		return
	}
	if k == Dashboard && r.URL.Path == mqttPath && s.o.MQTT != nil {
		s.serveMQTT(w, r)
		return
	}
	if r.Method == http.MethodGet || r.Method == http.MethodHead {
		switch r.URL.Path {
		case "/": // the index that v2 documents; dashboard listeners serve the console here
			w.Header().Set("Content-Type", "application/json")
			_, _ = w.Write(indexV2()) // the client may have disconnected
			return
		case "/status":
			writeText(w, http.StatusOK, s.statusText())
			return
		case "/livez":
			writeReady(w, s.o.Live())
			return
		case "/readyz": // ready for MQTT clients
			writeReady(w, s.o.Ready())
			return
		case "/readyz/role": // ready as a server or as a tiebreaker
			writeReady(w, s.o.ReadyForRole())
			return
		case "/readyz/changes": // ready for metadata changes
			writeReady(w, s.o.Changes())
			return
		case "/metrics":
			if s.authorizeMetrics(k, w, r) {
				s.metrics.ServeHTTP(w, r)
			}
			return
		}
	}
	writeText(w, http.StatusNotFound, v3.NotFound)
}

// statusText is the response to /status. Clients look for the word "running". The application name before it follows the
// prefix of the node name.
func (s *Server) statusText() string {
	name, app := s.o.Admin.Cluster.NodeName(), "emqx"
	if strings.HasPrefix(name, "emq@") {
		app = "emqttd"
	}
	return "Node " + name + " is started\n" + app + " is running"
}

func writeReady(w http.ResponseWriter, err error) {
	if err != nil {
		w.Header().Set("Retry-After", retryLeader)
		writeText(w, http.StatusServiceUnavailable, err.Error())
		return
	}
	writeText(w, http.StatusOK, "ok")
}

// scrapeMetrics stands for /metrics, which is in no OpenAPI document.
var scrapeMetrics = &operation{id: "scrape_metrics", role: caller.Viewer}

// authorizeMetrics accepts requests from localhost, and from admin users and API keys that may read. For any other
// request it writes the error response and returns false.
func (s *Server) authorizeMetrics(k Kind, w http.ResponseWriter, r *http.Request) bool {
	if k == Control || origin(r).IsLoopback() {
		return true
	}
	c := call{op: scrapeMetrics}
	var ok bool
	if c.actor, ok = s.authenticate(k, anyAccount, w, r, nil, nil); !ok {
		return false
	}
	_, reason := c.admit()
	if reason != "" {
		s.deny(c, w, r, reason)
	}
	return reason == ""
}

// rootPaths builds the response to GET / that v2 documents.
func rootPaths(ops *operations) ([]byte, error) {
	var paths []string
	for path := range ops.paths() {
		// Only this list calls the parameter node_name.
		paths = append(paths, ops.prefix[1:]+strings.Replace(path, "{node}", "{node_name}", 1))
	}
	return json.Marshal(map[string][]string{"paths": paths})
}
