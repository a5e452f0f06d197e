package bridge

import (
	"bytes"
	"errors"
	"fmt"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
)

// receive publishes a message from the remote broker locally, unless it is a duplicate or an echo.
func (r *relay) receive(p *packet.Publish) error {
	if p.TopicAlias != 0 {
		return errors.New("the remote broker used a topic alias, which the bridge does not allow")
	}
	if r.adopted && p.QoS > 0 && (p.QoS == 1 || !r.outbox.AwaitsRelease(p.PacketID)) {
		return nil // the remote broker sends it again when the bridge connects with its own outbox
	}
	if p.Retain || len(p.Payload) == 0 || r.settings.unflaggedRetained { // the checks below read the local retained messages, which must be current
		if err := r.flush(); err != nil {
			return err
		}
	}
	name := r.settings.inMappings.rename(p.Topic)
	r.checkEcho(p)
	r.receivedAt = r.now
	r.replays.remoteBacklog = r.replays.remoteBacklog || r.replays.until.IsZero()
	if p.QoS == 2 && !r.adopted {
		r.checkReuse(p)
	}
	switch rejection := r.env.Engine.CheckContent(name, p); {
	case r.session.duplicates.isDuplicate(p), p.QoS == 2 && r.session.unpublished[p.PacketID]:
	case isExpiredRepeat(p):
		if p.QoS < 2 || !r.outbox.AwaitsRelease(p.PacketID) { // otherwise it was published in time
			r.queue.CountDiscarded(name, engine.DropExpired, 1)
		}
	case r.isOwn(p), r.settings.isReport(p.Topic), r.isReplay(name, p), r.session.echoes.consume(p):
	case r.settings.isNotification(name), r.settings.notifiesRemote && r.settings.isNotification(string(p.Topic)):
	case !matches(r.plan.Load().subscriptions, p.Topic):
		if !topic.IsSys(p.Topic) { // EMQX 4.4 sends its $SYS topics for a filter that begins with a wildcard
			r.queue.Failed(fmt.Errorf("ignored a message on %.200q: the remote broker still has a subscription that was removed from the bridge", p.Topic))
		}
	case name == "" || len(name) > packet.MaxString:
		r.queue.Drop(1, fmt.Errorf("the topic %.200q is empty or too long after applying receive_strip_prefix and receive_mountpoint", p.Topic))
	case rejection != nil:
		r.queue.DropMessage(name, fmt.Errorf("rejected a message on %.200q: %w", p.Topic, rejection))
	case r.adopted && p.QoS == 0:
		r.mapResponseTopic(p)
		r.publishOnHost(name, p)
	default:
		if r.remoteEchoes() && len(p.Payload) == 0 && r.env.Engine.RetainedOf(name) != nil {
			p.Retain = true // the remote broker cleared the retain flag [MQTT-3.3.1-9]
		}
		if p.Retain && (r.keepsLocalValue(name) || r.isSuperseded(name, p)) {
			p.Retain = false
			r.replays.superseded = with(r.replays.superseded, name, messageHash(p))
		}
		r.mapResponseTopic(p)
		p.Topic, p.SubscriptionIDs = []byte(name), nil
		r.toLocal = append(r.toLocal, p)
		r.queue.Received.Add(1)
		if p.QoS > 0 {
			r.pendingAcks = append(r.pendingAcks, nil)
		}
		return nil
	}
	r.ackUnpublished(p)
	return nil
}

// mapResponseTopic gives a request the local topic from which a reply reaches its response topic at the remote broker.
func (r *relay) mapResponseTopic(p *packet.Publish) {
	if remote := p.Properties.ResponseTopic(); remote != nil {
		if local, found := r.settings.outMappings.reverse(string(remote), r.plan.Load().Forwards); found {
			p.Properties = p.Properties.WithResponseTopic(local)
		}
	}
}

// ackUnpublished acknowledges a message that is not published locally. The acknowledgement keeps its place in the order
// [MQTT-4.6.0-2] [MQTT-4.6.0-3].
func (r *relay) ackUnpublished(p *packet.Publish) {
	switch p.QoS {
	case 1:
		r.pendingAcks = append(r.pendingAcks, &packet.Ack{Kind: packet.TypePuback, PacketID: p.PacketID})
	case 2:
		r.pendingAcks = append(r.pendingAcks, &packet.Ack{Kind: packet.TypePubrec, PacketID: p.PacketID})
		r.session.unpublished = with(r.session.unpublished, p.PacketID, true)
	}
	r.sendPendingAcks()
}

// sendPendingAcks sends acknowledgements in order, up to the first one that the outbox has not yet provided.
func (r *relay) sendPendingAcks() {
	for ; len(r.pendingAcks) > 0 && r.pendingAcks[0] != nil; r.pendingAcks = r.pendingAcks[1:] {
		r.send(r.pendingAcks[0])
	}
}

// handleLocalAck relays an acknowledgement from the outbox to the remote broker. The message is already persisted.
func (r *relay) handleLocalAck(a *packet.Ack) error {
	code := a.Code
	a.Code = packet.Success
	switch {
	case a.Kind == packet.TypePubrel && r.limits.qos < 2: // a handshake from before max_qos was lowered
		r.ackOutbox(packet.TypePubcomp, a.PacketID)
	case a.Kind == packet.TypePubcomp && r.abandoned[a.PacketID]:
		delete(r.abandoned, a.PacketID)
		r.completing--
	case a.Kind == packet.TypePubrel || a.Kind == packet.TypePubcomp:
		if a.Kind == packet.TypePubrel && !code.Failed() { // its timeout starts when it is sent
			r.releasing[a.PacketID] = r.now
		}
		if a.Kind == packet.TypePubcomp {
			r.completing--
		}
		r.send(a)
	case code == packet.QuotaExceeded: // unacknowledged, so the remote broker keeps the message
		return fmt.Errorf("this node is currently rejecting messages: %w", code)
	default:
		if code.Failed() {
			r.queue.Drop(1, fmt.Errorf("a plugin rejected a message from the remote broker: %w", code))
		}
		r.pendingAcks[0] = a
		r.sendPendingAcks()
	}
	return nil
}

// replayWindow is how long after a subscription, or after the previous replay, a retained message can still be a
// replay.
const replayWindow = 3 * time.Second

// replays tracks the retained messages that the remote broker sends in response to a subscription. MQTT does not
// distinguish them from newly published retained messages.
type replays struct {
	until   time.Time
	seen    map[string]bool // topics already replayed; bounded by the number of local retained messages
	backlog time.Time       // time of the oldest message queued when this connection began; zero if none

	remoteBacklog bool              // a message has arrived before the first SUBACK, so more queued ones may follow it
	superseded    map[string]uint64 // by topic, the hash of the last message that isSuperseded; bounded like seen
}

// isReplay reports whether p is a replayed retained message that must be dropped, because it equals the local value or
// would overwrite a newer one.
func (r *relay) isReplay(name string, p *packet.Publish) bool {
	x := &r.replays
	if r.requested == nil && r.now.After(x.until) && !r.record.NeedsRetained {
		x.seen, x.superseded = nil, nil
		return false
	}
	if !p.Retain && !r.settings.unflaggedRetained || r.settings.resendRetained || x.seen[name] {
		return false
	}
	local := r.env.Engine.RetainedOf(name)
	if local == nil || local.At.After(r.env.Engine.ClusterTime(r.requestedAt)) && !r.resumed { // on a resumed session, a newer value came from the remote queue
		return false
	}
	// A resumed session also has queued messages, which must not be lost. With MQTT 5, it gets no replay for its subscriptions.
	mustBeReplay := !r.resumed || !x.remoteBacklog && r.remote.Version() != packet.V5
	isOlder := p.Retain && mustBeReplay && r.wasQueued(name, local)
	if !isOlder && !bytes.Equal(local.Payload, p.Payload) && !x.repeatsSuperseded(name, p) {
		return false
	}
	x.seen, x.until = with(x.seen, name, true), r.now.Add(replayWindow)
	return true
}

// wasQueued reports whether local, the retained message on a topic, was queued for the remote broker when this connection began.
func (r *relay) wasQueued(name string, local *engine.Message) bool {
	oldest := r.replays.backlog
	inBacklog := !oldest.IsZero() && !local.At.Before(oldest) && (!r.resumed || !local.At.After(r.env.Engine.ClusterTime(r.began)))
	return inBacklog && local.From != r.queue.ClientID() && isForwarded(r.plan.Load().Forwards, name)
}

// isSuperseded reports whether a queued local message replaces the retained message p at the remote broker. If the node retained p, the
// brokers would swap their values.
func (r *relay) isSuperseded(name string, p *packet.Publish) bool {
	x := &r.replays
	if !r.resumed || r.settings.resendRetained {
		return false
	}
	precedesBacklog := !r.delivered && r.lastQoS0.IsZero() && r.now.Sub(r.began) < replayWindow
	_, hadOther := x.superseded[name]
	mayBeReplay := r.remote.Version() != packet.V5 && r.now.Before(x.until) && !x.seen[name] && !hadOther
	if !precedesBacklog && !mayBeReplay {
		return false
	}
	local := r.env.Engine.RetainedOf(name)
	if local == nil || !r.wasQueued(name, local) {
		return false
	}
	if mayBeReplay { // a long series of replays keeps the window open
		x.until = r.now.Add(replayWindow)
	}
	return true
}

func (x *replays) repeatsSuperseded(name string, p *packet.Publish) bool {
	hash, found := x.superseded[name]
	return found && hash == messageHash(p)
}
