package diagnosis

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	nodeapi "github.com/lacewing-mqtt/lacewing/gen/node"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/diagnosis/events"
	"github.com/lacewing-mqtt/lacewing/impl/diagnosis/internal/disk"
	"github.com/lacewing-mqtt/lacewing/impl/internal/conv"
	"github.com/lacewing-mqtt/lacewing/internal/alarm"
	"github.com/lacewing-mqtt/lacewing/internal/audit"
	"github.com/lacewing-mqtt/lacewing/internal/gate"
)

// askAlerts is the query for the alerts of one node.
const askAlerts admin.Query[struct{}, api.Troubles] = "troubles"

// noQuorumAlert names the alert of a store that cannot replicate. Its kind is "alarm", but its alarm is store_failed.
const noQuorumAlert = "replication_no_quorum"

// Alert thresholds.
const (
	longWait           = 30 * time.Second       // a message has been queued this long for a client that was connected throughout
	soonEmpty          = 5 * time.Minute        // a queue that will drain within this time raises no alert
	slowAck            = 10 * time.Second       // a client that acknowledges more slowly is slow itself, not the victim of a flood
	longHeld           = time.Minute            // a member of a share group has not acknowledged a message for this long
	floodRate          = 1000                   // per second from one client to one topic, if that is also half of all traffic
	repeatThreshold    = 5                      // reconnects, rejected logins or denied topics within repeatWindow
	slowSync           = 100 * time.Millisecond // average duration of a disk sync
	certificateWarning = 14 * 24 * time.Hour
	freeShare          = 0.05 // the disk is almost full if less than this share and less than freeBytes are free
	freeBytes          = 5 << 30
	linger             = 25 * time.Second // intermittent alerts stay listed for two more rounds
	fewClients         = 5                // more clients with the same alert are reported as one row
)

// order sorts alerts of equal severity so that likely causes come before their effects.
var order = []api.TroubleKind{
	api.TroubleKindNodeAway, api.TroubleKindNoMajority, api.TroubleKindDiskFault, api.TroubleKindDiskFull, api.TroubleKindDiskSlow, api.TroubleKindMemoryHigh, api.TroubleKindCertificateEnds, api.TroubleKindPluginUnhealthy,
	api.TroubleKindBusyTopic, api.TroubleKindSlowConsumer, api.TroubleKindQueueFull, api.TroubleKindReconnects, api.TroubleKindRefusedLogins, api.TroubleKindRefusedTopics, api.TroubleKindAlarm, api.TroubleKindDefaultPassword,
}

var severities = []api.TroubleSeverity{api.Critical, api.Warning, api.Notice}

type numbers = map[string]float64

// trackedAlert is an alert with the time of the last round that found it.
type trackedAlert struct {
	api.Trouble
	seen time.Time
}

// keyOf returns a key that is equal for two reports of the same alert.
func keyOf(t *api.Trouble) string {
	problem := ""
	if t.Kind == api.TroubleKindPluginUnhealthy { // one plugin can have several, such as one for each sink
		problem, _, _ = strings.Cut(t.Message, ": ")
	}
	return strings.Join([]string{string(t.Kind), conv.Deref(t.ClientId), conv.Deref(t.Username), conv.Deref(t.Topic), conv.Deref(t.Name), conv.Deref(t.Node), problem}, "\x00")
}

// lingering are the kinds of alerts that tend to come and go between rounds.
var lingering = map[api.TroubleKind]bool{api.TroubleKindSlowConsumer: true, api.TroubleKindQueueFull: true, api.TroubleKindBusyTopic: true}

// detectAlerts computes this node's alerts at the end of a round.
func (m *Monitor) detectAlerts(now *round, last *round) []api.Trouble {
	at := now.ended
	if offset := m.clock.Offset(); offset != m.knownOffset { // the wall clock was stepped
		for key, t := range m.known {
			t.Since = t.Since.Add(time.Duration(offset - m.knownOffset))
			m.known[key] = t
		}
		m.knownOffset = offset
	}
	var found []api.Trouble
	found = append(found, m.disk(now, last)...)
	found = append(found, m.certificates(at)...)
	floods := now.floods(last)
	for _, x := range floods {
		found = append(found, api.Trouble{
			Kind: api.TroubleKindBusyTopic, Severity: api.Warning, Topic: &x.Topic, ClientId: x.Publisher,
			Message: fmt.Sprintf("One client is publishing %.0f messages per second to one topic, %.0f%% of all traffic.", x.Messages*conv.Deref(x.Share), 100*x.Messages/max(now.in, x.Messages)),
			Figures: numbers{"messages": x.Messages, "bytes": x.Bytes, "all_messages": now.in},
		})
	}
	found = append(found, m.slowClients(now, floods)...)
	found = addHeldJobs(found, now)
	found = append(found, m.repeatAlerts(at)...)

	summarized := map[api.TroubleKind]bool{} // kinds that are reported as one row for many clients
	next := make(map[string]trackedAlert, len(found))
	for _, t := range found {
		if t.Node == nil {
			t.Node = &m.o.Node
		}
		key := keyOf(&t)
		if old, there := m.known[key]; there {
			t.Since = old.Since
		} else if t.Since.IsZero() {
			t.Since = at
		}
		t.Since = t.Since.UTC()
		next[key] = trackedAlert{t, at}
		summarized[t.Kind] = summarized[t.Kind] || t.Figures["clients"] > 0
	}
	for key, old := range m.known {
		if _, there := next[key]; !there && lingering[old.Kind] && at.Sub(old.seen) <= linger && !summarized[old.Kind] && old.Figures["clients"] == 0 {
			next[key] = old
		}
	}
	m.known = next
	out := make([]api.Trouble, 0, len(next))
	for _, t := range next {
		out = append(out, t.Trouble)
	}
	worstFirst(out)
	return out
}

func worstFirst(list []api.Trouble) {
	slices.SortFunc(list, func(a, b api.Trouble) int {
		return cmp.Or(cmp.Compare(slices.Index(severities, a.Severity), slices.Index(severities, b.Severity)),
			cmp.Compare(slices.Index(order, a.Kind), slices.Index(order, b.Kind)), a.Since.Compare(b.Since), cmp.Compare(keyOf(&a), keyOf(&b)))
	})
}

// activeAlerts returns the alerts of the last round together with those for the active alarms and for recent drops.
func (m *Monitor) activeAlerts() []api.Trouble {
	found := m.latest.Load().alerts
	out := m.addOverflowAlerts(append(m.alarms(m.o.Engine.Alarms().List(), found), found...))
	if slices.ContainsFunc(out, func(t api.Trouble) bool {
		return conv.Deref(t.Name) == alarm.DiskHung.ID() && conv.Deref(t.Node) == m.o.Node
	}) {
		// The node has no quorum because of its own disk, and this alert would blame the other nodes.
		out = slices.DeleteFunc(out, func(t api.Trouble) bool { return conv.Deref(t.Name) == noQuorumAlert })
	}
	worstFirst(out)
	return out
}

// explainsCPULoad reports whether an alert accounts for high CPU usage: a message flood or a connection storm.
func explainsCPULoad(t api.Trouble) bool {
	return t.Kind == api.TroubleKindBusyTopic ||
		(t.Kind == api.TroubleKindReconnects || t.Kind == api.TroubleKindRefusedLogins) && t.Figures["clients"] > 0
}

// alarms converts alarms to alerts, as their definitions say. sampled are the alerts of the last
// round.
func (m *Monitor) alarms(raised []engine.Alarm, sampled []api.Trouble) (found []api.Trouble) {
	var hidden []*alarm.Definition
	for _, a := range raised {
		if d, subject := alarm.Lookup(a.ID); d.Scope != alarm.SubjectNode || subject == m.o.Node {
			hidden = append(hidden, d.Hides...)
		}
	}
	for _, a := range raised {
		switch d, subject := alarm.Lookup(a.ID); {
		case d == alarm.NotServing && m.o.Status().Cause == gate.Inheriting: // no other alarm says what a new node lacks
			found = append(found, m.AlertOf(a))
		case slices.Contains(hidden, d):
		case d.Sampled != nil && d.Sampled(subject):
		case d.Scope == alarm.Machine && !m.activity.remoteSeen.Load():
		case d == alarm.CPUHighWatermark && slices.ContainsFunc(sampled, explainsCPULoad):
		case d == alarm.StoreNearlyFull && hasKind(sampled, api.TroubleKindDiskFull):
		default:
			found = append(found, m.AlertOf(a))
		}
	}
	return found
}

// AlertOf returns the alert of an alarm.
func (m *Monitor) AlertOf(a engine.Alarm) api.Trouble {
	d, subject := alarm.Lookup(a.ID)
	t := api.Trouble{
		Kind: api.TroubleKind(d.Alert), Severity: api.Warning, Since: a.RaisedAt.UTC(), Node: &m.o.Node, Figures: numbers{},
		Message: admin.Sentence(a.Title, a.Summary),
	}
	if now := m.o.Now().UTC(); t.Since.After(now) { // raised before the wall clock was set back
		t.Since = now
	}
	switch {
	case a.Severity == alarm.Critical, a.Severity == alarm.Error, d == alarm.MemoryLimit:
		t.Severity = api.Critical
	case a.Severity == alarm.Notice:
		t.Severity = api.Notice
	}
	if d.Scope == alarm.SubjectNode {
		t.Node = &subject
	}
	switch t.Kind {
	case api.TroubleKindAlarm:
		t.Name = &a.ID
	case api.TroubleKindDiskFault: // the name tells it from the alert that sampling finds
		t.Name = new(d.ID())
	case api.TroubleKindPluginUnhealthy:
		plugin, _, _ := strings.Cut(subject, ".")
		t.Name = &plugin
	case api.TroubleKindNodeAway:
		if r := m.Replication(); r != nil && r.Copies > 1 {
			t.Figures["copies"] = float64(r.Copies)
		}
		t.Message = m.describeNodeDown(subject, a.Summary, t.Figures["copies"] > 1)
	case api.TroubleKindNoMajority:
		t.Message = m.describeNoQuorum(a.Summary)
	}
	return t
}

// describeNodeDown returns the message about a node that is down, given the summary of its alarm.
func (m *Monitor) describeNodeDown(node, summary string, isReplicated bool) string {
	if strings.HasPrefix(summary, alarm.HandshakeFails) {
		return summary
	}
	message := cmp.Or(summary, "The node is down.")
	switch isTiebreaker, members := m.isTiebreaker(node); {
	case isTiebreaker && members == 3:
		message += " It is the tiebreaker and has no clients, but the cluster cannot lose a server now."
	case isTiebreaker:
		message += " It is the tiebreaker and has no clients, but the quorum lacks its vote."
	case isReplicated:
		message += " The other nodes take over its persistent sessions and queued messages if they have a quorum of the copies."
	default:
		message += " Its persistent sessions and queued messages are unavailable until it returns."
	}
	message += " Start the node, or check its network."
	if m.hasLeader() { // a removal needs a quorum
		message += ` If it is lost for good, run "lacewing ctl cluster force-leave ` + node + `".`
	}
	return message
}

// describeNoQuorum returns the message about a missing leader, given the summary of its alarm.
func (m *Monitor) describeNoQuorum(summary string) string {
	switch reason, isOutside := m.explainOutsider(); {
	case isOutside: // it has nothing to recover
		return "This node has not joined a cluster yet: " + reason + ". Start the other nodes, and check the network and the cluster settings of this node."
	case slices.ContainsFunc(m.o.Engine.Alarms().List(), isDiskHung):
		return "The cluster has no quorum: too few nodes are running with a working disk, so settings cannot be changed. " +
			"Repair the disks that hang, and start any node that is down."
	case summary == alarm.LeaderElsewhere:
		return summary
	case strings.HasPrefix(summary, alarm.HandshakeFails):
		return "This node has no quorum. " + summary
	}
	where := "on one surviving node"
	if m.o.IsTiebreaker {
		where = "on a server that is started with this tiebreaker's data directory"
	}
	return "The cluster has no quorum, so settings cannot be changed." + strings.TrimPrefix(summary, alarm.NoLeader) +
		" Start the nodes that are down, or repair the network. " +
		`Only if they are lost for good, run "lacewing ctl cluster recover --force" ` + where + ", which can lose recent changes."
}

// explainOutsider reports whether the node is waiting to become a member, and for what.
func (m *Monitor) explainOutsider() (reason string, isOutside bool) {
	if m.o.ClusterStatus == nil {
		return "", false
	}
	status, err := m.o.ClusterStatus()
	isOutside = err == nil && (status.State == nodeapi.Waiting || status.State == nodeapi.Joining)
	return cmp.Or(conv.Deref(status.Note), "it is looking for the other nodes"), isOutside
}

// hasLeader reports whether the node knows a leader of its cluster.
func (m *Monitor) hasLeader() bool {
	if m.o.ClusterStatus == nil {
		return false
	}
	status, err := m.o.ClusterStatus()
	return err == nil && status.Leader != nil
}

func isDiskHung(a engine.Alarm) bool {
	d, _ := alarm.Lookup(a.ID)
	return d == alarm.DiskHung
}

// definitionOf returns the definition of the alarm that an alert of the kind "alarm" shows.
func definitionOf(t api.Trouble) *alarm.Definition {
	d, _ := alarm.Lookup(conv.Deref(t.Name))
	return d
}

func hasKind(alerts []api.Trouble, kind api.TroubleKind) bool {
	return slices.ContainsFunc(alerts, func(t api.Trouble) bool { return t.Kind == kind })
}

// disk returns the alerts about the session and message store and its disk.
func (m *Monitor) disk(now, last *round) (found []api.Trouble) {
	st, err := m.o.Engine.StoreStats()
	now.store = st
	switch {
	case errors.Is(err, engine.ErrStoreFull):
		found = append(found, api.Trouble{
			Kind: api.TroubleKindDiskFull, Severity: api.Critical, Figures: numbers{"used": float64(st.Bytes), "limit": float64(st.MaxBytes)},
			Message: admin.Sentence("Messages that must be persisted are being rejected", err.Error()),
		})
	case errors.Is(err, engine.ErrNoQuorum) && m.o.Engine.IsHolding():
		found = append(found, api.Trouble{
			Kind: api.TroubleKindAlarm, Name: new(noQuorumAlert), Severity: api.Warning, Figures: numbers{},
			Message: admin.Sentence("The node cannot replicate its sessions, so it delays acknowledgments", err.Error()),
		})
	case errors.Is(err, engine.ErrSuperseded): // the alarm about its cause says more
	case errors.Is(err, engine.ErrNoQuorum):
		found = append(found, api.Trouble{
			Kind: api.TroubleKindAlarm, Name: new(noQuorumAlert), Severity: api.Critical, Figures: numbers{},
			Message: admin.Sentence("The node cannot replicate its sessions, so messages that must be persisted are rejected", err.Error()),
		})
	case err != nil:
		found = append(found, api.Trouble{
			Kind: api.TroubleKindDiskFault, Severity: api.Critical, Figures: numbers{"faults": float64(st.Faults)},
			Message: admin.Sentence("Disk writes are failing, so messages that must be persisted are rejected", err.Error()),
		})
	default:
		syncs, took := st.Syncs-last.store.Syncs, st.SyncTime-last.store.SyncTime
		one := took / time.Duration(max(syncs, 1))
		uncommitted := st.Committed == last.store.Committed && st.Committed < last.store.Staged
		if syncs == 0 && uncommitted && !m.o.Engine.Replicated() { // with replication, the network may be the cause
			one = now.ended.Sub(last.ended) // changes from the previous round are still not committed
		}
		if one >= slowSync {
			now.slowSyncs = last.slowSyncs + 1
		} else if syncs == 0 {
			now.slowSyncs = last.slowSyncs // no new information
		}
		now.syncTime = one
		if syncs == 0 && one == 0 {
			now.syncTime = last.syncTime
		}
		if now.slowSyncs >= 2 {
			severity, when := api.Warning, ""
			if m.o.IsTiebreaker {
				severity, when = api.Notice, " while a server is down"
			}
			found = append(found, api.Trouble{
				Kind: api.TroubleKindDiskSlow, Severity: severity, Figures: numbers{"sync_time": milliseconds(now.syncTime)},
				Message: fmt.Sprintf("Disk syncs take %.0f ms, which delays the acknowledgment of QoS 1 and 2 messages%s.", milliseconds(now.syncTime), when),
			})
		}
	}
	if free, all, ok := disk.Free(m.o.Dir); ok && err == nil && free < freeBytes && float64(free) < freeShare*float64(all) {
		found = append(found, api.Trouble{
			Kind: api.TroubleKindDiskFull, Severity: api.Critical, Figures: numbers{"free": float64(free), "size": float64(all)},
			Message: fmt.Sprintf("The disk of the data directory is almost full: %d MB free.", free>>20),
		})
	}
	return found
}

// certificates returns alerts for certificates that have expired or expire soon. It refreshes the expiry times once a
// minute.
func (m *Monitor) certificates(now time.Time) (found []api.Trouble) {
	if m.o.Certificates == nil {
		return nil
	}
	stale := now.Sub(m.certsAt) >= time.Minute
	for _, c := range m.certs {
		stale = stale || c.NotAfter.After(m.certsAt) && !c.NotAfter.After(now) // it may have been renewed since
	}
	if stale {
		m.certs, m.certsAt = m.o.Certificates(), now
	}
	users := map[string][]string{} // listeners that share a certificate
	for listener, c := range m.certs {
		if c.NotAfter.After(now) && m.o.RenewsItself != nil && m.o.RenewsItself(listener) {
			continue // it may be short-lived, and a failed renewal has its own alarm
		}
		users[string(c.Raw)] = append(users[string(c.Raw)], listener)
	}
	for _, listeners := range users {
		c := m.certs[listeners[0]]
		left := c.NotAfter.Sub(now)
		if left >= certificateWarning {
			continue
		}
		slices.Sort(listeners)
		name, date := strings.Join(listeners, ", "), c.NotAfter.UTC().Format(time.DateOnly)
		t := api.Trouble{
			Kind: api.TroubleKindCertificateEnds, Severity: api.Warning, Name: &name, Figures: numbers{"days": max(left.Hours()/24, 0)},
			Message: nameCertificate(c) + " expires on " + date + "." + describeExpiry(listeners, " After that, clients", " After that, the nodes"),
		}
		if left <= 0 {
			t.Severity, t.Message = api.Critical, nameCertificate(c)+" expired on "+date+"."+describeExpiry(listeners, " Clients", " The nodes")
		}
		found = append(found, t)
	}
	return found
}

// ClusterListener is the name under which Options.Certificates returns the certificate of the cluster port.
const ClusterListener = "cluster port"

// describeExpiry says what an expired certificate does to its listeners. clients and nodes begin the sentences about each.
func describeExpiry(listeners []string, clients, nodes string) (text string) {
	isForCluster := slices.Contains(listeners, ClusterListener)
	if !isForCluster || len(listeners) > 1 {
		text = clients + " that verify it cannot connect."
	}
	if isForCluster {
		text += nodes + " cannot open new connections to each other, so a node that restarts cannot rejoin, and the cluster can lose its quorum. " +
			`Renew the files of cluster.tls, and run "lacewing ctl reload certificates" on each node.`
	}
	return text
}

// nameCertificate returns the beginning of a sentence about c. It includes the key type, because a listener may have an RSA and an
// ECDSA certificate for the same name.
func nameCertificate(c *x509.Certificate) string {
	name := c.Subject.CommonName
	if name == "" && len(c.DNSNames) > 0 {
		name = c.DNSNames[0]
	}
	return fmt.Sprintf("The %v certificate %q", c.PublicKeyAlgorithm, cmp.Or(name, c.Subject.String(), "serial number "+c.SerialNumber.Text(16)))
}

// floods returns the topics that, in this round and the previous one, carried at least half of all traffic and were
// flooded by a single client.
func (r *round) floods(last *round) (found []api.BusyTopic) {
	is := func(r *round, x *api.BusyTopic) bool {
		return x.Messages*conv.Deref(x.Share) >= floodRate && x.Messages*2 >= r.in
	}
	for i := range r.busy {
		x := &r.busy[i]
		if !is(r, x) {
			continue
		}
		if j, there := slices.BinarySearchFunc(last.busy, x.Topic, func(b api.BusyTopic, t string) int { return cmp.Compare(b.Topic, t) }); there && is(last, &last.busy[j]) {
			found = append(found, *x)
		}
	}
	return found
}

// alertGroup collects alerts of one kind. It reports up to fewClients individually, and more as one summary row.
type alertGroup struct {
	ranked[api.Trouble]
	n int
}

func (l *alertGroup) add(weight float64, t api.Trouble) {
	l.maxLen = fewClients
	l.n++
	l.put(weight, t)
}

// rows returns the alerts. summary is the message format of the summary row, with a verb for the count.
func (l *alertGroup) rows(summary string) (found []api.Trouble) {
	if l.n == 0 {
		return nil
	}
	all := l.cut()
	if l.n > fewClients {
		t := all[0].of
		return []api.Trouble{{Kind: t.Kind, Severity: t.Severity, Message: fmt.Sprintf(summary, l.n), Figures: numbers{"clients": float64(l.n)}}}
	}
	for _, x := range all {
		found = append(found, x.of)
	}
	return found
}

// maxVictims limits how many slow clients are checked for subscribing to a flooded topic.
const maxVictims = 1000

// slowClients returns alerts for slow consumers and for offline clients with full queues. A client that is slow only
// because of a flood is not reported.
func (m *Monitor) slowClients(now *round, floods []api.BusyTopic) []api.Trouble {
	var slow, offline alertGroup
	asked := 0
	for i := range now.samples {
		s := &now.samples[i]
		if s.state == fine {
			continue
		}
		if s.out > 0 && len(floods) > 0 && asked < maxVictims && float64(s.ackTime) < milliseconds(slowAck) {
			asked++
			if m.subscribesToAny(s.id, floods) {
				continue
			}
		}
		t := api.Trouble{ClientId: &s.id, Figures: numbers{"queue": float64(s.queue), "dropped": float64(s.dropped), "drop_rate": float64(s.dropRate)}}
		if s.state == full {
			t.Kind, t.Severity = api.TroubleKindQueueFull, api.Warning
			t.Message = fmt.Sprintf("The client is offline and its queue of %d messages is full. It is losing %s.", s.queue, losses(s.dropRate))
			if s.refusing {
				t.Message = fmt.Sprintf("The client's queue of %d messages is full, so new messages on its topics are rejected for all subscribers.", s.queue)
			}
			offline.add(float64(s.dropRate), t)
			continue
		}
		age := max(now.ended.Sub(time.Unix(0, s.oldest)), 0)
		t.Kind, t.Severity = api.TroubleKindSlowConsumer, api.Warning
		t.Figures["out"] = float64(s.out)
		takes := fmt.Sprintf("consumes %.0f messages per second, fewer than arrive", s.out)
		switch {
		case s.out == 0 && now.ended.Sub(time.Unix(0, s.ackedAt)) > longWait:
			takes = "is connected but not consuming messages"
		case float64(s.ackTime) >= milliseconds(slowAck): // sent messages may be sitting in network buffers
			takes = fmt.Sprintf("takes %.0f s to acknowledge a message", s.ackTime/1000)
		case s.out < 1:
			takes = "consumes messages more slowly than they arrive"
		}
		switch {
		case s.losing > 0:
			t.Message = fmt.Sprintf("The client %s: %d messages are queued, and it is losing %s.", takes, s.queue, losses(s.dropRate))
		default:
			t.Figures["age"] = age.Seconds()
			t.Message = fmt.Sprintf("The client %s: %d messages are queued, the oldest for %.0f s.", takes, s.queue, age.Seconds())
		}
		if s.out > 0 { // a larger window does not help a client that acknowledges nothing
			t.Message += explainWindow(s.fixedWindow)
		}
		slow.add(float64(s.queue)+float64(s.dropRate), t)
	}
	return append(slow.rows("%d clients are consuming messages too slowly."), offline.rows("%d offline clients have full queues and are losing messages.")...)
}

// losses formats a rate of dropped messages.
func losses(r float32) string {
	if r < 1 {
		return fmt.Sprintf("%.0f messages per minute", max(r*60, 1))
	}
	return fmt.Sprintf("%.0f messages per second", r)
}

// subscribesToAny reports whether a client subscribes to any of the topics.
func (m *Monitor) subscribesToAny(id string, topics []api.BusyTopic) bool {
	for _, s := range m.o.Engine.SubscriptionsOf(id) {
		bare, _ := topic.CutLocal(s.Filter)
		if slices.ContainsFunc(topics, func(t api.BusyTopic) bool { return topic.Match(bare, t.Topic) }) {
			return true
		}
	}
	return false
}

// repeatAlerts returns alerts for repeated reconnects, rejected logins and denied topics.
func (m *Monitor) repeatAlerts(at time.Time) (found []api.Trouble) {
	now := m.clock.At(at)
	var back, users, peers, deniedTopics alertGroup
	start := func(r *repeat) time.Time { return m.clock.Wall(r.first) }
	m.activity.reconnects.each(now, repeatThreshold, func(id string, n int, r *repeat) {
		if r.stopped(now) {
			return
		}
		t := api.Trouble{
			Kind: api.TroubleKindReconnects, Severity: api.Warning, ClientId: &id, Since: start(r), Figures: numbers{"reconnects": float64(n)},
			Message: fmt.Sprintf("The client has reconnected %d times in the last ten minutes.", n),
		}
		if r.takeovers*2 >= n {
			t.Message = fmt.Sprintf("Two devices are using this client ID and disconnecting each other: %d times in the last ten minutes.", n)
		}
		if r.oversized != "" {
			t.Message += " It was disconnected for a packet that is too large: " + r.oversized + "."
		}
		back.add(float64(n), t)
	})
	sharedAddresses := map[string]bool{} // addresses from which several users were rejected
	m.activity.peers.each(now, repeatThreshold, func(address string, n int, r *repeat) {
		if r.names[fewNames-1] == "" || r.stopped(now) {
			return
		}
		sharedAddresses[address] = true
		peers.add(float64(n), api.Trouble{
			Kind: api.TroubleKindRefusedLogins, Severity: api.Warning, Name: &address, Since: start(r), Figures: numbers{"refused": float64(n)},
			Message: fmt.Sprintf("%d logins for several users from one address were rejected in the last ten minutes.", n),
		})
	})
	m.activity.users.each(now, repeatThreshold, func(_ string, n int, r *repeat) {
		ev := r.event
		if r.stopped(now) || sharedAddresses[ev.Peer.Addr().Unmap().String()] {
			return
		}
		t := api.Trouble{
			Kind: api.TroubleKindRefusedLogins, Severity: api.Warning, ClientId: &ev.Client.ClientID, Since: start(r), Figures: numbers{"refused": float64(n)},
			Message: fmt.Sprintf("The login was rejected %d times in the last ten minutes: %s. The last attempt came from %s.",
				n, describeRefusal(ev), ev.Peer.Addr().Unmap()),
		}
		if ev.Client.HasUsername {
			t.Username = new(events.MaskToken(ev.Client.Username))
		}
		users.add(float64(n), t)
	})
	m.activity.deniedTopics.each(now, repeatThreshold, func(id string, n int, r *repeat) {
		if r.stopped(now) {
			return
		}
		ev := r.event
		t := api.Trouble{Kind: api.TroubleKindRefusedTopics, Severity: api.Notice, ClientId: &id, Topic: &ev.Topic, Since: start(r), Figures: numbers{"refused": float64(n)}}
		what := "to publish"
		if ev.Kind == engine.SubscribeRefused {
			what, t.Figures["subscribe"] = "to subscribe", 1
			if ev.Client.HasUsername {
				t.Username = &ev.Client.Username
			}
		}
		t.Message = fmt.Sprintf("The access rules denied the client's attempts %s %d times in the last ten minutes.", what, n)
		deniedTopics.add(float64(n), t)
	})
	found = append(found, back.rows("%d clients are reconnecting repeatedly.")...)
	found = append(found, peers.rows("Logins from %d addresses are being rejected repeatedly.")...)
	found = append(found, users.rows("Logins of %d users are being rejected repeatedly.")...)
	return append(found, deniedTopics.rows("The access rules are repeatedly denying requests from %d clients.")...)
}

// alerts handles askAlerts on this node.
func (m *Monitor) alerts(ctx context.Context, _ struct{}) (api.Troubles, error) {
	r, st := m.latest.Load(), m.o.Engine.Stats()
	items := m.activeAlerts()
	if m.activity.remoteSeen.Load() && m.hasDashboard(ctx) && m.o.DefaultPassword() {
		name := "admin"
		items = append(items, api.Trouble{
			Kind: api.TroubleKindDefaultPassword, Severity: api.Notice, Username: &name, Since: m.clock.Wall(m.clock.At(m.begun)), Figures: numbers{},
			Message: "The admin user still has the default password. It is only accepted from localhost, but a local proxy can expose it to everyone.",
		})
	}
	return api.Troubles{
		Items: items, Clients: st.Connections.Count, Subscriptions: st.Subscriptions.Count, MessagesIn: r.in, MessagesOut: r.out,
	}, nil
}

// causeOf returns the key by which the alerts of different nodes are merged. Alerts about the same client, plugin or
// certificate merge, and alerts about a node itself do not.
func causeOf(t api.Trouble) string {
	if t.Kind == api.TroubleKindRefusedLogins && t.Username != nil {
		t.ClientId = nil // each node names the last of the user's clients that it rejected
	}
	switch t.Kind {
	case api.TroubleKindNoMajority, api.TroubleKindDefaultPassword:
		return string(t.Kind)
	case api.TroubleKindAlarm:
		if definitionOf(t).Scope == alarm.Cluster {
			t.Node = nil
		}
	case api.TroubleKindSlowConsumer, api.TroubleKindQueueFull, api.TroubleKindBusyTopic, api.TroubleKindReconnects, api.TroubleKindRefusedLogins,
		api.TroubleKindRefusedTopics, api.TroubleKindPluginUnhealthy, api.TroubleKindCertificateEnds:
		if t.Figures["clients"] == 0 {
			t.Node = nil
		}
	}
	return keyOf(&t)
}

// Troubles returns the alerts of the whole cluster, most severe first.
func (m *Monitor) Troubles(ctx context.Context) (api.Troubles, error) {
	all, err := askAlerts.Ask(ctx, m.cluster, "", struct{}{})
	if err != nil && ctx.Err() != nil { // the server also cancels a request that outlasts the deadline of its connection
		return api.Troubles{}, admin.FailBy(admin.NodeDown, "the request timed out; the node may be short of CPU time", err)
	}
	if err != nil {
		return api.Troubles{}, err
	}
	out, places := api.Troubles{Items: []api.Trouble{}}, map[string]int{}
	for _, of := range all {
		t := of.Value
		out.Clients += t.Clients
		out.Subscriptions += t.Subscriptions
		out.MessagesIn += t.MessagesIn
		out.MessagesOut += t.MessagesOut
		for _, x := range t.Items {
			x = visibleAlert(ctx, x)
			cause := causeOf(x)
			i, there := places[cause]
			if !there {
				places[cause] = len(out.Items)
				out.Items = append(out.Items, x)
				continue
			}
			mergeAlert(&out.Items[i], x)
		}
	}
	worstFirst(out.Items)
	return out, nil
}

// visibleAlert returns an alert as the caller may see it.
func visibleAlert(ctx context.Context, t api.Trouble) api.Trouble {
	if t.Kind == api.TroubleKindPluginUnhealthy || t.Kind == api.TroubleKindAlarm && definitionOf(t).QuotesRemoteError {
		t.Message = audit.TitledError(ctx, t.Message)
	}
	return t
}

// mergeAlert adds another node's report of the same cause to t.
func mergeAlert(t *api.Trouble, other api.Trouble) {
	if other.Since.Before(t.Since) {
		t.Since = other.Since
	}
	if conv.Deref(other.Node) != conv.Deref(t.Node) && t.ClientId == nil {
		t.Node = nil // the alert is not specific to one node
	}
}

// hasDashboard reports whether this node has a dashboard listener.
func (m *Monitor) hasDashboard(ctx context.Context) bool {
	all, err := m.cluster.Local.Listeners(ctx)
	return err == nil && slices.ContainsFunc(all, func(l admin.Listener) bool { return l.Service == admin.ServiceDashboard })
}

// describeRefusal says why a login was refused.
func describeRefusal(ev engine.ClientEvent) string {
	switch code := strings.ToLower(ev.Code.String()); ev.Text {
	case "":
		return code
	case engine.OtherUserText:
		return code + ", because " + ev.Text + "; " + engine.OtherUserAdvice
	default:
		return code + " (" + ev.Text + ")"
	}
}
