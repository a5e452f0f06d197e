package bridge

import (
	"crypto/tls"
	"errors"
	"net"
	"sync/atomic"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/mqttclient"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// chunkSize is the maximum number of bytes in one read or write.
const chunkSize = 64 << 10

// remoteConn is the MQTT connection to the remote broker. One goroutine reads and another writes.
type remoteConn struct {
	*mqttclient.Conn
	monitor *monitoredConn
}

func newRemoteConn(conn net.Conn, e *engine.Engine, s attempt) *remoteConn {
	// The plugin is not told when mqtt.max_packet_size is raised at run time, but the default zone inherits that key.
	configured := int(min(s.config.Bytes("mqtt.max_packet_size"), packet.MaxRemaining))
	maxSize := func() int {
		z, _ := e.Zone(engine.DefaultZoneName)
		return min(max(configured, z.MaxPacketSize), packet.MaxRemaining-packet.MaxString) // leaves room for receive_mountpoint
	}
	limitUnsent(conn)
	monitored := &monitoredConn{Conn: conn}
	c := mqttclient.New(monitored, mqttclient.Options{
		Version: s.version, Timeout: responseTimeout, MaxSize: maxSize(), BufferSize: chunkSize, BridgeMode: s.flagged,
	})
	c.CurrentMaxSize = maxSize
	return &remoteConn{c, monitored}
}

// stopProbes turns off Go's TCP keepalive, which probes an idle link every 15 seconds, whatever the MQTT keep-alive is.
func (c *remoteConn) stopProbes() {
	if socket := socketOf(c.monitor.Conn); socket != nil {
		_ = socket.SetKeepAlive(false) // a failure only costs that traffic
	}
}

// socketOf returns the TCP connection under conn, or nil if it has none.
func socketOf(conn net.Conn) *net.TCPConn {
	switch c := conn.(type) {
	case *webSocket:
		return socketOf(c.Conn)
	case *tls.Conn:
		return socketOf(c.NetConn())
	case *net.TCPConn:
		return c
	}
	return nil
}

// monitoredConn counts the activity on a connection for the keep-alive check.
type monitoredConn struct {
	net.Conn
	reads, writes atomic.Int64 // increase whenever the remote broker sends data, and accepts a part of a backlog
	unacked       int          // the kernel's send queue at the last call of progress
}

// progress returns the counters. The kernel can hold more than a slow network carries within a keep-alive, so a send queue that
// shrinks counts too. An empty one does not, because the kernel of a frozen broker still acknowledges each ping.
func (c *monitoredConn) progress() (reads, writes int64) {
	unacked := unackedBytes(c.Conn)
	if unacked > 0 && unacked < c.unacked {
		c.writes.Add(1)
	}
	c.unacked = unacked
	return c.reads.Load(), c.writes.Load()
}

func (c *monitoredConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.reads.Add(1)
	return n, err
}

// Write sends p in chunks. A PINGREQ has to wait behind a large message, so each chunk that the remote broker accepts
// counts as activity.
func (c *monitoredConn) Write(p []byte) (written int, err error) {
	for written < len(p) && err == nil {
		if written > 0 {
			c.writes.Add(1)
		}
		var n int
		n, err = c.Conn.Write(p[written:min(len(p), written+chunkSize)])
		written += n
	}
	return written, err
}

// oversized is a PUBLISH that was too large to read. Only its QoS and packet identifier are set.
type oversized struct{ *packet.Publish }

// next reads a packet. It skips an oversized PUBLISH instead of failing, because the remote broker would send the
// message again on every new connection.
func (c *remoteConn) next() (packet.Packet, error) {
	p, err := c.ReadPacket()
	if tooLarge, ok := errors.AsType[*mqttclient.TooLargeError](err); ok {
		skipped, err := c.SkipPublish(tooLarge)
		return oversized{skipped}, err
	}
	return p, err
}

// readLoop sends the packets of each network read to in as one batch. It closes in at the first error.
func (c *remoteConn) readLoop(in chan<- []packet.Packet) error {
	defer close(in)
	var batch []packet.Packet
	for {
		p, err := c.next()
		if err != nil {
			return err
		}
		batch = append(batch, p)
		if !c.HasPacket() {
			in <- batch
			batch = nil
		}
	}
}

// writeLoop writes the buffers that it receives from out, until out is closed.
func (c *remoteConn) writeLoop(out <-chan []byte) error {
	for p := range out {
		if _, err := c.Write(p); err != nil {
			return err
		}
	}
	return nil
}
