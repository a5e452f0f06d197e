package emq

import (
	"context"
	"math"
	"strconv"
	"time"

	"github.com/lacewing-mqtt/lacewing/cli/migrate/inventory"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
)

// sessions reads the persistent sessions and their subscriptions.
func (f *fetcher) sessions(ctx context.Context) {
	list := "sessions"
	if f.major == 4 {
		list = "clients"
	}
	protocols := f.protocols(ctx)
	index := map[string]int{} // index in f.Sessions, by client ID
	connected, all := 0, len(f.nodes) > 0
	for _, node := range f.nodes {
		path := "nodes/" + node + "/" + list
		ok := f.checkCall(inventory.Sessions, path, f.api.pages(ctx, path, func(o object) bool {
			if o.is("connected") {
				connected++
			}
			return f.addSession("GET "+list, o, f.isPersistent(o, protocols), index)
		}))
		all = all && ok
		if ok {
			f.markComplete(inventory.Sessions, "GET "+list)
		}
	}
	if f.major == 4 && all { // the statistics of EMQX 4 count offline sessions as connections
		f.Connected = &connected
	}
	for _, node := range f.nodes {
		path := "nodes/" + node + "/subscriptions"
		if f.checkCall(inventory.Subscriptions, path, f.api.pages(ctx, path, func(o object) bool { return f.addSubscription(o, index) })) {
			f.markComplete(inventory.Subscriptions, "GET subscriptions")
		}
	}
	if f.major < 4 && f.shares != 0 && len(f.Sessions) > 0 {
		f.count(inventory.Other, "shared subscriptions", max(f.shares, 0), changed(
			"the API does not report share groups, so a shared subscription of a persistent session is imported as an ordinary one, and each member would get every message",
			"let each member of a group empty its queue at the old broker, and only then connect it here with a clean session, which discards that queue"))
	}
}

// protocols returns the MQTT version of each connected client, which the v3 session list omits. It returns nil if the
// versions are unknown.
func (f *fetcher) protocols(ctx context.Context) map[string]int64 {
	if f.major != 3 {
		return nil
	}
	versions := map[string]int64{}
	for _, node := range f.nodes {
		path := "nodes/" + node + "/connections"
		_, err := f.api.pass(ctx, path, func(o object) { versions[o.clientID()] = o.number("proto_ver") })
		if !f.checkCall(inventory.Other, path, err) {
			return nil
		}
	}
	return versions
}

// isPersistent reports whether a session outlives its connection. An MQTT 5 session can do so despite Clean Start.
// However, some 3.x releases report an expiry interval for every session, so the interval alone does not decide.
func (f *fetcher) isPersistent(o object, protocols map[string]int64) bool {
	expires := o.number("expiry_interval") > 0
	if f.major == 4 {
		return expires
	}
	version, connected := protocols[o.clientID()]
	return o.text("clean_start", "clean_sess") == "false" || expires && protocols != nil && (version == 5 || !connected)
}

// addSession adds a persistent session, and reports whether it did.
func (f *fetcher) addSession(source string, o object, persistent bool, index map[string]int) bool {
	s := inventory.Session{ClientID: o.clientID(), Username: o.optional("username")}
	switch _, moved := index[s.ClientID]; {
	case moved: // it moved to another node while the lists were read
	case !isName(s.ClientID, packet.MaxString):
		f.count(inventory.Sessions, source, 1, malformed)
	case !persistent:
		f.count(inventory.Sessions, source, 1, left("clean sessions, which end with their connection", ""))
	default:
		if expiry := o.number("expiry_interval"); o.text("connected") == "false" && expiry < math.MaxUint32 {
			since, err := time.Parse(time.RFC3339, o.text("disconnected_at"))
			if err != nil { // before v5 the time has no zone, so the expiry interval starts again now
				since = f.now
			}
			s.Ends = since.Add(time.Duration(expiry) * time.Second)
		}
		index[s.ClientID] = len(f.Sessions)
		f.Sessions = append(f.Sessions, s)
		f.count(inventory.Sessions, source, 1, whole)
		if q := f.recordQueue(o); f.major < 5 {
			f.countUnreadQueue(source, q.Length)
		}
		return true
	}
	return false
}

// recordQueue records the state of a session's queue.
func (f *fetcher) recordQueue(o object) inventory.Queue {
	q := inventory.Queue{
		Length: max(o.number("mqueue_len", "message_queue")+o.number("inflight_len", "inflight", "inflight_queue", "inflight_cnt"), 0),
		Limit:  o.number("max_mqueue", "mqueue_max"), // infinity is 0
	}
	if n, err := strconv.ParseInt(o.text("mqueue_dropped", "message_dropped"), 10, 64); err == nil {
		q.Dropped = &n
	}
	f.Queues[o.clientID()] = q
	return q
}

// countUnreadQueue counts queued messages that only the adopt plugin can move.
func (f *fetcher) countUnreadQueue(source string, n int64) {
	if n > 0 {
		f.count(inventory.Queued, source, int(n), elsewhere("the API reports only their number, so they move only through adopt.from",
			"set adopt.from, so that each device's queue is moved when it connects").asMissing())
	}
}

// addSubscription adds a subscription of a persistent session, and reports whether it did.
func (f *fetcher) addSubscription(o object, index map[string]int) bool {
	const source = "GET subscriptions"
	group, filter, _, valid := topic.ParseShare(o.text("topic"))
	if group == "$queue" { // the API reports it as $share/$queue/...
		group = topic.QueueGroup
	}
	qos, err := strconv.Atoi(o.text("qos"))
	switch i, persistent := index[o.clientID()]; {
	case !persistent:
		f.count(inventory.Subscriptions, source, 1, left("their sessions are not migrated", ""))
	case !valid || err != nil || qos < 0 || qos > 2:
		f.count(inventory.Subscriptions, source, 1, left("the topic filter or the QoS is invalid", ""))
	case f.firstSeen("subscription "+o.clientID(), group+"#"+filter):
		s := &f.Sessions[i]
		s.Subscriptions = append(s.Subscriptions, engine.Subscription{Filter: filter, Share: group, QoS: packet.QoS(qos)})
		result := outcome{result: inventory.Whole, why: "filter and QoS only; the API does not report MQTT 5 subscription options"}
		if f.major == 5 {
			u := &s.Subscriptions[len(s.Subscriptions)-1]
			u.NoLocal, u.RetainAsPublished, u.RetainHandling = o.number("nl") == 1 && group == "", o.number("rap") == 1, uint8(min(max(o.number("rh"), 0), 2))
			result = whole
		}
		f.count(inventory.Subscriptions, source, 1, result)
		return true
	}
	return false
}
