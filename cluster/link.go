package cluster

import (
	"context"
	"crypto/rand"
	"errors"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/transport"
	"github.com/lacewing-mqtt/lacewing/internal/mqttclient"
)

const (
	linkPollInterval = 200 * time.Millisecond // how often the links are compared with the member list
	linkMinBackoff   = 200 * time.Millisecond
	linkMaxBackoff   = time.Second
	linkRemovalDelay = 3 * time.Second // delay between a node's removal and the end of its link session
	linkTimeout      = 5 * time.Second // time limit for the handshake
	maxLinkHello     = 4 << 10         // maximum size of a handshake packet in bytes
)

// retainedProperty is the user property of CONNECT and CONNACK by which a node says that it replicates retained
// messages. A node that does not send it is not sent any.
const retainedProperty = "retained"

var linkFeatures = []packet.UserProperty{{Name: retainedProperty, Value: "1"}}

func replicatesRetained(features []packet.UserProperty) bool {
	return slices.ContainsFunc(features, func(p packet.UserProperty) bool { return p.Name == retainedProperty })
}

// Links maintains the MQTT connections over which the engines of two nodes exchange messages. There is one link for each
// pair of nodes, and the node with the lower ID dials it. A CONNECT and a CONNACK decide whether both ends resume their
// link sessions or start new ones. They carry the link epoch as the username and the assigned client ID. After that,
// the connection belongs to the engine.
type Links struct {
	c      *Cluster
	engine *engine.Engine
	driver *transport.Driver
}

// NewLinks returns the links of an engine. The caller passes incoming connections to [Links.Accept].
func (c *Cluster) NewLinks(e *engine.Engine, driver *transport.Driver) *Links {
	return &Links{c: c, engine: e, driver: driver}
}

// Run keeps a link to every member, and ends the link sessions of removed nodes, until ctx ends.
func (l *Links) Run(ctx context.Context) {
	var dialers sync.WaitGroup
	defer dialers.Wait()
	self := l.c.Self()
	dialing := map[string]context.CancelFunc{}
	removedAt := map[string]time.Time{}
	changes := memberLog{log: l.c.log}
	tick := time.NewTicker(linkPollInterval)
	defer tick.Stop()
	for {
		members, isMember := l.c.store.Load().Members(), map[string]bool{}
		changes.update(self, members)
		for _, m := range members {
			isMember[m.ID] = true
			if m.ID > self && dialing[m.ID] == nil {
				dialCtx, stop := context.WithCancel(ctx)
				dialing[m.ID] = stop
				dialers.Go(func() { l.keepDialing(dialCtx, m.ID) })
			}
		}
		for id, stop := range dialing {
			if !isMember[id] {
				stop()
				delete(dialing, id)
			}
		}
		l.dropRemoved(isMember, removedAt)
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}

// dropRemoved ends the link sessions of nodes that have not been members for linkRemovalDelay.
func (l *Links) dropRemoved(isMember map[string]bool, removedAt map[string]time.Time) {
	for _, link := range l.engine.Links() {
		switch since, known := removedAt[link.Peer]; {
		case isMember[link.Peer]:
			delete(removedAt, link.Peer)
		case !known:
			removedAt[link.Peer] = time.Now()
		case time.Since(since) > linkRemovalDelay:
			l.c.log.Warn("dropping the queue of a node that is no longer a member", "id", link.Peer, "messages", link.Queue)
			l.engine.DropLink(link.Peer)
			delete(removedAt, link.Peer)
		}
	}
}

func (l *Links) keepDialing(ctx context.Context, id string) {
	for backoff := linkMinBackoff; ctx.Err() == nil; backoff = min(2*backoff, linkMaxBackoff) {
		began := time.Now()
		err := l.dial(ctx, id)
		l.c.log.Debug("link is down", "id", id, "err", err)
		if time.Since(began) > linkTimeout {
			backoff = linkMinBackoff
		}
		select {
		case <-ctx.Done():
		case <-time.After(backoff):
		}
	}
}

// dial establishes a link and returns when it has ended.
func (l *Links) dial(ctx context.Context, id string) error {
	raw, err := l.c.Dial(ctx, id, Link)
	if err != nil {
		return err
	}
	conn := &linkConn{Conn: raw, closed: make(chan struct{})}
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	hello := packet.Connect{
		Version: packet.V5, ClientID: engine.LinkPrefix + l.c.Self(), HasUsername: true, Username: l.engine.LinkEpoch(id),
		User: linkFeatures,
	}
	var answer packet.Connack
	err = withLinkTimeout(conn, func() error {
		if _, err := conn.Write(hello.Append(nil, packet.V5)); err != nil {
			return err
		}
		return mqttclient.ReadExact(conn, packet.V5, maxLinkHello, &answer)
	})
	if err == nil && answer.Code.Failed() {
		err = answer.Code
	}
	if err == nil {
		err = l.open(conn, engine.LinkOptions{
			Peer: id, Epoch: answer.AssignedClientID, Resume: answer.SessionPresent, Retained: replicatesRetained(answer.User),
		})
	}
	if err != nil {
		return errors.Join(err, conn.Close())
	}
	<-conn.closed
	return nil
}

// Accept takes over an incoming link from an authenticated node. It closes the connection if that node is not a member.
func (l *Links) Accept(conn net.Conn, from Hello) {
	if err := l.answer(conn, from.ID); err != nil {
		l.c.log.Debug("link rejected", "id", from.ID, "err", errors.Join(err, conn.Close()))
	}
}

func (l *Links) answer(conn net.Conn, id string) error {
	if !slices.Contains(l.c.MemberIDs(), id) {
		return errors.New("the node is not a member")
	}
	var hello packet.Connect
	answer := packet.Connack{User: linkFeatures}
	err := withLinkTimeout(conn, func() error {
		if err := mqttclient.ReadExact(conn, packet.V5, maxLinkHello, &hello); err != nil {
			return err
		}
		answer.AssignedClientID = l.engine.LinkEpoch(id)
		answer.SessionPresent = answer.AssignedClientID != "" && answer.AssignedClientID == hello.Username
		if !answer.SessionPresent {
			answer.AssignedClientID = rand.Text()
		}
		_, err := conn.Write(answer.Append(nil, packet.V5))
		return err
	})
	if err != nil {
		return err
	}
	return l.open(conn, engine.LinkOptions{
		Peer: id, Epoch: answer.AssignedClientID, Resume: answer.SessionPresent, Retained: replicatesRetained(hello.User),
	})
}

// MemberIDs returns the IDs of all members, including this node.
func (c *Cluster) MemberIDs() (ids []string) {
	for _, m := range c.store.Load().Members() {
		ids = append(ids, m.ID)
	}
	return ids
}

// open hands a connection to the engine.
func (l *Links) open(conn net.Conn, o engine.LinkOptions) error {
	info := engine.ConnInfo{Peer: addrPort(conn.RemoteAddr()), Local: addrPort(conn.LocalAddr())}
	return l.driver.Carry(conn, o.Hello(), info, func(info engine.ConnInfo, t engine.Transport) (transport.Endpoint, error) {
		c, err := l.engine.OpenLink(o, info, t)
		if err != nil {
			return nil, err
		}
		l.c.log.Info("link established", "id", o.Peer, "resumed", o.Resume)
		return c, nil
	})
}

func addrPort(a net.Addr) netip.AddrPort {
	if t, ok := a.(*net.TCPAddr); ok {
		ap := t.AddrPort()
		return netip.AddrPortFrom(ap.Addr().Unmap(), ap.Port())
	}
	return netip.AddrPort{}
}

func withLinkTimeout(conn net.Conn, handshake func() error) error {
	if err := conn.SetDeadline(time.Now().Add(linkTimeout)); err != nil {
		return err
	}
	if err := handshake(); err != nil {
		return err
	}
	return conn.SetDeadline(time.Time{})
}

// linkConn is a connection that signals when it is closed.
type linkConn struct {
	net.Conn
	once   sync.Once
	closed chan struct{}
}

// Close implements [net.Conn].
func (c *linkConn) Close() error {
	err := c.Conn.Close()
	c.once.Do(func() { close(c.closed) })
	return err
}
