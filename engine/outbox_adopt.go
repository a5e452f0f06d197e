package engine

import "time"

// An OutboxKeeper decides about an outbox in the adopted journal of the given home. If it returns true, the messages stay
// in that outbox, where a consumer can complete the QoS 2 handshakes that the lost node had begun. Otherwise they move
// to the host's outbox of the same name. It is called several times per second while the guest runs, and must not block.
type OutboxKeeper func(home string, adopted *Outbox) bool

// KeepAdopted sets the function that decides about the outboxes of the same name in this engine's guests. With nil, their
// messages move to o.
func (o *Outbox) KeepAdopted(keep OutboxKeeper) { o.keep.Store(&keep) }

// passToHost moves the messages of a guest's outbox to the host, whose ID is given, unless a consumer there keeps them.
func (o *Outbox) passToHost(host string) {
	e := o.s.e
	if own := e.guest.host.FindOutbox(o.Name()); own != nil {
		if keep := own.keep.Load(); keep != nil && *keep != nil && (*keep)(e.id, o) {
			host = ""
		}
	}
	o.kept.Store(host == "")
	o.PassOn(host)
}

// unfinished returns the number of messages in a guest's outbox. An outbox that the host keeps counts as at least one,
// because it may have open handshakes for incoming messages.
func (o *Outbox) unfinished() int {
	if o.kept.Load() {
		return max(o.Info().Len, 1)
	}
	return o.Info().Len
}

// outboxPeerWait is how long after its start a guest's outboxes wait for a node that does not confirm its last message.
const outboxPeerWait = int64(30 * time.Second)

// ExpectsMore reports whether o belongs to a guest, and other nodes may still have messages for it that they forwarded
// before its node was lost. Those precede the messages that have gone to the host since. It is false after 30 seconds, so
// that a node that stays down cannot stop the consumer.
func (o *Outbox) ExpectsMore() bool {
	e := o.s.e
	return e.guest != nil && e.time()-e.links.restoredAt < outboxPeerWait &&
		len(e.unconfirmed(func(k *confirmed) bool { return k.outboxes })) > 0
}

// Home returns the ID of the engine that has the outbox.
func (o *Outbox) Home() string { return o.s.e.id }

// Closed reports whether the engine that has the outbox has stopped.
func (o *Outbox) Closed() bool { return o.s.e.closing.Load() }

// Sibling returns the named outbox of the same engine, creating it if necessary.
func (o *Outbox) Sibling(name string) *Outbox { return o.s.e.Outbox(name) }
