package bridge

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
)

// maxFiltersPerPacket is small because hosted brokers accept only a few filters in one SUBSCRIBE.
const maxFiltersPerPacket = 8

// subscriptionState tracks the subscription changes on one connection. At most one request is outstanding.
type subscriptionState struct {
	requested   []string       // filters of the outstanding request; nil if there is none
	wanted      map[string]int // the desired subscriptions when the request was sent
	requestID   uint16
	requestedAt time.Time
	renewing    bool                         // the remote broker may have subscriptions that were made in the other mode
	refusals    map[string]packet.ReasonCode // refused filters, which are retried on the next connection

	noWildcards, noShared bool      // the CONNACK says that the remote broker lacks these features
	retryCutAt            time.Time // when to request the filters that were given up; zero if there are none
}

// A filter is given up for cutPause after maxCuts connections have ended while it was being requested. Otherwise a broker
// that disconnects over one filter would keep the bridge from forwarding anything.
const (
	maxCuts  = 3
	cutPause = 5 * time.Minute
)

// subscriptionCuts counts the connections that ended during a request for a filter.
type subscriptionCuts struct {
	n    int
	last time.Time
}

// blameRequest records that the connection has ended before the outstanding request was answered.
func (r *relay) blameRequest(err error) error {
	for _, f := range r.requested {
		r.cuts = with(r.cuts, f, subscriptionCuts{r.cuts[f].n + 1, time.Now()})
	}
	return fmt.Errorf("%w, before it answered the request for the subscriptions %.100q", err, r.requested)
}

// requestPause is how long forwarding waits for the answer to a request while other data arrives.
const requestPause = time.Second

// mayPassRequest reports whether forwarding continues, because the answer to the outstanding request is behind an incoming backlog.
// It does not while a filter or a message is suspected of ending connections.
func (r *relay) mayPassRequest() bool {
	suspected := slices.ContainsFunc(r.requested, func(f string) bool { return r.cuts[f].n > 0 })
	return r.lastActivity.Sub(r.requestedAt) > requestPause && !suspected && len(r.triage.suspects)+len(r.holds) == 0
}

// isEchoUnknown reports whether a subscription change that is still open decides if a message on the topic comes back.
func (r *relay) isEchoUnknown(name []byte) bool {
	if r.requested == nil || !r.remoteEchoes() && !r.renewing {
		return false
	}
	for f, qos := range r.wanted {
		if has, known := r.session.subscribed[f]; (!known || has != qos) && topic.Match(plainFilter(f), name) {
			return true
		}
	}
	return false
}

func (r *relay) retryCutFilters() {
	if !r.retryCutAt.IsZero() && r.now.After(r.retryCutAt) {
		r.retryCutAt = time.Time{}
		r.subscribe()
	}
}

// obstacle returns why a filter is not requested on this connection, or nil.
func (r *relay) obstacle(filter string) error {
	_, _, shared, _ := topic.ParseShare(filter)
	switch cuts := r.cuts[filter]; {
	case r.refusals[filter].Failed():
		return fmt.Errorf("the remote broker refused the subscription %q: %w", filter, r.refusals[filter])
	case shared && r.noShared:
		return fmt.Errorf("the remote broker does not support shared subscriptions; remove the prefix from %q", filter)
	case r.noWildcards && topic.HasWildcard(filter):
		return fmt.Errorf("the remote broker does not support wildcards; replace the subscription %q with topic names", filter)
	case cuts.n >= maxCuts && time.Since(cuts.last) < cutPause:
		r.retryCutAt = cuts.last.Add(cutPause)
		return fmt.Errorf("the connection ends whenever the bridge requests the subscription %q; check the remote broker's access rules", filter)
	}
	return nil
}

// mergeCovered replaces each filter that another one covers with that one, at the higher QoS. Many brokers send a message
// once for each subscription that matches it.
func (r *relay) mergeCovered(wanted map[string]int) {
	plain := slices.DeleteFunc(slices.Sorted(maps.Keys(wanted)), func(f string) bool { return plainFilter(f) != f })
	for _, narrow := range plain {
		for _, wide := range plain {
			if wide != narrow && wanted[wide] != unsubscribed && wanted[narrow] != unsubscribed && topic.Covers(wide, narrow) &&
				(narrow[0] != '$' || wide[0] == '$') && r.obstacle(wide) == nil {
				wanted[wide], wanted[narrow] = max(wanted[wide], wanted[narrow]), unsubscribed
			}
		}
	}
}

// subscribe sends the next SUBSCRIBE or UNSUBSCRIBE that the plan requires. When none is needed, it marks the bridge as
// running.
func (r *relay) subscribe() {
	if r.requested != nil {
		return
	}
	if r.adopted {
		r.assumeSubscriptions()
		return
	}
	r.wanted = map[string]int{}
	for f := range r.session.subscribed {
		r.wanted[f] = unsubscribed
	}
	maps.Copy(r.wanted, r.plan.Load().subscriptions)
	r.mergeCovered(r.wanted)
	var add, remove []string
	var refused error
	for _, f := range slices.Sorted(maps.Keys(r.wanted)) {
		has, known := r.session.subscribed[f]
		switch obstacle := r.obstacle(f); {
		case known && has == r.wanted[f]:
		case r.wanted[f] == unsubscribed:
			if obstacle == nil && (known || r.resumed) {
				remove = append(remove, f)
			} else if !known && !r.resumed {
				r.forgetFilter(f)
			}
		case obstacle != nil:
			refused = obstacle
			r.queue.Failed(refused)
		default:
			add = append(add, f)
		}
	}
	if len(add)+len(remove) == 0 {
		r.recordMode()
		r.setStatus(true, nil, refused)
		return
	}
	r.requestID, r.requestedAt = r.outbox.SpareID(), time.Now()
	if len(add) == 0 {
		r.requested = r.nextRequest(remove)
		r.send(&packet.Unsubscribe{PacketID: r.requestID, Filters: r.requested})
		return
	}
	r.requested = r.nextRequest(add)
	if r.renewing { // mosquitto does not change the mode of an existing subscription
		r.send(&packet.Unsubscribe{PacketID: r.spareID(1), Filters: r.requested})
	}
	p := &packet.Subscribe{PacketID: r.requestID}
	for _, f := range r.requested {
		p.Filters = append(p.Filters, r.subscription(f))
	}
	r.send(p)
}

// spareID returns the packet identifier that is n places after the one for a request. No outgoing message is near either.
func (r *relay) spareID(n int) uint16 {
	return uint16((int(r.outbox.SpareID())+n-1)%math.MaxUint16 + 1)
}

// nextRequest returns the first filters that fit into one packet. After a connection has ended during a request, they are
// requested one by one.
func (r *relay) nextRequest(filters []string) []string {
	if slices.ContainsFunc(filters, func(f string) bool { return r.cuts[f].n > 0 }) {
		return filters[:1]
	}
	return filters[:min(len(filters), maxFiltersPerPacket)]
}

func (r *relay) subscription(filter string) packet.Subscription {
	s := packet.Subscription{Filter: filter, QoS: min(packet.QoS(r.wanted[filter]), r.limits.qos)}
	if r.remote.Version() == packet.V5 {
		_, _, shared, _ := topic.ParseShare(filter)
		s.NoLocal, s.RetainAsPublished = !shared, true // [MQTT-3.8.3-4]
		if !r.settings.resendRetained && !r.record.NeedsRetained {
			s.RetainHandling = packet.RetainSendIfNew
		}
	}
	return s
}

// handleSuback handles the SUBACK or UNSUBACK for the outstanding request.
func (r *relay) handleSuback(id uint16, codes []packet.ReasonCode) error {
	if r.requested == nil || id != r.requestID || len(codes) != len(r.requested) {
		return errors.New("the remote broker sent a SUBACK or UNSUBACK that does not match the request")
	}
	for i, f := range r.requested {
		delete(r.cuts, f)
		if r.wanted[f] == unsubscribed {
			r.forgetFilter(f)
		}
		if codes[i].Failed() {
			r.refusals = with(r.refusals, f, codes[i])
		} else {
			r.session.subscribed = with(r.session.subscribed, f, r.wanted[f])
		}
	}
	r.requested, r.replays.until = nil, time.Now().Add(replayWindow)
	r.subscribe()
	return nil
}

// forgetFilter records that the session does not have a subscription. The session at another address may still have it.
func (r *relay) forgetFilter(filter string) {
	if r.settings.hasOneSession() {
		r.note.forget(filter)
	}
}

// matches reports whether any of the subscriptions matches the topic.
func matches(subscriptions map[string]int, name []byte) bool {
	for f, qos := range subscriptions {
		if qos != unsubscribed && topic.Match(plainFilter(f), name) {
			return true
		}
	}
	return false
}
