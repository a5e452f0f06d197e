package engine

// An OutboxKeeper decides about an outbox in the adopted journal of the given home. If it returns true, the messages stay
// in that outbox, where a consumer can complete the QoS 2 handshakes that the lost node had begun. Otherwise they move
// to the host's outbox of the same name. It is called several times per second while the guest runs, and must not block.
type OutboxKeeper func(home string, adopted *Outbox) bool

// KeepAdopted sets the function that decides about the outboxes of the same name in this engine's guests. With nil, their
// messages move to o.
//
// An outbox with such a function has one consumer for the whole cluster, which relies on each publisher's order. With
// replication, a publisher's session therefore moves only after [Outbox.PassOn] has forwarded its messages or kept them here.
func (o *Outbox) KeepAdopted(keep OutboxKeeper) { o.keep.Store(&keep) }

// keeper returns the function that KeepAdopted has set for o, or for the host's outbox if o belongs to a guest.
func (o *Outbox) keeper() OutboxKeeper {
	own := o
	if g := o.s.e.guest; g != nil {
		if own = g.host.FindOutbox(o.Name()); own == nil {
			return nil
		}
	}
	if keep := own.keep.Load(); keep != nil {
		return *keep
	}
	return nil
}

// passToHost moves the messages of a guest's outbox to the host, whose ID is given, unless a consumer there keeps them.
func (o *Outbox) passToHost(host string) {
	e, keep := o.s.e, o.keeper()
	switch {
	case keep == nil:
	case keep(e.id, o):
		host = ""
	case o.Info().Len > 0:
		e.guest.passedToHost.Store(true)
	}
	o.PassOn(host)
}

// unfinished returns the number of messages in a guest's outbox. An outbox that the host keeps counts as at least one,
// because it may have open handshakes for incoming messages.
func (o *Outbox) unfinished() int {
	if o.stays.Load() {
		return max(o.Info().Len, 1)
	}
	return o.Info().Len
}

// ExpectsMore reports whether o belongs to a guest, and other nodes may still have messages for it that they forwarded
// before its node was lost. Those precede the messages that have gone to the host since. It is false after 30 seconds, so
// that a node that stays down cannot stop the consumer.
func (o *Outbox) ExpectsMore() bool {
	e := o.s.e
	if e.guest == nil {
		return false
	}
	peers := e.links.unconfirmed(func(k *confirmed) bool { return k.outboxes })
	if len(peers) > 0 && !e.links.isWithinGrace(0) {
		e.links.logOvertaking("id", peers[0])
		return false
	}
	return len(peers) > 0
}

// Home returns the ID of the engine that has the outbox.
func (o *Outbox) Home() string { return o.s.e.id }

// Closed reports whether the engine that has the outbox has stopped.
func (o *Outbox) Closed() bool { return o.s.e.closing.Load() }

// Sibling returns the named outbox of the same engine, creating it if necessary.
func (o *Outbox) Sibling(name string) *Outbox { return o.s.e.Outbox(name) }
