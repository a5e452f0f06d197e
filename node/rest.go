package node

import (
	"net/http"
	"strings"

	"github.com/lacewing-mqtt/lacewing/internal/gate"
)

// mayRest reports whether the node's state lets it rest; see "Housekeeping" in DESIGN.md.
func (n *Node) mayRest() bool {
	isAlone := n.cluster == nil || n.meta.IsAlone()
	return isAlone && n.status().State == gate.Serving && !n.mgmt.services.Monitor.HasAlerts()
}

// wakeForRequests gives each request current metrics, and lets the polls see what it has changed. Health probes need neither. A scrape
// changes nothing, and comes too often to end the rest.
func (n *Node) wakeForRequests(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case isProbe(r), r.URL.Path == "/status":
		case r.URL.Path == "/metrics":
			n.engine.Scheduler().Poll()
			n.mgmt.services.Monitor.Refresh(n.backgroundCtx)
		default:
			n.engine.Wake()
			n.mgmt.services.Monitor.Refresh(n.backgroundCtx)
			defer n.engine.Scheduler().Wake()
			defer n.areListenersReviewed.Store(false)
		}
		next.ServeHTTP(w, r)
	})
}

func isProbe(r *http.Request) bool {
	return r.URL.Path == "/livez" || strings.HasPrefix(r.URL.Path, "/readyz")
}
