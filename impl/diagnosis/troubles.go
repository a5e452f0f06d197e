package diagnosis

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
)

// askTroubles is the question for the troubles of one node.
const askTroubles = "troubles"

// From when on something is a trouble.
const (
	longWait      = 30 * time.Second       // of a message for a client that is connected for as long
	soonEmpty     = 5 * time.Minute        // a queue that will be empty by then is none
	slowAck       = 10 * time.Second       // who takes longer to acknowledge is slow by itself, and no victim of a flood
	manyMessages  = 1000                   // a second of one client to one topic, if that is half of all
	manyTimes     = 5                      // within ten minutes: reconnects, refused logins and topics
	slowSync      = 100 * time.Millisecond // of the disk, on average
	certificateIn = 14 * 24 * time.Hour
	freeShare     = 0.05 // of the disk, if that is also less than
	freeBytes     = 5 << 30
	linger        = 25 * time.Second // what was so in the last two looks is shown: it comes and goes
	fewClients    = 5                // more with the same trouble are one row
)

// order is that of kinds of the same severity: what is the cause of others comes first.
var order = []api.TroubleKind{
	api.TroubleKindNodeAway, api.TroubleKindNoMajority, api.TroubleKindDiskFault, api.TroubleKindDiskFull, api.TroubleKindDiskSlow, api.TroubleKindMemoryHigh, api.TroubleKindCertificateEnds, api.TroubleKindPluginUnhealthy,
	api.TroubleKindBusyTopic, api.TroubleKindSlowConsumer, api.TroubleKindQueueFull, api.TroubleKindReconnects, api.TroubleKindRefusedLogins, api.TroubleKindRefusedTopics, api.TroubleKindAlarm, api.TroubleKindDefaultPassword,
}

var severities = []api.TroubleSeverity{api.Critical, api.Warning, api.Notice}

type numbers = map[string]float64

// trouble is one with the time of the last look that has found it.
type trouble struct {
	api.Trouble
	seen time.Time
}

// keyOf says which troubles are the same.
func keyOf(t *api.Trouble) string {
	return strings.Join([]string{string(t.Kind), deref(t.ClientId), deref(t.Username), deref(t.Topic), deref(t.Name), deref(t.Node)}, "\x00")
}

// lingering are the kinds that come and go from one look to the next.
var lingering = map[api.TroubleKind]bool{api.TroubleKindSlowConsumer: true, api.TroubleKindQueueFull: true, api.TroubleKindBusyTopic: true}

// judge finds the troubles of this node after a look at all clients.
func (m *Monitor) judge(now *round, last *round) []api.Trouble {
	at := now.ended
	var found []api.Trouble
	found = append(found, m.disk(now, last)...)
	found = append(found, m.certificates(at)...)
	floods := now.floods(last)
	for _, x := range floods {
		found = append(found, api.Trouble{
			Kind: api.TroubleKindBusyTopic, Severity: api.Warning, Topic: &x.Topic, ClientId: x.Publisher,
			Message: fmt.Sprintf("One client publishes %.0f messages a second to one topic, %.0f%% of all.", x.Messages*deref(x.Share), 100*x.Messages/max(now.in, x.Messages)),
			Figures: numbers{"messages": x.Messages, "bytes": x.Bytes, "all_messages": now.in},
		})
	}
	found = append(found, m.slowClients(now, floods)...)
	found = append(found, m.again(at)...)

	whole := map[api.TroubleKind]bool{} // kinds in one row for many clients
	next := make(map[string]trouble, len(found))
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
		next[key] = trouble{t, at}
		whole[t.Kind] = whole[t.Kind] || t.Figures["clients"] > 0
	}
	for key, old := range m.known {
		if _, there := next[key]; !there && lingering[old.Kind] && at.Sub(old.seen) <= linger && !whole[old.Kind] && old.Figures["clients"] == 0 {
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

// standing are the troubles of now: what the last look has found, and what the parts of the node say of themselves.
func (m *Monitor) standing() []api.Trouble {
	found := m.latest.Load().troubles
	out := append(m.alarms(found), found...)
	worstFirst(out)
	return out
}

// busying reports whether a trouble is reason enough for busy processors: a flood, or a crowd at the door.
func busying(t api.Trouble) bool {
	return t.Kind == api.TroubleKindBusyTopic ||
		(t.Kind == api.TroubleKindReconnects || t.Kind == api.TroubleKindRefusedLogins) && t.Figures["clients"] > 0
}

// alarms are the troubles that the parts of the node have raised alarms for, beside those that were found. Alarms of queues are none: the clients are
// looked at. Nor are those about the machine where the node serves nobody else.
func (m *Monitor) alarms(beside []api.Trouble) (found []api.Trouble) {
	for _, a := range m.o.Engine.Alarms().List() {
		t := api.Trouble{Kind: api.TroubleKindAlarm, Severity: api.Warning, Since: a.RaisedAt.UTC(), Node: &m.o.Node, Figures: numbers{}}
		switch a.Severity {
		case "critical", "error":
			t.Severity = api.Critical
		case "notice":
			t.Severity = api.Notice
		}
		t.Message = sentence(a.Title, a.Summary)
		name, of := a.ID, func(prefix string) bool { return strings.HasPrefix(a.ID, prefix) }
		switch {
		case of("queue_high_watermark.$node/outbox/"): // it is no client
		case of("queue_high_watermark."), a.ID == "store_failed": // see slowClients and disk
			continue
		case of("node_down."):
			node := strings.TrimPrefix(a.ID, "node_down.")
			t.Kind, t.Node, name = api.TroubleKindNodeAway, &node, ""
			t.Message = "The node does not answer: its clients go to others, and what only it has is out of reach."
		case a.ID == "cluster_no_leader":
			t.Kind, name = api.TroubleKindNoMajority, ""
			t.Message = "Too few nodes of the cluster see each other: settings cannot be changed."
		case of("plugin_"):
			t.Kind = api.TroubleKindPluginUnhealthy
			if _, rest, ok := strings.Cut(a.ID, "."); ok {
				name, _, _ = strings.Cut(rest, ".")
			}
		case a.ID == "cpu_high_watermark":
			if !m.happenings.far.Load() || slices.ContainsFunc(beside, busying) {
				continue
			}
		case a.ID == "process_memory_high_watermark":
			t.Kind, name = api.TroubleKindMemoryHigh, ""
		case a.ID == "system_memory_high_watermark": // behind that of the process, with which it is one
			if !m.happenings.far.Load() || slices.ContainsFunc(found, func(o api.Trouble) bool { return o.Kind == api.TroubleKindMemoryHigh }) {
				continue
			}
			t.Kind, name = api.TroubleKindMemoryHigh, ""
		}
		if name != "" {
			t.Name = &name
		}
		found = append(found, t)
	}
	return found
}

// sentence makes one of a title and what is said about it.
func sentence(title, more string) string {
	if more != "" {
		title += ": " + more
	}
	return strings.TrimSuffix(title, ".") + "."
}

// disk is what the store of sessions and messages, and its disk, suffer from.
func (m *Monitor) disk(now, last *round) (found []api.Trouble) {
	st, err := m.o.Engine.StoreStats()
	now.store = st
	switch {
	case errors.Is(err, engine.ErrStoreFull):
		found = append(found, api.Trouble{
			Kind: api.TroubleKindDiskFull, Severity: api.Critical, Figures: numbers{"used": float64(st.Bytes), "limit": float64(st.MaxBytes)},
			Message: "The store of messages has reached its limit: messages that have to be kept are refused.",
		})
	case err != nil:
		found = append(found, api.Trouble{
			Kind: api.TroubleKindDiskFault, Severity: api.Critical, Figures: numbers{"faults": float64(st.Faults)},
			Message: sentence("The disk takes nothing, so messages that have to be kept are refused", err.Error()),
		})
	default:
		syncs, took := st.Syncs-last.store.Syncs, st.SyncTime-last.store.SyncTime
		one := took / time.Duration(max(syncs, 1))
		if syncs == 0 && st.Committed == last.store.Committed && st.Committed < last.store.Staged {
			one = now.ended.Sub(last.ended) // what was there at the last look is still not written
		}
		if one >= slowSync {
			now.slowSyncs = last.slowSyncs + 1
		} else if syncs == 0 {
			now.slowSyncs = last.slowSyncs // nothing is known
		}
		now.syncTime = one
		if syncs == 0 && one == 0 {
			now.syncTime = last.syncTime
		}
		if now.slowSyncs >= 2 {
			found = append(found, api.Trouble{
				Kind: api.TroubleKindDiskSlow, Severity: api.Warning, Figures: numbers{"sync_time": milliseconds(now.syncTime)},
				Message: fmt.Sprintf("The disk takes %.0f ms to keep what is written: messages of QoS 1 and 2 are acknowledged as late.", milliseconds(now.syncTime)),
			})
		}
	}
	if free, all, ok := diskFree(m.o.Dir); ok && len(found) == 0 && free < freeBytes && float64(free) < freeShare*float64(all) {
		found = append(found, api.Trouble{
			Kind: api.TroubleKindDiskFull, Severity: api.Critical, Figures: numbers{"free": float64(free), "size": float64(all)},
			Message: fmt.Sprintf("The disk of the data directory is nearly full: %d MB are free.", free>>20),
		})
	}
	return found
}

// certificates are those that end soon. The files are read once a minute.
func (m *Monitor) certificates(now time.Time) (found []api.Trouble) {
	if m.o.Certificates == nil {
		return nil
	}
	if now.Sub(m.endsAt) >= time.Minute {
		m.ends, m.endsAt = m.o.Certificates(), now
	}
	users := map[time.Time][]string{} // listeners with the same certificate
	for listener, end := range m.ends {
		users[end] = append(users[end], listener)
	}
	for end, listeners := range users {
		left := end.Sub(now)
		if left >= certificateIn {
			continue
		}
		slices.Sort(listeners)
		name := strings.Join(listeners, ", ")
		t := api.Trouble{
			Kind: api.TroubleKindCertificateEnds, Severity: api.Warning, Name: &name, Figures: numbers{"days": max(left.Hours()/24, 0)},
			Message: "The certificate ends on " + end.UTC().Format(time.DateOnly) + ": clients that check it will not connect any more.",
		}
		if left <= 0 {
			t.Severity, t.Message = api.Critical, "The certificate ended on "+end.UTC().Format(time.DateOnly)+": clients that check it do not connect."
		}
		found = append(found, t)
	}
	return found
}

// floods are the topics to which one client publishes more than everybody else together to all, in the last two looks.
func (r *round) floods(last *round) (found []api.BusyTopic) {
	is := func(r *round, x *api.BusyTopic) bool {
		return x.Messages*deref(x.Share) >= manyMessages && x.Messages*2 >= r.in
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

// many makes a row for each of a few clients, and one for all of many.
type many struct {
	ranked[api.Trouble]
	n int
}

func (l *many) add(weight float64, t api.Trouble) {
	l.most = fewClients
	l.n++
	l.put(weight, t)
}

// rows gives them; together says what more than a few have in common.
func (l *many) rows(together string) (found []api.Trouble) {
	if l.n == 0 {
		return nil
	}
	all := l.cut()
	if l.n > fewClients {
		t := all[0].of
		return []api.Trouble{{Kind: t.Kind, Severity: t.Severity, Message: fmt.Sprintf(together, l.n), Figures: numbers{"clients": float64(l.n)}}}
	}
	for _, x := range all {
		found = append(found, x.of)
	}
	return found
}

// mostVictims bounds how many slow clients are asked whether a flood is why.
const mostVictims = 1000

// slowClients are those that do not take their messages, or have lost the room for them while they are away. Who only suffers from a flood is not
// the trouble.
func (m *Monitor) slowClients(now *round, floods []api.BusyTopic) []api.Trouble {
	var slow, away many
	asked := 0
	for i := range now.samples {
		s := &now.samples[i]
		if s.state == fine {
			continue
		}
		if s.out > 0 && len(floods) > 0 && asked < mostVictims && float64(s.ackTime) < milliseconds(slowAck) {
			if asked++; m.gets(s.id, floods) {
				continue
			}
		}
		t := api.Trouble{ClientId: &s.id, Figures: numbers{"queue": float64(s.queue), "dropped": float64(s.dropped), "drop_rate": float64(s.dropRate)}}
		if s.state == full {
			t.Kind, t.Severity = api.TroubleKindQueueFull, api.Notice
			t.Message = fmt.Sprintf("The client is away, its queue of %d is full, and it loses %s.", s.queue, losses(s.dropRate))
			away.add(float64(s.dropRate), t)
			continue
		}
		age := max(now.ended.Sub(time.Unix(0, s.oldest)), 0)
		t.Kind, t.Severity = api.TroubleKindSlowConsumer, api.Warning
		t.Figures["out"] = float64(s.out)
		takes := fmt.Sprintf("takes %.0f messages a second and more come", s.out)
		switch {
		case s.out < 1:
			takes = "is connected and takes nothing"
		case float64(s.ackTime) >= milliseconds(slowAck): // what goes out may lie in buffers of the network
			takes = fmt.Sprintf("takes %.0f s to acknowledge a message", s.ackTime/1000)
		}
		switch {
		case s.losing > 0:
			t.Message = fmt.Sprintf("The client %s: %d wait, and it loses %s.", takes, s.queue, losses(s.dropRate))
		default:
			t.Figures["age"] = age.Seconds()
			t.Message = fmt.Sprintf("The client %s: %d wait, the first for %.0f s.", takes, s.queue, age.Seconds())
		}
		slow.add(float64(s.queue)+float64(s.dropRate), t)
	}
	return append(slow.rows("%d clients take their messages too slowly."), away.rows("%d clients are away with full queues, and lose messages.")...)
}

// losses says how many messages are lost.
func losses(r float32) string {
	if r < 1 {
		return fmt.Sprintf("%.0f messages a minute", max(r*60, 1))
	}
	return fmt.Sprintf("%.0f messages a second", r)
}

// gets reports whether a client is subscribed to one of the topics.
func (m *Monitor) gets(id string, topics []api.BusyTopic) bool {
	for _, s := range m.o.Engine.SubscriptionsOf(id) {
		bare, _ := topic.CutLocal(s.Filter)
		if slices.ContainsFunc(topics, func(t api.BusyTopic) bool { return topic.Match(bare, t.Topic) }) {
			return true
		}
	}
	return false
}

// again is what happens to the same ones again and again: reconnects, refused logins, refused topics.
func (m *Monitor) again(at time.Time) (found []api.Trouble) {
	now := at.UnixNano()
	var back, users, peers, acts many
	start := func(r *repeat) time.Time { return time.Unix(0, r.first) }
	m.happenings.came.each(now, manyTimes, func(id string, n int, r *repeat) {
		if r.over(now) {
			return
		}
		t := api.Trouble{
			Kind: api.TroubleKindReconnects, Severity: api.Warning, ClientId: &id, Since: start(r), Figures: numbers{"reconnects": float64(n)},
			Message: fmt.Sprintf("The client has connected again %d times within ten minutes.", n),
		}
		if r.also*2 >= n {
			t.Message = fmt.Sprintf("Two devices use this client id, and push each other out: %d times within ten minutes.", n)
		}
		back.add(float64(n), t)
	})
	crowds := map[string]bool{} // addresses that many users are refused from
	m.happenings.peers.each(now, manyTimes, func(address string, n int, r *repeat) {
		if r.names[fewNames-1] == "" || r.over(now) {
			return
		}
		crowds[address] = true
		peers.add(float64(n), api.Trouble{
			Kind: api.TroubleKindRefusedLogins, Severity: api.Warning, Name: &address, Since: start(r), Figures: numbers{"refused": float64(n)},
			Message: fmt.Sprintf("Logins of several users from one address were refused, %d within ten minutes.", n),
		})
	})
	m.happenings.users.each(now, manyTimes, func(_ string, n int, r *repeat) {
		ev := r.event
		if r.over(now) || crowds[ev.Peer.Addr().Unmap().String()] {
			return
		}
		t := api.Trouble{
			Kind: api.TroubleKindRefusedLogins, Severity: api.Warning, ClientId: &ev.Client.ClientID, Since: start(r), Figures: numbers{"refused": float64(n)},
			Message: fmt.Sprintf("The login was refused %d times within ten minutes: %s.", n, strings.ToLower(ev.Code.String())),
		}
		if ev.Client.HasUsername {
			t.Username = &ev.Client.Username
		}
		users.add(float64(n), t)
	})
	m.happenings.acts.each(now, manyTimes, func(id string, n int, r *repeat) {
		if r.over(now) {
			return
		}
		ev := r.event
		what := "publish to"
		if ev.Kind == engine.SubscribeRefused {
			what = "subscribe to"
		}
		acts.add(float64(n), api.Trouble{
			Kind: api.TroubleKindRefusedTopics, Severity: api.Notice, ClientId: &id, Topic: &ev.Topic, Since: start(r), Figures: numbers{"refused": float64(n)},
			Message: fmt.Sprintf("The access rules do not let the client %s what it wants to, %d times within ten minutes.", what, n),
		})
	})
	found = append(found, back.rows("%d clients connect again and again.")...)
	found = append(found, peers.rows("Logins from %d addresses are refused again and again.")...)
	found = append(found, users.rows("The logins of %d users are refused again and again.")...)
	return append(found, acts.rows("The access rules refuse what %d clients want to do.")...)
}

// troubles answers for this node.
func (m *Monitor) troubles(ctx context.Context, _ struct{}) (api.Troubles, error) {
	r, st := m.latest.Load(), m.o.Engine.Stats()
	items := m.standing()
	if m.happenings.far.Load() && m.open(ctx) && m.admin.DefaultPassword() {
		name := "admin"
		items = append(items, api.Trouble{
			Kind: api.TroubleKindDefaultPassword, Severity: api.Notice, Username: &name, Since: m.begun.UTC(), Figures: numbers{},
			Message: "The admin user has the password that every installation has: it is good from this machine alone, but through a proxy for everybody.",
		})
	}
	return api.Troubles{
		Items: items, Clients: st.Connections.Count, Subscriptions: st.Subscriptions.Count, MessagesIn: r.in, MessagesOut: r.out,
	}, nil
}

// causeOf says which troubles of several nodes are one: those that are about the same client, plugin or certificate, and not about the node itself.
func causeOf(t api.Trouble) string {
	switch t.Kind {
	case api.TroubleKindNoMajority, api.TroubleKindDefaultPassword:
		return string(t.Kind)
	case api.TroubleKindSlowConsumer, api.TroubleKindQueueFull, api.TroubleKindBusyTopic, api.TroubleKindReconnects, api.TroubleKindRefusedLogins,
		api.TroubleKindRefusedTopics, api.TroubleKindPluginUnhealthy, api.TroubleKindCertificateEnds:
		if t.Figures["clients"] == 0 {
			t.Node = nil
		}
	}
	return keyOf(&t)
}

// Troubles says what is wrong in the cluster, worst first.
func (m *Monitor) Troubles(ctx context.Context) (api.Troubles, error) {
	all, err := admin.Ask[api.Troubles](ctx, m.admin, "", askTroubles, struct{}{})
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
			cause := causeOf(x)
			i, there := places[cause]
			if !there {
				places[cause] = len(out.Items)
				out.Items = append(out.Items, x)
				continue
			}
			y := &out.Items[i]
			if x.Since.Before(y.Since) {
				y.Since = x.Since
			}
			if deref(x.Node) != deref(y.Node) && y.ClientId == nil {
				y.Node = nil // it is no matter of one node
			}
		}
	}
	worstFirst(out.Items)
	return out, nil
}

// open reports whether this node has a listener for admin users.
func (m *Monitor) open(ctx context.Context) bool {
	all, err := m.admin.Listeners(ctx, m.o.Node)
	return err == nil && slices.ContainsFunc(all, func(l admin.Listener) bool { return l.Service == admin.ServiceDashboard })
}
