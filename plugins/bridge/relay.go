package bridge

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/inproc"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/outbox"
)

const (
	maxOutput         = 256 << 10 // bytes buffered for the remote broker; further messages stay in the outbox
	maxDuplexOutput   = 8 << 10   // replaces it if messages come in too, because their acknowledgements wait behind it
	maxWaiting        = 8 << 20   // bytes read from the outbox that may not be sent yet
	maxPendingAcks    = 1 << 16   // there are no more packet identifiers than this
	tickInterval      = 100 * time.Millisecond
	disconnectTimeout = time.Second // for sending DISCONNECT
)

// relay passes packets between the outbox and the remote broker for the duration of one connection. It keeps the packet
// identifiers unchanged, so every acknowledgement is end to end and all QoS 2 state lives in the two sessions. A single
// goroutine owns it.
type relay struct {
	*client
	remote    *remoteConn
	local     *outbox.Client
	limits    limits
	keepAlive time.Duration
	origin    string // identifies this cluster in originProperty
	resumed   bool   // the remote broker resumed the session
	flagged   bool   // CONNECT had the bridge flag
	inCluster bool   // another node may have run the bridge before

	target     target
	book       sessionBook // as it was before this connection
	record     sessionRecord
	restoredAt time.Time // of the last restore, if any

	aliases        aliases
	echoCheck      echoCheck
	notifications  int    // the states that have been sent
	notificationID uint16 // the packet identifier of the latest state

	adopted bool // the outbox belongs to an adopted journal; see adopt.go

	toRemote    []byte
	toLocal     []packet.Packet
	pendingAcks []*packet.Ack // acknowledgements for incoming messages, in order; nil until the outbox provides it
	completing  int           // PUBCOMP packets that the outbox has yet to provide

	outboundState
	subscriptionState
	releaseState
	handshakeState
	replays replays
	reports reportState

	began, now, lastActivity, lastPing, lastWrite time.Time
	receivedAt                                    time.Time // of the last incoming message
	reads, writes                                 int64     // the progress of the connection at lastActivity
}

func newRelay(c *client, conn *remoteConn, a attempt, ack *packet.Connack) *relay {
	resumed := ack.SessionPresent || a.version == packet.V31 && !a.clean // MQTT 3.1 has no Session Present flag
	now := time.Now()
	r := &relay{
		client: c, remote: conn, target: a.target, flagged: a.flagged, limits: a.limits, keepAlive: c.settings.keepAlive, origin: identity(c.env.Store.View(), "origin"),
		resumed: resumed, adopted: c.outbox != c.queue.Outbox, began: now, now: now, lastActivity: now, lastPing: now, lastWrite: now,
	}
	r.loops.enabled, r.loops.pausedAt = !c.unleased, time.Time{}
	r.inflight, r.releasing = map[uint16]outgoing{}, map[uint16]time.Time{}
	if conn.Version() != packet.V5 {
		return r
	}
	r.aliases.limit = int(ack.TopicAliasMaximum) // [MQTT-3.2.2-17]
	r.noWildcards, r.noShared = ack.WildcardUnavailable, ack.SharedSubsUnavailable
	r.limits.inflight = min(r.limits.inflight, int(ack.ReceiveMaximum)) // [MQTT-3.3.4-7]
	r.limits.qos = min(r.limits.qos, ack.MaximumQoS.Or(2))              // [MQTT-3.2.2-11]
	r.limits.retain = r.limits.retain && !ack.RetainUnavailable         // [MQTT-3.2.2-14]
	if ack.MaximumPacketSize > 0 {                                      // [MQTT-3.2.2-15]
		r.limits.size = int(min(uint32(r.limits.size), ack.MaximumPacketSize))
	}
	if ack.ServerKeepAlive.Set { // [MQTT-3.2.2-21]
		r.keepAlive = time.Duration(ack.ServerKeepAlive.Value) * time.Second
	}
	return r
}

// run relays until the connection or ctx ends. It keeps reading while writes are blocked, which prevents a deadlock
// with a remote broker that is itself blocked writing.
func (r *relay) run(ctx context.Context) (err error) {
	if r.keepAlive > 0 && r.keepAlive <= r.settings.keepAlive { // the remote broker may have asked for none, or for a longer one
		r.remote.stopProbes()
	}
	r.replays.backlog = r.outbox.Info().Oldest
	r.triage.reconnect(r.now)
	r.resumeHolds()
	r.window = r.wantedWindow()
	r.prepareOrigins()
	if r.local, err = outbox.Attach(ctx, r.outbox, r.window); err != nil {
		return err
	}
	r.findOpenHandshakes()
	r.waiting, r.unsent = r.unsent, nil
	for _, m := range r.waiting {
		r.waitingBytes += m.size()
	}
	defer func() { r.detach(ctx.Err() != nil) }()
	if r.settings.resendRetained && !r.adopted {
		if err := r.queue.Collect(plainFilters(r.plan.Load().Forwards), true); err != nil {
			return err
		}
	}
	in, out, failed := make(chan []packet.Packet), make(chan []byte), make(chan error, 2)
	var workers sync.WaitGroup
	workers.Go(func() { failed <- hangUp{error: r.remote.readLoop(in)} })
	workers.Go(func() { failed <- hangUp{error: r.remote.writeLoop(out)} })

	err = r.loop(ctx, in, out, failed)
	if ctx.Err() != nil {
		r.sendDisconnect(in, out, failed)
	}
	r.remote.Close()
	close(out)
	for range in { // until the reader has ended
	}
	workers.Wait()
	if failure := r.blameReport(err); failure != nil && ctx.Err() == nil {
		r.batchEnd = 0 // a release that was under way has not failed
		return errors.Join(failure, r.interruptRelease(ctx, failure), r.flush())
	}
	if failure := r.interruptRelease(ctx, err); failure != nil {
		return failure
	}
	switch {
	case ctx.Err() != nil:
		return err
	case r.requested != nil:
		r.interrupted = r.interrupted || len(r.inflight) > 0
		return r.blameRequest(err)
	}
	r.interrupted = len(r.inflight) > 0
	err = r.blameMessage(err)
	return errors.Join(err, r.flush())
}

func (r *relay) loop(ctx context.Context, in <-chan []packet.Packet, out chan<- []byte, failed <-chan error) (err error) {
	tick := time.NewTicker(tickInterval)
	defer tick.Stop()
	r.wake = time.NewTimer(tickInterval)
	defer r.wake.Stop()
	r.notifyRemote(stateUp)
	r.report(ctx)
	r.subscribe()
	for spare := []byte(nil); err == nil; {
		if err := r.readOutbox(); err != nil {
			return err
		}
		writer := out
		if len(r.toRemote) == 0 {
			writer, r.lastWrite = nil, r.now
		}
		select {
		case writer <- r.toRemote: // the writer has finished with the previous buffer, so it can be reused
			r.toRemote, spare, r.lastWrite = spare[:0], r.toRemote, r.now
		case batch, more := <-in:
			if !more {
				in = nil // the error arrives on failed
			}
			for i := 0; i < len(batch) && err == nil; i++ {
				err = r.handleRemote(ctx, batch[i])
			}
			err = errors.Join(err, r.flush())
		case <-r.local.More:
		case <-r.wake.C:
		case <-r.planChanged:
			r.subscribe()
		case result := <-r.skip:
			result <- errors.Join(r.dropSuspects(), r.dropHeld())
			err = triageError{errors.New("an operator moved the rejected messages to the dead letters")}
		case <-tick.C:
			err = r.tick(ctx)
		case err = <-failed:
		case <-ctx.Done():
			err = ctx.Err()
		}
	}
	return err
}

// sendDisconnect sends DISCONNECT and waits briefly for the remote broker to close the connection.
func (r *relay) sendDisconnect(in <-chan []packet.Packet, out chan<- []byte, failed <-chan error) {
	if !r.plan.Load().elsewhere { // otherwise the next node may have connected already
		r.notifyRemote(stateDown) // DISCONNECT discards the will
	}
	r.send(new(packet.Disconnect))
	for timeout := time.After(disconnectTimeout); ; {
		select {
		case out <- r.toRemote:
			out = nil
		case _, more := <-in:
			if !more {
				return
			}
		case <-failed:
			return
		case <-timeout:
			return
		}
	}
}

// readOutbox moves packets from the outbox to the output buffer until that is full. It pauses for a subscription
// request and for the trial of a report, so that the bridge can tell what makes a broker disconnect.
func (r *relay) readOutbox() (err error) {
	if r.requested != nil && !r.mayPassRequest() || r.awaitsTrial() {
		return r.flush()
	}
	if err := r.adjustWindow(); err != nil {
		return err
	}
	for r.dispatch(); err == nil && r.mayRead(); r.dispatch() {
		switch p := r.local.Next().(type) {
		case *packet.Publish:
			err = r.take(p)
		case *packet.Ack:
			err = r.handleLocalAck(p)
		case nil:
			if r.local.Closed() {
				return fmt.Errorf("bridge queue: %w", inproc.ErrClosed)
			}
			return errors.Join(r.flush(), r.adjustWindow())
		}
	}
	return errors.Join(err, r.flush())
}

func (r *relay) adjustWindow() error {
	if w := r.wantedWindow(); w != r.window {
		if err := r.flush(); err != nil {
			return err
		}
		r.window = w
		r.outbox.SetWindow(w)
	}
	return nil
}

// mayRead reports whether there is room for another packet from the outbox. No window limits QoS 0 messages, so while
// they wait for their time, the next ones stay in the outbox, unless an acknowledgement is expected behind them.
func (r *relay) mayRead() bool {
	if n := len(r.waiting); r.paced && n > 0 && r.waiting[n-1].queuedQoS == 0 && len(r.pendingAcks)+len(r.releasing)+r.completing == 0 {
		return false
	}
	return len(r.toRemote) < maxOutput && r.waitingBytes < maxWaiting
}

// isBackedUp reports whether further messages would delay the acknowledgements of incoming ones.
func (r *relay) isBackedUp() bool { return len(r.toRemote) >= maxDuplexOutput && len(r.wanted) > 0 }

func (r *relay) send(p packet.Packet) { r.toRemote = p.Append(r.toRemote, r.remote.Version()) }

// flush delivers the buffered packets to the outbox.
func (r *relay) flush() error {
	if len(r.toLocal) == 0 {
		return nil
	}
	err := r.local.Send(r.toLocal...)
	clear(r.toLocal)
	r.toLocal = r.toLocal[:0]
	return err
}

func (r *relay) handleRemote(ctx context.Context, p packet.Packet) error {
	if len(r.pendingAcks) > maxPendingAcks {
		return errors.New("the remote broker sent more unacknowledged messages than there are packet identifiers")
	}
	switch p := p.(type) {
	case *packet.Publish:
		return r.receive(p)
	case oversized:
		r.queue.Drop(1, errors.New("a message from the remote broker is larger than mqtt.max_packet_size"))
		r.ackUnpublished(p.Publish)
	case *packet.Ack:
		if p.Kind == packet.TypePubcomp && r.answersRelease(p.PacketID) {
			return r.noteReleased(ctx, p.PacketID)
		}
		if _, isMessage := r.inflight[p.PacketID]; p.Kind == packet.TypePuback && p.PacketID == r.reports.packetID && !isMessage {
			r.handleReportAck(p)
			break
		}
		return r.handleRemoteAck(p)
	case *packet.Suback:
		return r.handleSuback(p.PacketID, p.Codes)
	case *packet.Unsuback:
		if r.renewing && p.PacketID != r.requestID {
			break // the SUBACK follows
		}
		return r.handleSuback(p.PacketID, make([]packet.ReasonCode, len(r.requested)))
	case *packet.Pingresp:
		r.handlePingresp()
	case *packet.Disconnect:
		err := fmt.Errorf("the remote broker sent DISCONNECT: %w%s", p.Code, explanation(p.Reason))
		if isRateLimit(p.Code) && len(r.inflight) > 0 {
			return r.blameQuota(err)
		}
		if mayConcernMessage(p.Code) {
			return hangUp{err, p.Code}
		}
		return err
	default:
		return fmt.Errorf("unexpected %v packet from the remote broker", p.Type())
	}
	return nil
}

// tick checks the timeouts, and sends pings and retransmissions that are due.
func (r *relay) tick(ctx context.Context) error {
	r.now = time.Now()
	r.report(ctx) // before any other ping of this tick, whose answer would say nothing about the report
	reads, writes := r.remote.monitor.progress()
	if reads != r.reads {
		r.reads, r.lastActivity = reads, r.now
	}
	if writes != r.writes {
		r.writes, r.lastActivity, r.lastWrite = writes, r.now, r.now
	}
	switch {
	case r.keepAlive > 0 && r.now.Sub(r.lastActivity) > 3*r.keepAlive:
		return fmt.Errorf("keep-alive timeout: nothing received from the remote broker for %v", 3*r.keepAlive)
	case r.requested != nil && r.isUnanswered(r.requestedAt, responseTimeout):
		return errors.New("timed out waiting for SUBACK or UNSUBACK from the remote broker")
	case r.now.Sub(r.lastWrite) > 10*responseTimeout:
		return errors.New("write timeout: the remote broker is not reading")
	case r.keepAlive > 0 && r.now.Sub(r.lastPing) >= r.keepAlive-2*tickInterval: // [MQTT-3.1.2-20]
		r.ping()
	}
	r.session.echoes.advance(tickInterval)
	r.echoCheck.advance(tickInterval)
	r.repeatNotification()
	r.retransmit()
	r.forgetQuota()
	r.forgetHolds()
	r.retryCutFilters()
	r.watchLoop()
	if r.adopted && r.isUnanswered(r.began, responseTimeout) { // the remote broker has not resumed these handshakes
		r.outbox.ForgetReleases()
	}
	r.watchFetch(ctx)
	r.watchHandshakes()
	return errors.Join(r.watchRelease(ctx), r.checkAckTimeout())
}

// isSilentAfter reports whether the remote broker has answered a ping that was sent more than wait after the given time, so that
// whatever it had to send by then has arrived. It sends that ping.
func (r *relay) isSilentAfter(since time.Time, wait time.Duration) bool {
	if r.answered.sentAt.Sub(since) > wait {
		return true
	}
	if r.now.Sub(since) > wait && len(r.pings) == 0 {
		r.ping()
	}
	return false
}

// isUnanswered reports whether a request that was sent at the given time has timed out. While data flows, the answer may be
// behind it, so only the answer to a later ping proves that there will be none. isUnanswered sends that ping.
// Complete silence is left to the keep-alive, if there is one.
func (r *relay) isUnanswered(sentAt time.Time, timeout time.Duration) bool {
	switch {
	case r.now.Sub(sentAt) <= timeout:
	case r.now.Sub(r.lastActivity) > max(timeout, 3*r.keepAlive), r.answered.sentAt.After(sentAt):
		return true
	case len(r.pings) == 0:
		r.ping()
	}
	return false
}

// explanation formats the reason string of an MQTT 5 packet as the end of an error text.
func explanation(reason string) string {
	if reason == "" {
		return ""
	}
	return fmt.Sprintf(" (%.100q)", reason)
}
