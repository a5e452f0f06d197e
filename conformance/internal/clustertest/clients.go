package clustertest

import (
	"slices"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/testclient"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// An Option changes the CONNECT of a client, which by default has MQTT 5 and a clean session.
type Option = func(*packet.Connect)

// Persistent is the Option for a session that is resumed, and that expires after an hour.
func Persistent(p *packet.Connect) { p.CleanStart, p.SessionExpiry = false, 3600 }

// PersistentV311 is the Option for a persistent session of MQTT 3.1.1.
func PersistentV311(p *packet.Connect) { p.Version, p.CleanStart = packet.V311, false }

// Open makes one attempt to connect a client whose packets the test reads and answers.
func (n *Node) Open(clientID string, options ...Option) (*testclient.Conn, error) {
	hello := packet.Connect{ClientID: clientID, CleanStart: true}
	for _, apply := range options {
		apply(&hello)
	}
	socket, err := n.c.runner.dial(n.MQTT)
	if err != nil {
		return nil, err
	}
	return testclient.Over(socket, hello)
}

// Dial makes one attempt to connect a client that acknowledges its messages. The client sends no pings.
func (n *Node) Dial(clientID string, options ...Option) (*testclient.Client, error) {
	conn, err := n.Open(clientID, options...)
	if err != nil {
		return nil, err
	}
	return testclient.Run(conn, 0), nil
}

// Connect is like Dial, but waits until the node accepts the client. The connection ends with the test.
func (n *Node) Connect(clientID string, options ...Option) (client *testclient.Client) {
	n.c.t.Helper()
	n.await(clientID+" is accepted", func() (err error) {
		client, err = n.Dial(clientID, options...)
		return err
	})
	n.c.t.Cleanup(func() { client.Close() })
	return client
}

// Admits reports whether the node accepts a client at the first attempt.
func (n *Node) Admits(clientID string, options ...Option) bool {
	conn, err := n.Open(clientID, options...)
	if err == nil {
		conn.Close()
	}
	return err == nil
}

// DisconnectReason reports whether a connection has ended, and with which reason.
func DisconnectReason(c *testclient.Client) (reason packet.ReasonCode, ended bool) {
	select {
	case <-c.Over():
		return c.Reason(), true
	default:
		return 0, false
	}
}

// AwaitDisconnect skips packets until a DISCONNECT arrives, and returns its reason.
func AwaitDisconnect(c *testclient.Conn) (packet.ReasonCode, error) {
	for end := time.Now().Add(testkit.Timeout); ; {
		p, err := c.Next(max(time.Until(end), 1))
		if err != nil {
			return 0, err
		}
		if d, ok := p.(*packet.Disconnect); ok {
			return d.Code, nil
		}
	}
}

// An Inbox counts the payloads that a client has received over all of its connections. The zero value is ready to use.
type Inbox struct {
	mu     sync.Mutex
	counts map[string]int
}

// Collect takes the messages of a connection until it ends. It returns c at once.
func (in *Inbox) Collect(c *testclient.Client) *testclient.Client {
	go func() {
		for ended := false; !ended || len(c.Messages()) > 0; {
			select {
			case m := <-c.Messages():
				in.add(m.Payload)
			case <-c.Over():
				ended = true
			}
		}
	}()
	return c
}

func (in *Inbox) add(payload string) {
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.counts == nil {
		in.counts = map[string]int{}
	}
	in.counts[payload]++
}

// Count returns how often a payload has arrived.
func (in *Inbox) Count(payload string) int {
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.counts[payload]
}

// Has reports whether all payloads have arrived.
func (in *Inbox) Has(payloads ...string) bool {
	return !slices.ContainsFunc(payloads, func(p string) bool { return in.Count(p) == 0 })
}
