package node

import (
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/impl"
)

// accessCounters are the engine's counters of failed logins, failed access checks and sessions of other users. The
// metrics of the EMQ APIs have no place for them.
var accessCounters = []struct {
	metric     engine.Metric
	name, help string
}{
	{engine.AuthTimeout, "auth_timeouts", "Clients refused because an authenticator did not answer in time."},
	{engine.AuthQueueFull, "auth_queue_full", "Clients refused because too many were waiting for an authenticator."},
	{engine.AccessError, "access_errors", "Attempts to fetch access rules that ended with an error."},
	{engine.AccessTimeout, "access_timeouts", "Attempts to fetch access rules that timed out."},
	{engine.AccessQueueFull, "access_queue_full", "Attempts to fetch access rules that found the queue full."},
	{engine.AccessUnknown, "access_unknown", "Messages, subscriptions, wills and logins that failed because their access rules could not be fetched."},
	{engine.AccessFailOpen, "access_fail_open", "Times an unreachable source of access rules was skipped because of acl_fail_open."},
	{engine.SessionsRechecked, "sessions_rechecked", "Sessions that a client resumed under a different username."},
	{engine.SessionsOtherUser, "sessions_other_user_refused", "Clients refused because their client ID has a session of another user."},
}

// accessFigures returns accessCounters for /metrics.
func (n *Node) accessFigures() (out []impl.Figure) {
	values := n.engine.Metrics()
	for _, c := range accessCounters {
		out = append(out, impl.Figure{Name: "lacewing_" + c.name + "_total", Help: c.help, Counter: true, Value: float64(values[c.metric])})
	}
	return out
}
