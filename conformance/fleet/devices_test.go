//go:build linux && integration

package fleet

import (
	"bufio"
	"crypto/tls"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/load"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/wire"
)

const (
	handshakeDelay = time.Second     // what a microcontroller needs to verify a certificate
	connectTimeout = 5 * time.Second // from the first packet to the CONNACK
)

// device is the network side of a client: it has a slow TLS handshake, gives up early, and reports its outages.
type device struct {
	name     string
	tls      *tls.Config
	log      *outageLog
	alwaysOn bool // it never stays offline by choice

	offlineSince time.Time // zero unless a node has disconnected it; guarded by log.mu
}

func (m *tenant) newDevice(id string) *device {
	return &device{name: m.name + ":" + id, tls: m.tls.Clone(), log: &m.outages}
}

// deviceLogin returns the login of a client that connects as a device.
func (m *tenant) deviceLogin(id string, number int, alwaysOn bool) load.Login {
	d := m.newDevice(id)
	d.alwaysOn = alwaysOn
	d.tls.MaxVersion = tls.VersionTLS12
	d.tls.VerifyConnection = func(tls.ConnectionState) error {
		time.Sleep(handshakeDelay)
		return nil
	}
	login := m.login(m.name, number)
	login.Dial, login.TLS = d.dial, nil
	return login
}

func (d *device) dial(address string) (net.Conn, error) {
	socket, err := net.DialTimeout("tcp", address, connectTimeout)
	if err != nil {
		return nil, err
	}
	c := &deviceConn{Conn: tls.Client(socket, d.tls), device: d}
	c.reader = bufio.NewReaderSize(c.Conn, 16)
	c.giveUp = time.AfterFunc(connectTimeout, func() { socket.Close() })
	return c, nil
}

// deviceConn is one attempt of a device to connect, and then its connection.
type deviceConn struct {
	*tls.Conn
	device *device
	reader *bufio.Reader
	giveUp *time.Timer
	ended  sync.Once

	// The first Read sets these, before other goroutines use the connection.
	node     string
	accepted time.Time
}

func (c *deviceConn) Read(p []byte) (int, error) {
	if c.accepted.IsZero() {
		const reasonCode = 3 // its index in a CONNACK of less than 128 bytes
		connack, err := c.reader.Peek(reasonCode + 1)
		if err != nil {
			return 0, err
		}
		if connack[reasonCode] == 0 {
			if !c.giveUp.Stop() { // the device has given up at the same moment
				return 0, net.ErrClosed
			}
			c.node, c.accepted = c.ConnectionState().PeerCertificates[0].Subject.CommonName, time.Now()
			c.device.log.recordConnect(c.device)
		}
	}
	n, err := c.reader.Read(p)
	if err != nil {
		c.end(true)
	}
	return n, err
}

func (c *deviceConn) Write(p []byte) (int, error) {
	if p[0]>>4 == wire.TypeDisconnect {
		c.end(false)
	}
	n, err := c.Conn.Write(p)
	if err != nil {
		c.end(true)
	}
	return n, err
}

func (c *deviceConn) Close() error {
	c.end(false)
	return c.NetConn().Close()
}

// end records the first reason for the end of the connection.
func (c *deviceConn) end(byNode bool) {
	c.ended.Do(func() {
		l := c.device.log
		l.mu.Lock()
		defer l.mu.Unlock()
		if c.accepted.IsZero() {
			l.failedAttempts++
		} else if byNode {
			c.device.offlineSince = time.Now()
			l.disconnects = append(l.disconnects, disconnect{c.device.name, nodePeriod{c.node, period{c.accepted, time.Now()}}})
		}
	})
}

type nodePeriod struct {
	node string
	period
}

// disconnect is a connection that a node or the load balancer has ended.
type disconnect struct {
	device string
	nodePeriod
}

// outageLog has the outages of all devices.
type outageLog struct {
	mu             sync.Mutex
	disconnects    []disconnect
	excuses        []nodePeriod // when a fault has made a node end its connections
	failedAttempts int
	longest        time.Duration
	longestOf      string
}

func (l *outageLog) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return fmt.Sprintf("longest time offline %v (%s); %d disconnects in all, %d failed attempts to connect",
		l.longest.Round(100*time.Millisecond), l.longestOf, len(l.disconnects), l.failedAttempts)
}

func (l *outageLog) recordConnect(d *device) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if d.alwaysOn && !d.offlineSince.IsZero() && time.Since(d.offlineSince) > l.longest {
		l.longest = time.Since(d.offlineSince)
		l.longestOf = d.name + " from " + d.offlineSince.UTC().Format(time.TimeOnly)
	}
	d.offlineSince = time.Time{}
}

// excuse allows n to disconnect its clients from the given time until end is called.
func (l *outageLog) excuse(n *node, from time.Time) (end func()) {
	return func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.excuses = append(l.excuses, nodePeriod{n.Name, period{from, time.Now()}})
	}
}

// needless returns the disconnects that no fault of their own node explains. A gap in the network explains none. The other
// faults end all connections of their node, however late a slow subscriber notices that.
func (l *outageLog) needless() []disconnect {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(l.disconnects), func(conn disconnect) bool {
		return slices.ContainsFunc(l.excuses, func(fault nodePeriod) bool {
			overlaps := conn.from.Before(fault.to.Add(time.Second)) && conn.to.After(fault.from) // a CONNACK may still be in flight
			return conn.node == fault.node && overlaps
		})
	})
}

// describeDisconnects counts disconnects by second and node.
func describeDisconnects(all []disconnect) string {
	groups := map[string][]disconnect{}
	for _, conn := range all {
		key := conn.to.UTC().Format(time.TimeOnly) + " " + conn.node
		groups[key] = append(groups[key], conn)
	}
	var text strings.Builder
	for _, key := range slices.Sorted(maps.Keys(groups)) {
		first := groups[key][0]
		fmt.Fprintf(&text, "%s: %d, such as %s, connected since %s\n", key, len(groups[key]), first.device, first.from.UTC().Format(time.TimeOnly))
	}
	return text.String()
}
