package node

import (
	"context"
	"slices"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/impl"
	"github.com/lacewing-mqtt/lacewing/internal/membudget"
	"github.com/lacewing-mqtt/lacewing/node/internal/host"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/luahook"
)

// metrics returns the Prometheus metrics that the EMQ APIs have no place for.
func (n *Node) metrics() []impl.Metric {
	return slices.Concat(n.registryMetrics(), n.networkMetrics(), n.listeners.Metrics(), n.listeners.HTTPMetrics(), n.admissionMetrics(), n.authMetrics(), n.accessMetrics(), n.engineMetrics(), n.pluginMetrics(), n.ruleMetrics(), n.streamMetrics(), n.tenantMetrics(), n.connectorMetrics(), n.siteMetrics(), n.backupMetrics(), n.backlogMetrics(), decodingMetrics(), []impl.Metric{{
		Name: "lacewing_log_dropped_total", Help: "Log lines that were dropped because the log output was blocked, too slow or failing.",
		Counter: true, Value: float64(n.logging.Dropped()),
	}, {
		Name: "lacewing_memory_limit_bytes", Help: "Memory that the node may use, or 0 if that is unknown.", Value: float64(n.memory.Limit()),
	}, {
		Name: "lacewing_memory_live_bytes", Help: "Memory in use after the last garbage collection.", Value: float64(host.LiveMemory()),
	}, {
		Name: "lacewing_cluster_elections_total", Help: "Rounds of elections of the metadata's leader that this node has seen, including those without a winner.",
		Counter: true, Value: float64(n.meta.Elections()),
	}})
}

// decodingMetrics returns the load of the budgets for decoding.
func decodingMetrics() (all []impl.Metric) {
	for _, b := range membudget.All {
		waiting, delayed := b.Stats()
		labels := map[string]string{"kind": b.Name}
		all = append(all, impl.Metric{
			Name: "lacewing_decoding_waiting", Help: "Large inputs and responses that are waiting for memory.", Labels: labels, Value: float64(waiting),
		}, impl.Metric{
			Name: "lacewing_decoding_delayed_total", Help: "Large inputs and responses that have had to wait.", Labels: labels, Counter: true, Value: float64(delayed),
		})
	}
	return all
}

// pushedMetrics returns the metrics for a Prometheus push gateway.
func (n *Node) pushedMetrics(ctx context.Context) ([]byte, error) { return n.mgmt.server.Pushed(ctx) }

// engineCounters are the engine's counters of rejected clients and of lost or rejected messages.
var engineCounters = []struct {
	metric     engine.Metric
	name, help string
}{
	{engine.AuthTimeout, "auth_timeouts", "Clients rejected because an authenticator did not respond in time."},
	{engine.AuthQueueFull, "auth_queue_full", "Clients rejected because too many were waiting for an authenticator."},
	{engine.AccessError, "access_errors", "Attempts to fetch access rules that ended with an error."},
	{engine.AccessTimeout, "access_timeouts", "Attempts to fetch access rules that timed out."},
	{engine.AccessQueueFull, "access_queue_full", "Attempts to fetch access rules that found the queue full."},
	{engine.AccessUnknown, "access_unknown", "Messages, subscriptions, wills and logins that failed because their access rules could not be fetched."},
	{engine.AccessFailOpen, "access_fail_open", "Times an unreachable source of access rules was skipped because of acl_fail_open."},
	{engine.MessagesWithheld, "messages_withheld", "Messages that a subscription matched, but whose topic an access rule denies. They do not count as dropped."},
	{engine.SessionsRechecked, "sessions_rechecked", "Sessions that a client resumed under a different username."},
	{engine.SessionsOtherUser, "sessions_other_user_refused", "Clients rejected because their client ID has a session of another user."},
	{engine.HomeWaits, "sessions_home_waits", "Connection attempts that were asked to retry because the client's home node was down."},
	{engine.SessionsLost, "sessions_lost", "Clients that got an empty session because their home node stayed down."},
	{engine.MessagesLost, "messages_lost", "Queued messages that were lost because their session was replaced or their node was removed."},
	{engine.MemoryRejected, "messages_memory_rejected", "Messages rejected or dropped because the node was near its memory limit."},
	{engine.DelayedRejected, "messages_delayed_rejected", "Delayed messages rejected because too many were waiting."},
	{engine.MessagesUnconfirmed, "messages_unconfirmed", "QoS 1 and 2 messages accepted while subscriptions of other nodes may have been missing, as without a quorum."},
	{engine.SubscriptionsUnconfirmed, "subscriptions_unconfirmed", "SUBACKs that did not wait for unreachable nodes, because this node had no quorum."},
	{engine.SubscriptionsRefused, "subscriptions_refused", "Subscriptions refused because a node that is marked up did not acknowledge them."},
	{engine.RetainedIncomplete, "retained_incomplete", "Times this node became ready without all retained messages of another node, as with a full store."},
	{engine.TakeoversForced, "takeovers_forced", "Reconnects that dropped unacknowledged input of the previous connection, because it was still blocked after five seconds."},
	{engine.InputDropped, "input_dropped", "Unacknowledged messages that were read and then dropped, because the node ended their publisher's connection."},
	{engine.PublishesPostponed, "publishes_postponed", "Times a publisher was paused so that other clients could be served, because its messages have many receivers, or rules and validations are busy."},
	{engine.RetainedUntracked, "retained_untracked", "Outdated retained values that get no correction, because too many others await theirs."},
	{engine.OrderAbandoned, "order_abandoned", "Times this node let messages overtake earlier ones that were held up for too long."},
}

// authMetrics returns the load on each external authenticator and source of access rules.
func (n *Node) authMetrics() (out []impl.Metric) {
	for _, w := range n.engine.AuthWaits() {
		labels := map[string]string{"authenticator": w.Name}
		out = append(out,
			impl.Metric{Name: "lacewing_auth_asked", Help: "Logins that the authenticator is currently checking.", Labels: labels, Value: float64(w.Asked)},
			impl.Metric{Name: "lacewing_auth_queued", Help: "Logins that are queued for the authenticator.", Labels: labels, Value: float64(w.Queued)})
	}
	for _, w := range n.engine.AccessWaits() {
		labels := map[string]string{"source": w.Name}
		out = append(out,
			impl.Metric{Name: "lacewing_access_asked", Help: "Clients whose access rules are currently being fetched from the source.", Labels: labels, Value: float64(w.Asked)},
			impl.Metric{Name: "lacewing_access_queued", Help: "Clients that are queued for the source of access rules.", Labels: labels, Value: float64(w.Queued)})
	}
	return out
}

// admissionMetrics returns the load on each stage through which clients connect.
func (n *Node) admissionMetrics() (out []impl.Metric) {
	waiting, abandoned := map[string]float64{}, map[string]float64{}
	for _, stage := range n.engine.Admission().Monitor().Stages() {
		load := stage.Load()
		waiting[stage.Name] += float64(load.Waiting)
		abandoned[stage.Name] += float64(load.Abandoned)
	}
	for name := range waiting {
		labels := map[string]string{"stage": name}
		out = append(out,
			impl.Metric{Name: "lacewing_admission_waiting", Help: "Connecting clients that wait at the stage.", Labels: labels, Value: waiting[name]},
			impl.Metric{
				Name: "lacewing_admission_abandoned_total", Help: "Attempts that the stage did not serve, because the client gave up or was turned away.",
				Labels: labels, Counter: true, Value: abandoned[name],
			})
	}
	return out
}

func (n *Node) engineMetrics() (out []impl.Metric) {
	values := n.engine.Metrics()
	for _, c := range engineCounters {
		out = append(out, impl.Metric{Name: "lacewing_" + c.name + "_total", Help: c.help, Counter: true, Value: float64(values[c.metric])})
	}
	for r, h := range n.engine.DeliveryTimes() {
		out = append(out, impl.Metric{
			Name: "lacewing_delivery_seconds", Help: "Time from the arrival of a message on this node to its acknowledgment, without the time that a client or node was offline. Sampled under load.",
			Labels: map[string]string{"receiver": engine.Receiver(r).String()}, Value: h.Seconds, Buckets: h.Buckets, Count: h.Count,
		})
	}
	backlogs := n.engine.Backlogs()
	return append(out,
		impl.Metric{Name: "lacewing_backlog_bytes", Help: "Input of paused clients that has been read and waits for its turn.", Value: float64(backlogs.Bytes)},
		impl.Metric{Name: "lacewing_connections_ending", Help: "Connections that the client has ended, but that still have a backlog.", Value: float64(backlogs.Ended)})
}

// pluginMetrics reports whether plugins can reach what they depend on, and counts the failures of scripts.
func (n *Node) pluginMetrics() (out []impl.Metric) {
	for _, p := range n.plugins.List() {
		if p.Health || len(p.Outages) > 0 {
			out = append(out, impl.Metric{
				Name: "lacewing_plugin_away", Help: "Servers and other dependencies of the plugin that are unavailable. A plugin that failed to start counts as one.",
				Labels: map[string]string{"plugin": p.Name}, Value: float64(len(p.Outages)),
			})
		}
	}
	running, _ := n.plugins.Running(luahook.Name)
	if scripts, ok := running.(*luahook.Scripts); ok {
		for file, failures := range scripts.Failures() {
			out = append(out, impl.Metric{
				Name: "lacewing_script_failures_total", Help: "Calls of the Lua script that raised an error, exceeded a limit or returned an invalid value.",
				Counter: true, Labels: map[string]string{"script": file}, Value: float64(failures),
			})
		}
	}
	return out
}

// connectorMetrics returns the metrics of web hooks and bridges.
func (n *Node) connectorMetrics() (out []impl.Metric) {
	for _, c := range n.plugins.Connectors() {
		add := func(name, help string, counter bool, v int64) {
			out = append(out, impl.Metric{
				Name: "lacewing_connector_" + name, Help: help, Counter: counter, Value: float64(v),
				Labels: map[string]string{"kind": c.Kind, "name": c.Name},
			})
		}
		var running, failing int64
		switch c.State {
		case plugins.StateRunning:
			running = 1
		case plugins.StateAway:
			failing = 1
		}
		add("failing", "1 while the connector on this node tries to use the remote system and fails, otherwise 0.", false, failing)
		add("running", "1 while the web hook or bridge on this node can reach the remote system, otherwise 0.", false, running)
		add("queue", "Messages or events queued on this node.", false, int64(c.Queue))
		add("queue_bytes", "Size of the messages or events that are queued or not yet acknowledged, in bytes.", false, c.QueueBytes)
		var age time.Duration
		if !c.Oldest.IsZero() {
			age = max(n.engine.ClusterTime(time.Now()).Sub(c.Oldest), 0)
		}
		add("queue_age_seconds", "Age of the oldest message or event that is queued or not yet acknowledged on this node, or 0.", false, int64(age/time.Second))
		add("sent_total", "Messages or events that the remote system has accepted.", true, c.Sent)
		add("ignored_total", "Rows that a database has accepted without storing them, as with ON CONFLICT DO NOTHING.", true, c.Ignored)
		add("received_total", "Messages received over a bridge.", true, c.Received)
		add("dropped_total", "Messages, events or rows that were lost, for example because the queue was full.", true, c.Dropped)
		add("dead_letters", "Dead letters stored on this node.", false, int64(c.DeadLetters))
		add("dead_letters_total", "Messages, events or rows that became dead letters.", true, c.DeadLettered)
		add("late_total", "Messages sent out of order because they were queued before the bridge moved to another node.", true, c.Late)
	}
	return out
}
