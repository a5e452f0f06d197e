package node

import (
	"maps"
	"slices"

	"github.com/lacewing-mqtt/lacewing/impl"
	"github.com/lacewing-mqtt/lacewing/plugins/rules"
)

// This file has the metrics of single subjects, which Node.metrics joins.

// accessMetrics returns the metrics of the access rules and of revocation.
func (n *Node) accessMetrics() []impl.Metric {
	revoked := n.engine.Revocations()
	var firstDue int64
	for _, c := range n.crls.All() {
		if due := c.Lists().NextUpdate(); !due.IsZero() && (firstDue == 0 || due.Unix() < firstDue) {
			firstDue = due.Unix()
		}
	}
	return []impl.Metric{
		{Name: "lacewing_crl_next_update_timestamp_seconds", Help: "When the first of the node's certificate revocation lists expires, as a Unix time, or 0 if there is none.", Value: float64(firstDue)},
		{Name: "lacewing_access_rules_version", Help: "Version of the cluster's access rules that this node uses, or 0 if it uses its ACL file.", Value: float64(n.access.RulesInEffect().Version)},
		{Name: "lacewing_subscriptions_revoked_total", Help: "Subscriptions that were suspended because the access rules deny them.", Counter: true, Value: float64(revoked.Subscriptions)},
		{Name: "lacewing_access_check_delay_seconds", Help: "How long the oldest check of subscriptions has been waiting for a backend. Withdrawn rights end that much later.", Value: n.engine.AccessCheckDelay().Seconds()},
		{Name: "lacewing_clients_revoked_total", Help: "Clients that were disconnected because of a deleted user, a changed password or superuser flag, a revoked certificate or a ban.", Counter: true, Value: float64(revoked.Clients)},
	}
}

// ruleMetrics returns the counters of each rule and validation. Sinks are reported as connectors.
func (n *Node) ruleMetrics() (out []impl.Metric) {
	e := rules.Of(n.plugins)
	if e == nil {
		return nil
	}
	stats := e.Stats("")
	for _, name := range slices.Sorted(maps.Keys(stats)) {
		s, labels, actions := stats[name], map[string]string{"rule": name}, rules.ActionStats{}
		for _, a := range s.Actions {
			actions.Succeeded, actions.Failed = actions.Succeeded+a.Succeeded, actions.Failed+a.Failed
		}
		add := func(metric, help string, v int64) {
			out = append(out, impl.Metric{Name: metric, Help: help, Counter: true, Labels: labels, Value: float64(v)})
		}
		add("lacewing_rule_matched_total", "Messages and events that matched the rule's FROM clause.", s.Matched)
		add("lacewing_rule_passed_total", "Messages and events for which the rule yielded rows.", s.Passed)
		add("lacewing_rule_failed_total", "Messages and events on which the rule's statement failed.", s.Failed)
		add("lacewing_rule_rows_total", "Rows that the rule has yielded.", s.Rows)
		add("lacewing_rule_refused_total", "Messages rejected because there was no room for the rule's rows.", s.Refused)
		add("lacewing_rule_actions_succeeded_total", "Rows that the rule's actions have queued, republished or logged.", actions.Succeeded)
		add("lacewing_rule_actions_failed_total", "Rows that an action of the rule could not queue or republish.", actions.Failed)
		add("lacewing_rule_dead_letters_dropped_total", "Dead letters of the rule that were dropped for lack of room.", s.DeadLettersDropped)
	}
	for _, v := range e.Validations() {
		labels := map[string]string{"validation": v.Name}
		out = append(out,
			impl.Metric{Name: "lacewing_validation_passed_total", Help: "Messages whose payload matched the validation's schema.", Counter: true, Labels: labels, Value: float64(v.Passed)},
			impl.Metric{Name: "lacewing_validation_failed_total", Help: "Messages whose payload did not match the validation's schema.", Counter: true, Labels: labels, Value: float64(v.Failed)})
	}
	return out
}

// streamMetrics returns the sizes of the streams whose home is this node, and this node's readers and queries.
func (n *Node) streamMetrics() (out []impl.Metric) {
	add := func(metric, help, stream string, counter bool, v int64) {
		out = append(out, impl.Metric{Name: metric, Help: help, Counter: counter, Labels: map[string]string{"stream": stream}, Value: float64(v)})
	}
	streams := n.engine.Streams()
	for _, s := range streams.Local() {
		add("lacewing_stream_messages", "Messages in the stream. Only its home node reports them.", s.Name, false, s.Messages)
		add("lacewing_stream_bytes", "Size of the stream's topics, payloads and properties. Only its home node reports it.", s.Name, false, s.Bytes)
	}
	readers := streams.Readers()
	names := sortedKeys(readers)
	for _, d := range streams.Definitions() {
		if _, listed := readers[d.Name]; !listed {
			names = append(names, d.Name)
		}
	}
	for _, name := range names {
		add("lacewing_stream_readers", "Replay subscriptions to the stream on this node.", name, false, readers[name].Readers)
		add("lacewing_stream_gaps_total", "Times that the stream may have missed messages while it was on this node, or removed messages before a reader on this node had reached them.", name, true, readers[name].Gaps)
	}
	running, refused := n.mgmt.services.Streams.QueryStats()
	return append(out,
		impl.Metric{Name: "lacewing_streams", Help: "Streams that are defined on this node.", Value: float64(len(streams.Definitions()))},
		impl.Metric{Name: "lacewing_stream_queries", Help: "Queries and exports of streams that this node is running.", Value: float64(running)},
		impl.Metric{Name: "lacewing_stream_queries_refused_total", Help: "Queries of streams that were refused because too many were running.", Counter: true, Value: float64(refused)})
}

// tenantMetrics returns the usage of each tenant on this node.
func (n *Node) tenantMetrics() []impl.Metric {
	all := n.engine.TenantUsage()
	out := []impl.Metric{{Name: "lacewing_tenants", Help: "Tenants that this node knows.", Value: float64(len(all))}}
	for _, u := range all {
		labels := map[string]string{"tenant": u.Name}
		add := func(name, help string, counter bool, v int64) {
			out = append(out, impl.Metric{Name: name, Help: help, Counter: counter, Labels: labels, Value: float64(v)})
		}
		add("lacewing_tenant_connections", "Connected clients of the tenant on this node.", false, u.Connections)
		add("lacewing_tenant_sessions", "Sessions of the tenant on this node.", false, u.Sessions)
		add("lacewing_tenant_subscriptions", "Subscriptions of the tenant on this node.", false, u.Subscriptions)
		add("lacewing_tenant_retained", "Retained messages of the tenant. Every node has a copy of them.", false, u.Retained)
		add("lacewing_tenant_storage_bytes", "Storage that the tenant uses on this node, as counted for max_storage.", false, u.StorageBytes)
		add("lacewing_tenant_messages_in_total", "Messages that this node has received from the tenant's clients.", true, u.MessagesIn)
		add("lacewing_tenant_messages_out_total", "Messages that this node has sent to the tenant's clients.", true, u.MessagesOut)
		add("lacewing_tenant_bytes_in_total", "Bytes that this node has received from the tenant's clients.", true, u.BytesIn)
		add("lacewing_tenant_bytes_out_total", "Bytes that this node has sent to the tenant's clients.", true, u.BytesOut)
		add("lacewing_tenant_dropped_total", "Messages for the tenant's clients that this node has dropped, or that have expired.", true, u.Dropped)
		add("lacewing_tenant_rejected_total", "Requests that a quota of the tenant has refused on this node.", true, u.Rejected)
	}
	return out
}

func (n *Node) backupMetrics() []impl.Metric {
	s := n.mgmt.services.Backups.Stats()
	count := func(result string, v int64) impl.Metric {
		return impl.Metric{
			Name: "lacewing_backups_total", Help: "Full backups that this node was asked for, by result.",
			Labels: map[string]string{"result": result}, Counter: true, Value: float64(v),
		}
	}
	inProgress := 0.0
	if s.InProgress {
		inProgress = 1
	}
	return []impl.Metric{count("complete", s.Complete), count("partial", s.Partial), count("failed", s.Failed), {
		Name: "lacewing_backup_last_success_timestamp_seconds", Value: float64(s.LastComplete),
		Help: "Unix time of the last complete full backup, or 0 if there was none since this node started.",
	}, {
		Name: "lacewing_backup_in_progress", Help: "1 while this node takes part in a full backup or its restore.", Value: inProgress,
	}}
}

// backlogMetrics returns the Prometheus metrics of the queues on disk, and of the disk space besides the node's own data.
func (n *Node) backlogMetrics() []impl.Metric {
	s := n.engine.Backlog().Stats()
	st, _ := n.engine.StoreStats() // the statistics are valid even if the store is failing
	gauge := func(name, help string, v int64) impl.Metric {
		return impl.Metric{Name: "lacewing_store_" + name, Help: help, Value: float64(v)}
	}
	counter := func(name, help string, v int64) impl.Metric {
		m := gauge(name+"_total", help, v)
		m.Counter = true
		return m
	}
	return []impl.Metric{
		gauge("queue_memory_bytes", "Memory that queues may use before their messages move to disk, or 0 while they cannot.", s.Memory),
		gauge("pages", "Pages of queued messages.", int64(s.Pages)),
		gauge("pages_borrowed", "Pages of sessions that have moved here, which are still on their previous node.", int64(s.Borrowed)),
		gauge("pages_lent", "Pages of sessions that have moved away, which their new node has not copied yet.", int64(s.Lent)),
		gauge("page_file_bytes", "Size of this node's own page files.", st.PageBytes),
		gauge("page_live_bytes", "Bytes of those files that hold queued messages.", s.LiveBytes),
		gauge("reserved_bytes", "Disk space that the store has allocated for future writes, including its spare files.", st.Reserved),
		gauge("copies_bytes", "Disk space of the copies that this node stores for other nodes.", n.copiesBytes()),
		counter("messages_paged_out", "Queued messages that have moved from memory to disk.", s.PagedOut),
		counter("messages_paged_in", "Queued messages that have returned from disk.", s.PagedIn),
		counter("page_written_bytes", "Bytes written to page files, including merges and compactions.", s.WrittenBytes),
		counter("page_failures", "Failed attempts to read or write pages.", s.Failures),
	}
}

// registryMetrics returns the registry's Prometheus metrics.
func (n *Node) registryMetrics() []impl.Metric {
	if n.registry == nil {
		return nil
	}
	s := n.registry.Stats()
	arriving, leaving := n.engine.Moves()
	gauge := func(name, help string, v int64) impl.Metric {
		return impl.Metric{Name: "lacewing_registry_" + name, Help: help, Value: float64(v)}
	}
	counter := func(name, help string, v int64) impl.Metric {
		f := gauge(name+"_total", help, v)
		f.Counter = true
		return f
	}
	return []impl.Metric{
		gauge("epoch", "Epoch of the liveness table, which records which nodes are up.", int64(s.Epoch)),
		gauge("entries", "Clients whose home node this node tracks as a shard's owner or backup owner.", s.Entries),
		gauge("unsettled", "Claims that this node has granted and that are not settled yet.", s.Unsettled),
		gauge("outbox", "Registry reports queued for other nodes.", s.Outbox),
		gauge("unready_shards", "Shards that are still loading sessions from other nodes.", s.Unready),
		gauge("unsure_shards", "Shards owned by this node for which some member has not reported its sessions, usually because it is down.", s.Unsure),
		gauge("transfer_bytes", "Memory for the messages that this node and its guests forward for moving sessions. Further moves wait while it is high.", n.engine.TransferStats().Bytes),
		gauge("wills_waiting", "Pending wills of clients whose node is down.", s.Waiting),
		counter("claims", "Claims granted for clients of this node.", s.Claims),
		counter("claims_refused", "Claims for clients of this node that failed or timed out.", s.Refused),
		counter("claims_alone", "Clients accepted without a claim because this node had no quorum.", s.Alone),
		counter("grants", "Claims that this node granted as a shard's owner.", s.Granted),
		counter("grants_busy", "Claims that this node asked to retry because the client ID or its shard was busy.", s.Busy),
		counter("grants_lapsed", "Granted claims that expired without being settled.", s.Lapsed),
		counter("wills_published", "Wills published for clients whose node is down.", s.Published),
		counter("wills_too_large", "Wills that were too large to replicate to another node.", s.LargeWills),
		counter("discards_sent", "Orders sent to discard an outdated session.", s.Discards),
		counter("discarded", "Sessions discarded because the client has a newer session on another node.", s.Discarded),
		counter("pulled", "Registry entries loaded from home nodes after shards were reassigned.", s.Pulled),
		counter("overflows", "Times a report queue overflowed, which forces a full resynchronization.", s.Overflows),
		counter("failed_calls", "Failed registry calls to other nodes.", s.FailedCalls),
		gauge("sessions_arriving", "Sessions that have moved to this node and still receive messages through their previous node.", int64(arriving)),
		gauge("sessions_leaving", "Sessions that have moved away and for which this node still forwards messages.", int64(leaving)),
		counter("homes_lost", "Clients that got an empty session because their home node was down.", n.engine.LostHomes()),
	}
}

// networkMetrics returns the Prometheus metrics of the network to each other member of the cluster.
func (n *Node) networkMetrics() (all []impl.Metric) {
	status, _ := (*members)(n).Status() // without a cluster, there are no members
	listed := map[string]bool{}         // a node that is being replaced appears twice, and a duplicate series would fail the scrape
	for _, m := range status.Members {
		k := m.Network
		if k == nil || listed[m.Name] {
			continue
		}
		listed[m.Name] = true
		add := func(name, help string, counter bool, value float64) {
			all = append(all, impl.Metric{Name: "lacewing_peer_" + name, Help: help, Labels: map[string]string{"peer": m.Name}, Counter: counter, Value: value})
		}
		add("sent_bytes_total", "Bytes sent to another node.", true, float64(k.SentBytes))
		add("received_bytes_total", "Bytes received from another node.", true, float64(k.ReceivedBytes))
		add("queue_age_seconds", "How long messages or journal entries have been waiting for another node's acknowledgment.", false, k.QueueAgeMs/1000)
		if k.RoundTripMs != nil {
			add("round_trip_seconds", "Duration of the last heartbeat to another node. Absent while heartbeats fail.", false, *k.RoundTripMs/1000)
		}
		if k.ClockOffsetMs != nil {
			add("clock_offset_seconds", "How far another node's clock is ahead.", false, *k.ClockOffsetMs/1000)
		}
	}
	return all
}

// siteMetrics returns the totals of the sites, if the node is a hub.
func (n *Node) siteMetrics() (all []impl.Metric) {
	t, isHub := n.mgmt.services.Sites.Totals()
	if !isHub {
		return nil
	}
	const scope = " Each node has the value of the whole cluster."
	for state, count := range map[string]int{"ok": t.Ok, "behind": t.Behind, "silent": t.Silent, "broken": t.Broken, "ignored": t.Ignored} {
		all = append(all, impl.Metric{Name: "lacewing_sites", Help: "Sites that have a report, by state." + scope, Labels: map[string]string{"state": state}, Value: float64(count)})
	}
	return append(all,
		impl.Metric{Name: "lacewing_sites_queued_messages", Help: "Messages that are queued at the sites, by their current reports." + scope, Value: float64(t.Queue)},
		impl.Metric{Name: "lacewing_sites_queue_age_seconds", Help: "Age of the oldest queued message in a current report of a site." + scope, Value: float64(t.QueueAge)})
}
