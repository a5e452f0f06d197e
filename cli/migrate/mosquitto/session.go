package mosquitto

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/cli/migrate/inventory"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
)

// readAccess describes which topics a client may read.
type readAccess struct {
	all       bool
	read      []entry
	uncertain string // if not empty, why the client may have had more access than read grants
}

func (s *dbImporter) accessOf(c *dbClient) readAccess {
	switch p := s.policyAt(c.port); {
	case p == nil:
		return readAccess{all: true}
	case p.partial:
		return readAccess{uncertain: "the access rules that mosquitto applied to this session are unknown"}
	case s.db.version < 6:
		return readAccess{read: resolve(p.patterns.read, "", c.id), uncertain: "this database version does not record the session's user, so its access rules are unknown"}
	case c.possibleUser != "":
		v := readAccess{uncertain: "the database does not show whether the session belongs to a user or is anonymous"}
		named := resolve(p.of(c.possibleUser).read, c.possibleUser, c.id)
		for _, e := range resolve(p.of("").read, "", c.id) {
			if e.allow {
				v.read = append(v.read, within(named, e.filter)...)
			} else {
				v.read = append(v.read, e)
			}
		}
		return v
	default:
		return readAccess{read: resolve(p.of(c.user).read, c.user, c.id)}
	}
}

func (s *dbImporter) session(c *dbClient) {
	switch {
	case !c.listed || !validName(c.id) || c.user != "" && !validName(c.user):
		s.skipSession(c, s.file, corrupt, saveAgain)
	case s.isBridge(c) && s.start != nil && slices.ContainsFunc(c.deliveries, func(d delivery) bool { return d.out }):
		s.missing(inventory.Queued, s.rowName(c.id), 1, "the queue of a bridge cannot be taken over; let mosquitto deliver it first", "")
	case s.isBridge(c):
		s.skipSession(c, s.rowName(c.id), "the session belongs to one of mosquitto's own bridges", "let the bridge empty its queue before you shut down mosquitto")
	case c.expiresAt != 0 && c.expiresAt <= s.now.Unix():
		s.skipSession(c, s.file, "the session has expired", "")
	default:
		v := s.accessOf(c)
		out := inventory.Session{ClientID: c.id, Username: c.user, Queue: s.queue(c, v)}
		out.Subscriptions, out.Parts = s.subscriptions(c, v)
		if c.expiresAt != 0 && c.expiresAt < math.MaxUint32 { // mosquitto stores "never" as the current time plus MaxUint32
			out.Ends = time.Unix(c.expiresAt, 0)
		}
		s.inv.Sessions = append(s.inv.Sessions, out)
		if c.possibleUser != "" {
			s.changed(inventory.Sessions, s.file, 1, "imported without a username, because the stored one may belong to another session", "")
		} else {
			s.whole(inventory.Sessions, s.file, 1, "")
		}
	}
}

// skipSession counts a session that is not migrated, with its subscriptions and queued messages.
func (s *dbImporter) skipSession(c *dbClient, name, why, todo string) {
	s.skip(inventory.Sessions, name, why, todo)
	for range c.subscriptions {
		s.skip(inventory.Subscriptions, name, why, todo)
	}
	for _, d := range c.deliveries {
		if d.out {
			s.skip(inventory.Queued, name, why, todo)
		}
	}
}

// subscriptions returns a client's subscriptions, narrowed to the topics that it may read, so that an offline
// session queues no others. A start keeps a wider filter, and returns its granted parts.
func (s *dbImporter) subscriptions(c *dbClient, v readAccess) (out []engine.Subscription, granted map[string]engine.Parts) {
	const kind, again = inventory.Subscriptions, "have the client subscribe again, to topics that it may read"
	places := map[string]int{}
	add := func(sub engine.Subscription) bool {
		if i, ok := places[sub.Name()]; ok {
			out[i].QoS = max(out[i].QoS, sub.QoS)
			s.left(kind, s.file, 1, "the session has another subscription with the same filter", "")
			return false
		}
		places[sub.Name()], out = len(out), append(out, sub)
		return true
	}
	for _, sub := range c.subscriptions {
		if why := parseShare(&sub); why != "" {
			s.skip(kind, s.file, why, "")
			continue
		}
		parts := narrow(v.read, sub.Filter, s.start != nil) // the node of a migration may have other rules
		isWhole := v.all || slices.Contains(parts, sub.Filter)
		if isWide := !isWhole && len(parts) > 0 && s.start != nil; isWhole || isWide {
			if add(sub) {
				s.whole(kind, s.file, 1, "")
			}
			if isWide {
				if granted == nil {
					granted = map[string]engine.Parts{}
				}
				granted[sub.Name()] = engine.NewParts(parts)
			}
			continue
		}
		name := s.rowName(fmt.Sprintf("%.100s", sub.Name()))
		if len(parts) == 0 && v.uncertain != "" {
			s.missing(kind, s.file, 1, v.uncertain, again)
		} else if len(parts) == 0 {
			s.left(kind, name, 1, "it would receive messages that mosquitto's rules withheld", again)
		}
		for _, sub.Filter = range parts {
			if add(sub) {
				s.changed(kind, name, 1, "narrowed to filters that the client may read in full; parts that contain a denied topic are not migrated", again)
			}
		}
	}
	return out, granted
}

// parseShare splits the share group off a subscription's filter, or returns why the subscription cannot be migrated.
func parseShare(sub *engine.Subscription) (why string) {
	group, filter, shared, ok := topic.ParseShare(sub.Filter)
	switch {
	case !ok || !validName(sub.Filter) || sub.QoS > 2 || sub.RetainHandling > 2 || sub.ID > packet.MaxSubscriptionID:
		return corrupt
	case topic.IsSys(filter) && !strings.HasPrefix(filter, "$SYS/broker/") && !topic.Match(filter, "$SYS/broker/uptime"):
		return "a subscription to $SYS topics that Lacewing does not publish"
	case group == topic.QueueGroup || strings.HasPrefix(filter, topic.LocalPrefix):
		return "the prefixes $queue/ and $local/ have a special meaning in Lacewing"
	}
	sub.Share, sub.Filter, sub.NoLocal = group, filter, sub.NoLocal && !shared
	return ""
}

// queue returns the messages that await delivery to a client. The file lists the inflight ones first.
func (s *dbImporter) queue(c *dbClient, v readAccess) (out []*engine.Message) {
	const kind = inventory.Queued
	for _, d := range c.deliveries {
		if !d.out {
			continue
		}
		switch m := s.lookup(kind, d.message); {
		case m == nil:
		case d.qos > 2:
			s.skip(kind, s.file, corrupt, "")
		case d.state == resendPubrel || d.state == awaitsPubcomp:
			s.left(kind, s.file, 1, "the client already received the message (PUBREC); only the end of the QoS 2 handshake was outstanding",
				"if the client processes messages only on PUBREL, let it connect to mosquitto once more")
		case !v.all && v.uncertain == "" && !allows(v.read, m.Topic): // if the rules are uncertain, trust that the message was allowed when queued
			s.left(kind, s.file, 1, "mosquitto's rules no longer allow the client to read it", "")
		default:
			out = append(out, s.variantOf(variant{d.message, packet.QoS(d.qos), d.retain}))
			if d.dup || d.state == awaitsPuback || d.state == awaitsPubrec {
				s.changed(kind, s.file, 1, "sent but not acknowledged; it will be sent again and may arrive twice, even with QoS 2", "")
			} else {
				s.whole(kind, s.file, 1, "")
			}
		}
	}
	return out
}
