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
const filtersAtOnce = 8

// subscriptionState tracks the subscription changes on one connection. At most one request is outstanding.
type subscribing struct {
	asked    []string       // filters of the outstanding request; nil if there is none
	wanted   map[string]int // the desired subscriptions when the request was sent
	askedID  uint16
	askedAt  time.Time
	refusals map[string]packet.ReasonCode // refused filters, which are retried on the next connection
}

// subscribe sends the next SUBSCRIBE or UNSUBSCRIBE that the plan requires. When none is needed, it marks the bridge as
// running.
func (r *relay) subscribe() {
	if r.asked != nil {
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
		r.note(true, nil, refused)
		return
	}
	r.askedID, r.askedAt = r.queue.SpareID(), time.Now()
	if len(add) == 0 {
		r.asked = remove[:min(len(remove), filtersAtOnce)]
		r.send(&packet.Unsubscribe{PacketID: r.askedID, Filters: r.asked})
		return
	}
	r.asked = add[:min(len(add), filtersAtOnce)]
	p := &packet.Subscribe{PacketID: r.askedID}
	for _, f := range r.asked {
		p.Filters = append(p.Filters, r.subscription(f))
	}
	r.send(p)
}

func (r *relay) subscription(filter string) packet.Subscription {
	s := packet.Subscription{Filter: filter, QoS: min(packet.QoS(r.wanted[filter]), r.limits.qos)}
	if r.far.Version() == packet.V5 {
		_, _, shared, _ := topic.ParseShare(filter)
		s.NoLocal, s.RetainAsPublished = !shared, true // [MQTT-3.8.3-4]
		if !r.settings.resendRetained {
			s.RetainHandling = packet.RetainSendIfNew
		}
	}
	return s
}

// handleSuback handles the SUBACK or UNSUBACK for the outstanding request.
func (r *relay) confirmed(id uint16, codes []packet.ReasonCode) error {
	if r.asked == nil || id != r.askedID || len(codes) != len(r.asked) {
		return errors.New("the remote broker sent a SUBACK or UNSUBACK that does not match the request")
	}
	for i, f := range r.asked {
		if codes[i].Failed() {
			r.refusals = with(r.refusals, f, codes[i])
		} else {
			r.session.subscribed = with(r.session.subscribed, f, r.wanted[f])
		}
	}
	r.asked, r.replays.until = nil, time.Now().Add(replayTime)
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
