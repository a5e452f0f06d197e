package impl

import (
	"context"
	"net/http"
	"strings"

	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/internal/audit"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// partialHeader lists the nodes that did not respond and are missing from a response.
const partialHeader = "X-Cluster-Partial"

// pendingHeader lists the nodes that have not confirmed a change of access.
const pendingHeader = "X-Cluster-Pending"

// staleHeader marks a response that may be based on stale metadata, because the cluster has no leader or a stored
// change has not been applied yet.
const staleHeader = "X-Cluster-Stale"

// endedHeader marks the response to a ban that has already expired and so has no effect.
const endedHeader = "X-Ban-Ended"

// caveatWriter adds the caveats of an operation to the headers of its response.
type caveatWriter struct {
	http.ResponseWriter
	caveats   *admin.Absent
	isNodeAPI bool // it does not report what a response omits
}

// WriteHeader implements [http.ResponseWriter]. Every API response sets its status explicitly.
func (c *caveatWriter) WriteHeader(status int) {
	h := c.Header()
	if names := c.caveats.Pending(); len(names) > 0 {
		h.Set(pendingHeader, strings.Join(names, ", "))
	}
	for _, text := range c.caveats.Warnings() {
		warn(c, text)
	}
	if !c.isNodeAPI {
		c.addOmissions(status)
	}
	c.ResponseWriter.WriteHeader(status)
}

func (c *caveatWriter) addOmissions(status int) {
	h := c.Header()
	if names := c.caveats.Names(); len(names) > 0 {
		h.Set(partialHeader, strings.Join(names, ", "))
	}
	isWorthRepeating := status == http.StatusServiceUnavailable || status == http.StatusOK && c.caveats.Unsettled()
	if isWorthRepeating && h.Get("Retry-After") == "" {
		h.Set("Retry-After", retryLeader)
	}
	if c.caveats.Stale() {
		h.Set(staleHeader, "true")
	}
	if c.caveats.Ended() {
		h.Set(endedHeader, "true")
	}
}

// Unwrap gives [http.ResponseController] access to the underlying writer.
func (c *caveatWriter) Unwrap() http.ResponseWriter { return c.ResponseWriter }

// confirmingWriter delays a response until the changes of access that its request has made are in effect on all reachable nodes. The
// metadata store records those changes in the request's context, so no operation can omit the wait.
type confirmingWriter struct {
	http.ResponseWriter
	ctx     context.Context
	cluster *admin.Cluster
	// mayAddFirstLogin marks a command of lacewing ctl on a node without logins. Other callers may need the default password for their next request.
	mayAddFirstLogin bool
}

// WriteHeader implements [http.ResponseWriter].
func (c *confirmingWriter) WriteHeader(status int) {
	if c.mayAddFirstLogin && c.cluster.Engine.HasLogins() {
		c.cluster.NoteFirstLogin(c.ctx)
	}
	if status/100 == 2 && raftstore.HasChange(c.ctx) {
		audit.Conclude(c.ctx)
	}
	admin.WarnPending(c.ctx, c.cluster.ConfirmAccess(c.ctx))
	c.ResponseWriter.WriteHeader(status)
}

// Unwrap gives [http.ResponseController] access to the underlying writer.
func (c *confirmingWriter) Unwrap() http.ResponseWriter { return c.ResponseWriter }
