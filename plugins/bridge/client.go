package bridge

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/mqttclient"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/outbox"
)

const (
	responseTimeout = 30 * time.Second // for dialing, and for the response to CONNECT or SUBSCRIBE
	initialBackoff  = time.Second
	triagePause     = 20 * time.Millisecond  // before the connection that follows a rejected message
	resumePause     = 100 * time.Millisecond // before the connection that follows one that was delivering messages
	releaseBatch    = 512                    // PUBREL packets sent before waiting for the remote broker
)

// session is what this node knows about the bridge's session at the remote broker. It outlives a connection.
type session struct {
	subscribed  map[string]int // confirmed filters, with the requested QoS or the constant unsubscribed
	echoes      echoes
	duplicates  duplicateFilter
	unpublished map[uint16]bool // incoming QoS 2 messages that were not published locally, until their PUBREL
	unreleased  bool            // the remote broker may await PUBREL packets that this node's outbox will never send
}

// client keeps a bridge connected to its remote broker, and reconnects with exponential backoff.
type client struct {
	*bridge
	settings    *settings
	stop        func()
	planChanged chan struct{}   // signals that the subscriptions in the plan have changed
	skip        chan chan error // asks the relay to move the suspects to the dead letters

	// Owned by the client's goroutine.
	outbox   *engine.Outbox // the bridge's own, or that of an adopted journal
	mode     modeChoice
	conceded concessions // for the next attempt
	repeatAt time.Time   // when the state is published again at the remote broker; zero once that has passed
	triage   triage
	cuts     map[string]subscriptionCuts
	loops    loopDetector
	pace     pace
	holds    []*hold
	unsent   []outgoing // QoS 0 messages that the last connection has left
	// On the last connection, the remote broker has accepted a message, and has left one unanswered.
	delivered, interrupted bool

	mu        sync.Mutex // guards the fields below
	up        bool
	lastErr   error // why the bridge is disconnected
	refused   error // a subscription that the remote broker refused on this connection
	stalled   error // why the bridge holds rejected messages
	overQuota error // why the remote broker has accepted nothing for a while
	heldUp    error // why the messages of a topic are set aside
	echoing   error // why the remote broker sends the bridge's own messages back
	blocked   bool  // several messages in a row were rejected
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

// connect runs one connection until it ends. A nil result asks for an immediate reconnect.
func (c *client) connect(ctx context.Context) error {
	conceded := c.conceded
	c.conceded = concessions{}
	dialCtx, cancel := context.WithTimeout(ctx, responseTimeout)
	defer cancel()
	conn, err := c.settings.dial(dialCtx, c.env.Dialer)
	if err != nil {
		return err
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
	s := c.settings.newAttempt(c.recordedVersion(c.settings), conceded)
	remote := newRemoteConn(conn, c.env.Engine, s)
	id := s.id(c.env.Store, c.identity)
	if c.lastID != "" && c.lastID != id { // what the node knows is about another session
		c.session = session{unreleased: true}
	}
	c.lastID = id
	ack, err := s.handshake(remote, id, s.clean, s.will())
	if next, retry := s.concede(err); retry {
		c.conceded = next
		return nil
	}
	if err != nil {
		return err
	}
	c.endOutage()
	resumed := ack.SessionPresent || s.version == packet.V31 && !s.clean // MQTT 3.1 has no Session Present flag
	renews := resumed && s.version != packet.V5 && c.subscribedWithFlag() != s.flagged
	if c.doubtsFallback(conceded.flag, renews) {
		return remote.Send(new(packet.Disconnect))
	}
	if !resumed {
		c.session = session{}
	} else if !ack.SessionPresent || s.resendRetained || renews {
		c.session.subscribed = nil
	}
	if !resumed || l.Inherited {
		c.outbox.ForgetReleases()
	}
	r := newRelay(c, remote, s.limits, ack, resumed)
	r.flagged, r.renewing, r.inCluster = s.flagged, renews, !l.Since.IsZero()
	release := resumed && (l.Inherited || c.session.unreleased) && r.limits.qos == 2 && (len(c.plan.Load().Forwards) > 0 || c.unleased)
	if release {
		if err := releaseAll(remote); err != nil {
			return fmt.Errorf("complete open QoS 2 handshakes (set %s.max_qos = 1 if the remote broker does not support QoS 2): %w", s.key, err)
		}
	}
	c.session.unreleased = false
	if l.Inherited {
		l.Inherited = false
		if err := c.writeLease(ctx, seen, l); err != nil {
			return err
		}
	}
	c.recordVersion(s)
	if release || !unwatch() { // releaseAll discards incoming messages; the next connection receives them again
		return nil
	}
	return r.run(ctx)
}

// handshake sends CONNECT and reads the CONNACK. will may be nil.
func (a attempt) handshake(conn *remoteConn, clientID string, clean bool, will *packet.Will) (*packet.Connack, error) {
	hello := packet.Connect{
		CleanStart: clean, KeepAlive: uint16(a.keepAlive / time.Second),
		ClientID: clientID, Will: will,
		Username: a.username, HasUsername: a.username != "" || a.password != "" && a.version != packet.V5,
		Password: []byte(a.password.Reveal()), HasPassword: a.password != "", ReceiveMaximum: a.receiveMaximum,
	}
	if !clean {
		hello.SessionExpiry = packet.SessionNeverExpires
	}
	ack, err := conn.Connect(hello)
	switch refused, ok := errors.AsType[*mqttclient.RefusedError](err); {
	case err == nil:
		return ack, nil
	case !ok:
		return nil, fmt.Errorf("no CONNACK from the remote broker (check proto_ver, bridge_mode and ssl): %w", err)
	case refused.Code == packet.UnsupportedProtocolVersion:
		return nil, fmt.Errorf("the remote broker refused the connection (check proto_ver and bridge_mode): %w", refused.Code)
	default:
		return nil, fmt.Errorf("the remote broker refused the connection: %w", refused.Code)
	}
}

// releaseAll sends PUBREL for every packet identifier. Otherwise the remote broker would treat a new message that
// reuses an unreleased identifier as a duplicate, and drop it [MQTT-4.3.3-10].
func releaseAll(conn *remoteConn) error {
	var batch []byte
	for id := 1; id <= math.MaxUint16; id++ {
		batch = packet.AppendAck(batch, conn.Version(), packet.TypePubrel, uint16(id), packet.Success)
		if id%releaseBatch != 0 && id != math.MaxUint16 {
			continue
		}
		batch = new(packet.Pingreq).Append(batch, conn.Version())
		if err := conn.SendEncoded(batch); err != nil {
			return err
		}
		for batch = batch[:0]; ; {
			if err := conn.SetReadDeadline(time.Now().Add(responseTimeout)); err != nil {
				return err
			}
			if p, err := conn.next(); err != nil {
				return err
			} else if p.Type() == packet.TypePingresp {
				break
			}
		}
	}
	return conn.Send(new(packet.Disconnect))
}
