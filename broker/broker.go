// Package broker embeds a complete MQTT broker in a Go program, with persistent sessions, retained messages, rules and plugins.
//
// [Start] starts it, and [Broker.Publish] and [Broker.Subscribe] exchange messages with its clients. The guide
// docs/guides/embedding.md describes its effects on the process. For tests, use package brokertest.
package broker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"sync"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/node"
)

// ErrClosed means that the broker has stopped.
var ErrClosed = errors.New("the broker is closed")

// Options configure [Start].
type Options struct {
	// Address is where the broker accepts MQTT clients. The default is "127.0.0.1:1883". Port 0 selects a free port.
	Address string
	// DataDir is the directory for sessions, messages and metadata. The default is "data".
	DataDir string
	// Settings maps configuration keys to values, and takes precedence over the fields above. All other listeners, including
	// the REST API, the console and the cluster port, are off unless they are set here.
	Settings map[string]string
	// Logger receives the log. Its handler must not block. By default, the log goes to standard error.
	Logger *slog.Logger
}

// Message is an MQTT application message.
type Message struct {
	Topic   string
	Payload []byte
	QoS     packet.QoS // 0, 1 or 2
	Retain  bool       // in a received message: it was retained before the subscription began
}

// Broker is a running broker. Its methods are safe for concurrent use.
type Broker struct {
	node     *node.Node
	listener *engine.Listener // for subscriptions

	running context.Context // ends when the shutdown begins
	stop    context.CancelFunc
	stopped chan struct{}
	err     error // valid once stopped is closed

	mu            sync.Mutex // orders additions to subscriptions before the wait for them
	subscriptions sync.WaitGroup
}

// Start starts a broker, and returns when it accepts clients. ctx limits only the start. The caller must call [Broker.Close].
// If the broker would reject all clients until an operator acts, for example because its ACL file is gone, Start returns the reason.
func Start(ctx context.Context, o Options) (*Broker, error) {
	settings := map[string]string{
		"node.data_dir":            cmp.Or(o.DataDir, "data"),
		"listener.tcp.external":    cmp.Or(o.Address, "127.0.0.1:1883"),
		"listener.tcp.internal":    "off",
		"listener.ssl.external":    "off",
		"listener.ws.external":     "off",
		"listener.wss.external":    "off",
		"management.listener.http": "off",
		"dashboard.listener.http":  "off",
		"cluster.listen":           "off",
	}
	maps.Copy(settings, o.Settings)
	n, err := node.Start(ctx, node.Options{Settings: settings, Logger: o.Logger, Output: os.Stderr, IsEmbedded: true})
	if err != nil {
		return nil, err
	}
	if err := n.CheckLastingRefusal(); err != nil {
		return nil, errors.Join(fmt.Errorf("the broker would reject all clients: %w", err), n.Close(context.WithoutCancel(ctx)))
	}
	b := &Broker{node: n, stopped: make(chan struct{})}
	b.running, b.stop = context.WithCancel(context.Background())
	go b.run()
	b.listener, err = addPrivateListener(n.Engine())
	if err != nil {
		return nil, errors.Join(err, b.Close())
	}
	return b, nil
}

// run shuts the broker down when it is closed or fails.
func (b *Broker) run() {
	defer close(b.stopped)
	b.err = b.node.Run(b.running)
	b.mu.Lock()
	b.stop()
	b.mu.Unlock()
	b.subscriptions.Wait()
}

// Addr returns the host and port on which the broker accepts MQTT clients.
func (b *Broker) Addr() string { return b.node.Addr("mqtt:tcp external") }

// Node returns the underlying node. Unlike the names of this package, its methods may change between releases.
func (b *Broker) Node() *node.Node { return b.node }

// Publish publishes a message without checking access rules. With QoS 1 or 2, it returns when a client would get its
// acknowledgment: the message is then on disk for every persistent session that subscribes to it.
func (b *Broker) Publish(ctx context.Context, m Message) (err error) {
	message := &engine.Message{Topic: m.Topic, Payload: m.Payload, QoS: m.QoS, Retain: m.Retain, From: identity}
	switch {
	case b.running.Err() != nil:
		err = ErrClosed
	case !packet.ValidText(m.Topic): // a subscriber would have to disconnect [MQTT-1.5.4-1]
		err = engine.ErrBadTopic
	case m.QoS > 2:
		err = fmt.Errorf("the QoS is %d, but must be 0, 1 or 2", m.QoS)
	case m.QoS == 0:
		_, err = b.node.Engine().Publish(message)
	default:
		_, err = b.node.Engine().PublishStored(ctx, message)
	}
	if err != nil {
		return fmt.Errorf("publish to %.100q: %w", m.Topic, err)
	}
	return nil
}

// Wait blocks until the broker has been closed or has failed, and returns the error of the failure or of the shutdown.
func (b *Broker) Wait() error {
	<-b.stopped
	return b.err
}

// Close shuts the broker down gracefully, and returns the result of [Broker.Wait]. It waits for the running calls of
// subscribed functions, so those must not call it.
func (b *Broker) Close() error {
	b.stop()
	return b.Wait()
}
