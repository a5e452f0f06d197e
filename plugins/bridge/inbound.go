package bridge

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
)

// receive publishes a message of the far end here.
func (r *relay) receive(p *packet.Publish) error {
	if p.TopicAlias != 0 {
		return errors.New("the far end uses a topic alias, and was allowed none")
	}
	if p.Retain || len(p.Payload) == 0 { // what is retained here is looked at
		if err := r.flush(); err != nil {
			return err
		}
	}
	name := r.settings.inPrefix + string(p.Topic)
	switch {
	case r.session.repeats.again(p), p.QoS == 2 && r.session.withheld[p.PacketID]:
	case r.isOwn(p), r.isReplay(name, p), r.session.echoes.take(p):
	case !matches(r.plan.Load().subscriptions, p.Topic):
		r.queue.Failed(fmt.Errorf("%.200q is passed over: the far end has kept a subscription that the bridge has no more", p.Topic))
	case len(name) > packet.MaxString:
		r.queue.Drop(1, fmt.Errorf("the topic %.200q is too long", name))
	default:
		if r.plain() && len(p.Payload) == 0 && r.env.Engine.RetainedOf(name) != nil {
			p.Retain = true // such a far end takes the flag off [MQTT-3.3.1-9]
		}
		p.Topic, p.SubscriptionIDs = []byte(name), nil
		r.toNear = append(r.toNear, p)
		r.queue.Received.Add(1)
		if p.QoS > 0 {
			r.owed = append(r.owed, nil)
		}
		return nil
	}
	r.withhold(p)
	return nil
}

// withhold acknowledges a message that is not published here, in its turn [MQTT-4.6.0-2] [MQTT-4.6.0-3].
func (r *relay) withhold(p *packet.Publish) {
	switch p.QoS {
	case 1:
		r.owed = append(r.owed, &packet.Ack{Kind: packet.TypePuback, PacketID: p.PacketID})
	case 2:
		r.owed = append(r.owed, &packet.Ack{Kind: packet.TypePubrec, PacketID: p.PacketID})
		r.session.withheld = with(r.session.withheld, p.PacketID, true)
	}
	r.answer()
}

// answer sends the acknowledgements whose turn it is.
func (r *relay) answer() {
	for ; len(r.owed) > 0 && r.owed[0] != nil; r.owed = r.owed[1:] {
		r.send(r.owed[0])
	}
}

// nearAck passes an acknowledgement of the outbox on. What it acknowledges is stored.
func (r *relay) nearAck(a *packet.Ack) error {
	code := a.Code
	a.Code = packet.Success
	switch {
	case a.Kind == packet.TypePubrel && r.limits.qos < 2: // left from before max_qos was set
		r.tell(packet.TypePubcomp, a.PacketID, packet.Success)
	case a.Kind == packet.TypePubrel || a.Kind == packet.TypePubcomp:
		r.send(a)
	case code == packet.QuotaExceeded: // the far end keeps it
		return fmt.Errorf("this node takes no message now: %w", code)
	default:
		if code.Failed() {
			r.queue.Drop(1, fmt.Errorf("a plugin refuses a message of the far end: %w", code))
		}
		r.owed[0] = a
		r.answer()
	}
	return nil
}

// replayTime is how long after a subscription, or after the replay before, a retained message may be a replay.
const replayTime = 3 * time.Second

// replays are the retained messages that a subscription brings. MQTT does not tell them from new ones.
type replays struct {
	until   time.Time
	seen    map[string]bool // topics that have had theirs; no more than are retained here
	backlog time.Time       // what was published here since then had not gone out before this connection; zero: nothing
}

// isReplay reports whether a message is a replay that would tell nothing new, or undo a later change made here.
func (r *relay) isReplay(name string, p *packet.Publish) bool {
	x := &r.replays
	if r.asked == nil && r.now.After(x.until) {
		x.seen = nil
		return false
	}
	if !p.Retain || r.settings.resendRetained || x.seen[name] {
		return false
	}
	here := r.env.Engine.RetainedOf(name)
	if here == nil || here.At.After(r.askedAt) && !r.resumed { // else it came from the queue of the far end
		return false
	}
	newer := !r.resumed && !x.backlog.IsZero() && !here.At.Before(x.backlog) && here.From != r.queue.ClientID() &&
		slices.ContainsFunc(r.plan.Load().Forwards, func(f string) bool { return topic.Match(f, name) })
	if !newer && !bytes.Equal(here.Payload, p.Payload) {
		return false
	}
	x.seen, x.until = with(x.seen, name, true), r.now.Add(replayTime)
	return true
}
