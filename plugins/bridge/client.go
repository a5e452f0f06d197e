package bridge

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/mqttclient"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/certfile"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/outbox"
)

const (
	responseTimeout = 30 * time.Second // for dialing, and for the response to CONNECT or SUBSCRIBE
	initialBackoff  = time.Second
	triagePause     = 20 * time.Millisecond  // before the connection that follows a rejected message
	resumePause     = 100 * time.Millisecond // before the connection that follows one that was delivering messages
)

// session is what this node knows about the bridge's session at the remote broker. It outlives a connection.
type session struct {
	clientID    string
	subscribed  map[string]int // confirmed filters, with the requested QoS or the constant unsubscribed
	echoes      echoes
	duplicates  duplicateFilter
	unpublished map[uint16]bool   // incoming QoS 2 messages that were not published locally, until their PUBREL
	contents    map[uint16]uint64 // the hashes of the incoming QoS 2 messages, until their PUBREL
}

// client keeps a bridge connected to its remote broker, and reconnects with exponential backoff.
type client struct {
	*bridge
	settings    *settings
	stop        func()
	planChanged chan struct{}   // signals that the subscriptions in the plan have changed
	skip        chan chan error // asks the relay to move the suspects to the dead letters

	// Owned by the client's goroutine.
	outbox          *engine.Outbox // the bridge's own, or that of an adopted journal
	mode            modeChoice
	round           round
	repeatAt        time.Time // when the state is published again at the remote broker; zero once that has passed
	triage          triage
	cuts            map[string]subscriptionCuts
	reportCuts      reportCuts
	loops           loopDetector
	pace            pace
	holds           []*hold
	unsent          []outgoing // QoS 0 messages that the last connection has left
	releaseFailures int        // see maxReleaseFailures
	isExpiryLogged  bool       // the warning that MQTT 3 has no session expiry
	// On the last connection, the remote broker has accepted a message, and has left one unanswered.
	delivered, interrupted bool

	mu           sync.Mutex // guards the fields below
	up           bool
	address      string // of the last accepted CONNECT, without secrets
	lastErr      error  // why the bridge is disconnected
	refused      error  // a subscription that the remote broker refused on this connection
	stalled      error  // why the bridge holds rejected messages
	overQuota    error  // why the remote broker has accepted nothing for a while
	heldUp       error  // why the messages of a topic are set aside
	echoing      error  // why the remote broker sends the bridge's own messages back
	unreported   error  // why the remote broker does not get the reports
	lacksOrigins error  // why the connection cannot carry origins
	blocked      bool   // several messages in a row were rejected
}

func startClient(b *bridge) *client {
	c := &client{bridge: b, settings: b.settings, planChanged: make(chan struct{}, 1), skip: make(chan chan error)}
	c.repeatAt = time.Now().Add(c.settings.staleWillTime())
	c.stop = outbox.Go(c.run)
	return c
}

func (c *client) notifyPlanChanged() {
	select {
	case c.planChanged <- struct{}{}:
	default: // a signal is already pending
	}
}

func (c *client) setStatus(up bool, why, refused error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.up, c.lastErr, c.refused = up, why, refused
}

func (c *client) state() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.up && !c.blocked && c.overQuota == nil:
		return plugins.StateRunning
	case c.up, c.lastErr != nil:
		return plugins.StateAway
	}
	return plugins.StateConnecting
}

// isBlocked reports whether the remote broker is connected, and rejects messages that are still queued.
func (c *client) isBlocked() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.up && cmp.Or(c.stalled, c.heldUp) != nil
}

// health reports the bridge's current problems. The What texts are part of the alarm IDs and must not change.
func (c *client) health() (all []plugins.Outage) {
	c.mu.Lock()
	defer c.mu.Unlock()
	add := func(what, message string, why error, missing bool) {
		if why != nil {
			all = append(all, plugins.Outage{What: what, Message: message, Missing: missing, Why: errors.New(c.settings.config.Hide(why.Error()))})
		}
	}
	problem := "remote broker of " + c.title + " is unreachable"
	if _, answered := errors.AsType[packet.ReasonCode](c.lastErr); answered {
		problem = c.title + " is not connected"
	}
	add("far end of "+c.title, problem, c.lastErr, false)
	add("a subscription of "+c.title, "a subscription of "+c.title+" was refused", c.refused, true)
	add("messages of "+c.title, "remote broker of "+c.title+" is not accepting messages", cmp.Or(c.stalled, c.heldUp, c.overQuota), false)
	add("echoes of "+c.title, "remote broker of "+c.title+" sends the bridge's own messages back", c.echoing, true)
	add("origins of "+c.title, c.title+" cannot carry the origins of messages", c.lacksOrigins, true)
	if add("reports of "+c.title, "remote broker of "+c.title+" is not accepting its reports", c.unreported, true); c.unreported != nil {
		all[len(all)-1].Minor = true
	}
	return all
}

// skipSuspects moves the messages that the remote broker keeps rejecting to the dead letters.
func (c *client) skipSuspects(ctx context.Context) error {
	c.mu.Lock()
	stalled := cmp.Or(c.stalled, c.heldUp)
	c.mu.Unlock()
	if stalled == nil {
		return nil
	}
	result := make(chan error, 1)
	select {
	case c.skip <- result:
		return <-result
	case <-time.After(writeTimeout):
		return errors.New("the remote broker is unreachable, so it is unknown whether it still rejects the messages")
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (c *client) run(ctx context.Context) {
	defer c.hookSources()()
	defer c.env.Engine.Alarms().Clear(c.loopAlarm())
	defer func() {
		if len(c.unsent) > 0 {
			c.queue.Drop(len(c.unsent), errUnsent)
		}
	}()
	for backoff := time.Duration(0); ctx.Err() == nil; {
		began := time.Now()
		c.delivered, c.interrupted = false, false
		if !c.isUp() {
			c.discardStale(c.settings)
		}
		err := c.connect(ctx)
		if c.delivered {
			backoff = 0
		}
		if err == nil || ctx.Err() != nil {
			continue
		}
		c.queue.Failed(err)
		if _, ok := errors.AsType[triageError](err); ok { // the triage has its own backoff
			periodic.Sleep(ctx, triagePause)
			continue
		}
		c.triage.interrupt()
		c.round = round{}
		if c.state() == plugins.StateRunning && time.Since(began) > backoff+initialBackoff {
			backoff = 0
		}
		c.noteFailure(err)
		c.setStatus(false, err, nil)
		backoff = min(max(2*backoff, initialBackoff), c.settings.reconnect)
		if c.delivered && c.interrupted { // the remote broker works, and may have objected to the rate or to one message
			backoff = min(backoff, resumePause)
		}
		periodic.Sleep(ctx, backoff)
	}
}

// connect makes one attempt, and runs its connection until it ends. A nil result asks for an immediate reconnect.
func (c *client) connect(ctx context.Context) error {
	t := c.settings.targets[c.round.index]
	dialCtx, cancel := context.WithTimeout(ctx, responseTimeout)
	defer cancel()
	conn, err := c.settings.dial(dialCtx, c.env.Dialer, t.address)
	if err != nil {
		return c.round.fail(c.settings.newAttempt(t, 0, c.round.conceded), err, false)
	}
	defer conn.Close()
	unwatch := context.AfterFunc(ctx, func() { conn.Close() })
	defer unwatch()
	l, seen, err := c.confirmLease(ctx)
	if err != nil {
		return err
	}
	if o := c.outboxFor(l); o == nil {
		return errMoved
	} else if o != c.outbox {
		c.outbox, c.triage = o, triage{}
	}
	book := c.readBook(c.settings, seen)
	a := c.settings.newAttempt(t, versions[book.find(t).Version], c.round.conceded)
	remote, id := newRemoteConn(conn, c.env.Engine, a), a.id(c.env.Store, c.identity)
	ack, err := a.handshake(remote, id, a.clean, a.will())
	if err != nil {
		if _, refused := errors.AsType[refusal](err); !refused { // the CONNECT may have begun a new session
			c.session.subscribed = nil
		}
		return c.round.fail(a, err, true)
	}
	c.endOutage()
	r := newRelay(c, remote, a, ack)
	r.book, r.record, r.inCluster, r.restoredAt = book, book.find(t), !l.Since.IsZero(), readRestore(seen).At
	if r.record == (sessionRecord{}) { // the address may be a new name of the same broker
		r.record.Flagged = c.historyFor(l).Flagged
	}
	if err := r.enterSession(ctx, id, l.Inherited); err != nil {
		return err
	}
	if !a.isGuess() {
		r.recordVersion(a)
	}
	if err := r.saveRecord(ctx); err != nil {
		return err
	}
	c.note.setLostHandshakes(false)
	if a.isGuess() {
		c.round.conceded = concessions{v5Failures: a.conceded.v5Failures}
		_ = remote.Send(new(packet.Disconnect)) // the next attempt follows in any case
		return nil
	}
	c.noteAccepted(a)
	r.renewing = r.resumed && r.record.Flagged == r.remoteEchoes()
	if c.doubtsFallback(a.conceded.flag, r.renewing) {
		return remote.Send(new(packet.Disconnect))
	}
	if !ack.SessionPresent || a.resendRetained || r.renewing || r.record.NeedsRetained {
		c.session.subscribed = nil
	}
	if !unwatch() {
		return nil
	}
	return r.run(ctx)
}

// noteAccepted ends the round. A reconnect without a pause stays with its address.
func (c *client) noteAccepted(a attempt) {
	address := redactAddress(a.target.address)
	if err := c.round.earlier; err != nil {
		c.queue.Failed(err)
		c.log.Warn("bridge connected to another address", "address", address, "err", a.config.Hide(err.Error()))
	}
	if a.sessionExpiry.Set && a.version != packet.V5 && !c.isExpiryLogged {
		c.isExpiryLogged = true
		c.log.Warn("bridge cannot request its session expiry with MQTT 3", "key", c.keyName("session_expiry"))
	}
	c.round = round{index: c.round.index}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.address = address
}

// connectedTo returns the address in use, or "".
func (c *client) connectedTo() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.up {
		return ""
	}
	return c.address
}

// handshake sends CONNECT and reads the CONNACK. will may be nil.
func (a attempt) handshake(conn *remoteConn, clientID string, clean bool, will *packet.Will) (*packet.Connack, error) {
	hello := packet.Connect{
		CleanStart: clean, KeepAlive: uint16(a.keepAlive / time.Second),
		ClientID: clientID, Will: will,
		Username: a.username, HasUsername: a.username != "" || a.password != "" && a.version != packet.V5,
		Password: []byte(a.password.Reveal()), HasPassword: a.password != "", ReceiveMaximum: a.receiveMaximum,
	}
	if hello.SessionExpiry = a.sessionExpiry.Value; !clean && !a.sessionExpiry.Set {
		hello.SessionExpiry = packet.SessionNeverExpires
	}
	ack, err := conn.Connect(hello)
	switch refused, isRefused := errors.AsType[*mqttclient.RefusedError](err); {
	case isRefused:
		return nil, refusal{refused}
	case certfile.IsRejected(err): // with TLS 1.3, that shows only after the handshake
		return nil, fmt.Errorf("the remote broker rejected the bridge's certificate (check certfile, its expiry and its revocation): %w", err)
	case err != nil:
		return nil, fmt.Errorf("no CONNACK from the remote broker (check proto_ver, bridge_mode and ssl): %w", err)
	}
	return ack, nil
}
