package bridge

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"math"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/mqttclient"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/outbox"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

const (
	answerTime = 30 * time.Second // for dialing, and for the response to CONNECT or SUBSCRIBE
	firstPause = time.Second
	releaseRun = 512 // PUBREL packets sent before waiting for the remote broker
)

// session is what this node knows about the bridge's session at the remote broker. It outlives a connection.
type session struct {
	subscribed map[string]int // confirmed filters, with the requested QoS or the constant unsubscribed
	echoes     echoes
	repeats    repeats
	withheld   map[uint16]bool // incoming QoS 2 messages that were not published locally, until their PUBREL
	unreleased bool            // the remote broker may await PUBREL packets that this node's outbox will never send
}

// client keeps a bridge connected to its remote broker, and reconnects with exponential backoff.
type client struct {
	*bridge
	settings *settings
	stop     func()
	planned  chan struct{} // signals that the subscriptions in the plan have changed

	mu      sync.Mutex // guards the fields below
	up      bool
	why     error // why the bridge is disconnected
	refused error // a subscription that the remote broker refused on this connection
}

func startClient(b *bridge) *client {
	c := &client{bridge: b, settings: b.settings, planned: make(chan struct{}, 1)}
	c.stop = outbox.Go(c.run)
	return c
}

func (c *client) replan() {
	select {
	case c.planned <- struct{}{}:
	default: // a signal is already pending
	}
}

func (c *client) note(up bool, why, refused error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.up, c.why, c.refused = up, why, refused
}

func (c *client) state() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.up:
		return plugins.StateRunning
	case c.why != nil:
		return plugins.StateAway
	}
	return plugins.StateConnecting
}

func (c *client) health() []plugins.Away {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.why != nil:
		return []plugins.Away{{What: "far end of bridge " + c.name, Why: c.why}}
	case c.refused != nil:
		return []plugins.Away{{What: "a subscription of bridge " + c.name, Missing: true, Why: c.refused}}
	}
	return nil
}

func (c *client) run(ctx context.Context) {
	for pause := time.Duration(0); ctx.Err() == nil; {
		began := time.Now()
		err := c.connect(ctx)
		if err == nil || ctx.Err() != nil {
			continue
		}
		if c.state() == plugins.StateRunning && time.Since(began) > pause+firstPause {
			pause = 0
		}
		c.queue.Failed(err)
		c.note(false, err, nil)
		pause = min(max(2*pause, firstPause), c.settings.reconnect)
		outbox.Pause(ctx, pause)
	}
}

// connect runs one connection until it ends. A nil result asks for an immediate reconnect.
func (c *client) connect(ctx context.Context) error {
	s := c.settings
	dialing, cancel := context.WithTimeout(ctx, answerTime)
	defer cancel()
	conn, err := s.dial(dialing)
	if err != nil {
		return err
	}
	defer conn.Close()
	keep := context.AfterFunc(ctx, func() { conn.Close() })
	defer keep()
	l, seen, err := c.confirm(ctx)
	if err != nil {
		return err
	}
	w := newRemoteConn(conn, s)
	ack, err := c.greet(w)
	if err != nil {
		return err
	}
	resumed := ack.SessionPresent || s.version == packet.V31 && !s.clean // MQTT 3.1 has no Session Present flag
	if !resumed {
		c.session = session{}
	} else if !ack.SessionPresent || s.resendRetained {
		c.session.subscribed = nil
	}
	if !resumed || l.Inherited {
		c.queue.ForgetReleases()
	}
	r := newRelay(c, w, ack, resumed)
	release := resumed && (l.Inherited || c.session.unreleased) && r.limits.qos == 2 && len(c.plan.Load().Forwards) > 0
	if release {
		if err := releaseAll(w); err != nil {
			return fmt.Errorf("complete open QoS 2 handshakes (set %s.max_qos = 1 if the remote broker does not support QoS 2): %w", s.key, err)
		}
	}
	if c.session.unreleased = false; l.Inherited {
		l.Inherited = false
		if err := c.replace(ctx, seen, l); err != nil {
			return err
		}
	}
	if release || !keep() { // releaseAll discards incoming messages; the next connection receives them again
		return nil
	}
	return r.run(ctx)
}

// identity derives a name for a purpose that is the same on all nodes of this cluster and differs between clusters.
func identity(store *raftstore.Store, purpose string) string {
	return hex.EncodeToString(store.View().Derive("bridge " + purpose)[:8])
}

// ClientID returns the client ID that the named bridge uses at its remote broker.
func ClientID(cfg *config.Config, store *raftstore.Store, name string) string {
	return readSettings(cfg, name).id(store, name)
}

func (s *settings) id(store *raftstore.Store, name string) string {
	return cmp.Or(s.clientID, "bridge"+identity(store, "client "+name))
}

// handshake sends CONNECT and reads the CONNACK.
func (c *client) greet(w *remoteConn) (*packet.Connack, error) {
	s := c.settings
	hello := packet.Connect{
		CleanStart: s.clean, KeepAlive: uint16(s.keepAlive / time.Second),
		ClientID: s.id(c.env.Store, c.name),
		Username: s.username, HasUsername: s.username != "" || s.password != "" && s.version != packet.V5,
		Password: []byte(s.password.Reveal()), HasPassword: s.password != "", ReceiveMaximum: uint16(s.limits.inflight),
	}
	if !s.clean {
		hello.SessionExpiry = packet.SessionNeverExpires
	}
	ack, err := w.Connect(hello)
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
func releaseAll(w *remoteConn) error {
	var run []byte
	for id := 1; id <= math.MaxUint16; id++ {
		run = packet.AppendAck(run, w.Version(), packet.TypePubrel, uint16(id), packet.Success)
		if id%releaseRun != 0 && id != math.MaxUint16 {
			continue
		}
		run = new(packet.Pingreq).Append(run, w.Version())
		if err := errors.Join(w.SetReadDeadline(time.Now().Add(answerTime)), w.SendEncoded(run)); err != nil {
			return err
		}
		for run = run[:0]; ; {
			if p, err := w.next(); err != nil {
				return err
			} else if p.Type() == packet.TypePingresp {
				break
			}
		}
	}
	return w.Send(new(packet.Disconnect))
}
