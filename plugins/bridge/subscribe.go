package bridge

import (
	"errors"
	"fmt"
	"maps"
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
	refusals    map[string]packet.ReasonCode // refused filters, which are retried on the next connection
}

// subscribe sends the next SUBSCRIBE or UNSUBSCRIBE that the plan requires. When none is needed, it marks the bridge as
// running.
func (r *relay) subscribe() {
	if r.requested != nil {
		return
	}
	r.wanted = map[string]int{}
	for f := range r.session.subscribed {
		r.wanted[f] = unsubscribed
	}
	maps.Copy(r.wanted, r.plan.Load().subscriptions)
	var add, remove []string
	var refused error
	for _, f := range slices.Sorted(maps.Keys(r.wanted)) {
		switch has, known := r.session.subscribed[f]; {
		case known && has == r.wanted[f]:
		case r.wanted[f] == unsubscribed:
			remove = append(remove, f)
		case r.refusals[f].Failed():
			refused = fmt.Errorf("the remote broker refused the subscription %q: %w", f, r.refusals[f])
			r.queue.Failed(refused)
		default:
			add = append(add, f)
		}
	}
	if len(add)+len(remove) == 0 {
		r.setStatus(true, nil, refused)
		return
	}
	r.requestID, r.requestedAt = r.queue.SpareID(), time.Now()
	if len(add) == 0 {
		r.requested = remove[:min(len(remove), maxFiltersPerPacket)]
		r.send(&packet.Unsubscribe{PacketID: r.requestID, Filters: r.requested})
		return
	}
	r.requested = add[:min(len(add), maxFiltersPerPacket)]
	p := &packet.Subscribe{PacketID: r.requestID}
	for _, f := range r.requested {
		p.Filters = append(p.Filters, r.subscription(f))
	}
	r.send(p)
}

func (r *relay) subscription(filter string) packet.Subscription {
	s := packet.Subscription{Filter: filter, QoS: min(packet.QoS(r.wanted[filter]), r.limits.qos)}
	if r.remote.Version() == packet.V5 {
		_, _, shared, _ := topic.ParseShare(filter)
		s.NoLocal, s.RetainAsPublished = !shared, true // [MQTT-3.8.3-4]
		if !r.settings.resendRetained {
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

// matches reports whether any of the subscriptions matches the topic.
func matches(subscriptions map[string]int, name []byte) bool {
	for f, qos := range subscriptions {
		if _, filter, _, _ := topic.ParseShare(f); qos != unsubscribed && topic.Match(filter, name) {
			return true
		}
	}
	return false
}
