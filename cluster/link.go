package cluster

import (
	"context"
	"crypto/rand"
	"errors"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/mqttclient"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/transport"
	"github.com/lacewing-mqtt/lacewing/internal/featurelevel"
	"github.com/lacewing-mqtt/lacewing/internal/rawsocket"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

const (
	linkPollInterval = 200 * time.Millisecond // between two comparisons with the homes while they differ
	linkMinBackoff   = 200 * time.Millisecond
	linkMaxBackoff   = time.Second
	linkRemovalDelay = 3 * time.Second // delay between a node's removal and the end of its link session
	linkTimeout      = 5 * time.Second // time limit for the handshake
	maxLinkHello     = 4 << 10         // maximum size of a handshake packet in bytes
)

// The user properties of a link's CONNECT that complete its homeAddress. CONNACK has the term too.
const (
	toProperty   = "to"
	termProperty = "term"
)

// levelProperty has the feature level of each end of a link. A guest leaves it out, so that nothing delays the end of an adoption.
const levelProperty = "level"

func propertyOf(properties []packet.UserProperty, name string) string {
	for _, p := range properties {
		if p.Name == name {
			return p.Value
		}
	}
	return ""
}

// Links maintains the MQTT connections over which the engines of two homes exchange messages. There is one link for each
// pair of homes, and the home with the lower ID dials it. A CONNECT and a CONNACK decide whether both ends resume their
// link sessions or start new ones. After that, the connection belongs to the engine.
type Links struct {
	c    *Cluster
	home *Home

	openMu sync.Mutex // held while a connection is checked and handed to the engine
}

// A linkEnd is a home and the node that serves it.
type linkEnd struct{ home, node string }

// Run keeps a link to every other home, and ends the link sessions of homes that are gone, until ctx ends.
func (l *Links) Run(ctx context.Context) {
	var dialers sync.WaitGroup
	defer dialers.Wait()
	s := l.c.store.Load()
	dialing := map[linkEnd]context.CancelFunc{}
	removedAt := map[string]time.Time{}
	changes := memberLog{log: l.c.o.Always}
	for {
		changed, members, leadership := s.Watch(raftstore.Homes), s.Watch(raftstore.Members), s.Watch(raftstore.Leadership)
		open := l.home.open.Load()
		if !l.home.guest {
			changes.update(l.c.self, s.Members())
		}
		homes, wanted := s.HomeIDs(), map[linkEnd]bool{}
		for _, id := range homes {
			to := linkEnd{id, s.View().HostOf(id)}
			wanted[to] = id > l.home.o.ID && to.node != "" && open
			if wanted[to] && dialing[to] == nil {
				dialCtx, stop := context.WithCancel(ctx)
				dialing[to] = stop
				dialers.Go(func() { l.keepDialing(dialCtx, to) })
			}
		}
		for to, stop := range dialing {
			if !wanted[to] {
				stop()
				delete(dialing, to)
			}
		}
		l.dropRemoved(ctx, homes, removedAt)
		obsolete := slices.ContainsFunc(l.home.o.Engine.Links(), func(k engine.LinkInfo) bool { return !slices.Contains(homes, k.Peer) })
		select {
		case <-ctx.Done():
			return
		case <-l.c.nextRound(!open || obsolete, linkPollInterval):
		case <-changed:
		case <-members:
		case <-leadership:
		}
	}
}

// dropRemoved ends the link sessions of homes that are retired or have left with their nodes. The queue for a
// replicated home outlasts its node's membership, because a guest will take it.
func (l *Links) dropRemoved(ctx context.Context, homes []string, removedAt map[string]time.Time) {
	s, e := l.c.store.Load(), l.home.o.Engine
	for _, link := range e.Links() {
		switch since, known := removedAt[link.Peer]; {
		case slices.Contains(homes, link.Peer):
			delete(removedAt, link.Peer)
		case s.View().UsesHomes():
			// Moves are refused until all homes agree, so do not wait. After a restart, the metadata may be stale.
			if s.Sync(ctx) && !slices.Contains(s.HomeIDs(), link.Peer) {
				level := slog.LevelInfo
				if link.Queue > 0 {
					level = slog.LevelWarn
				}
				l.c.log.Log(ctx, level, "dropping the link to a home that no longer exists", "id", link.Peer, "messages", link.Queue)
				l.openMu.Lock()
				e.DropLink(link.Peer)
				l.openMu.Unlock()
			}
		case !known:
			removedAt[link.Peer] = time.Now()
		case time.Since(since) > linkRemovalDelay && s.Sync(ctx) && !slices.Contains(s.HomeIDs(), link.Peer): // the metadata may be stale
			if link.Queue > 0 {
				l.c.log.Warn("dropping the queue of a node that is no longer a member", "id", link.Peer, "messages", link.Queue)
			}
			e.DropLink(link.Peer)
			delete(removedAt, link.Peer)
		}
	}
}

func (l *Links) keepDialing(ctx context.Context, to linkEnd) {
	for backoff := linkMinBackoff; ctx.Err() == nil; backoff = min(2*backoff, linkMaxBackoff) {
		began := time.Now()
		err := l.dial(ctx, to)
		l.c.log.Debug("link is down", "id", to.home, "err", err)
		if time.Since(began) > linkTimeout {
			backoff = linkMinBackoff
		}
		select {
		case <-ctx.Done():
		case <-time.After(backoff):
		}
	}
}

// properties returns the user properties of this end's CONNECT or CONNACK.
func (l *Links) properties() (all []packet.UserProperty) {
	if term := l.home.o.Term(); term > 0 {
		all = append(all, packet.UserProperty{Name: termProperty, Value: strconv.FormatUint(term, 10)})
	}
	if !l.home.guest {
		all = append(all, packet.UserProperty{Name: levelProperty, Value: strconv.Itoa(Level)})
	}
	return all
}

// dial establishes a link and returns when it has ended.
func (l *Links) dial(ctx context.Context, to linkEnd) error {
	raw, err := l.c.Dial(ctx, to.node, Link)
	if err != nil {
		return err
	}
	conn := &linkConn{Conn: raw, closed: make(chan struct{})}
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	hello := packet.Connect{
		Version: packet.V5, ClientID: engine.LinkPrefix + l.home.o.ID, HasUsername: true, Username: l.home.o.Engine.LinkEpoch(to.home),
		User: l.properties(),
	}
	if to.home != to.node {
		hello.User = append(hello.User, packet.UserProperty{Name: toProperty, Value: to.home})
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
		err = l.open(conn, to, answer.User, answer.AssignedClientID, answer.SessionPresent)
	}
	if err != nil {
		return errors.Join(err, conn.Close())
	}
	<-conn.closed
	return nil
}

// AcceptLink takes over an incoming link from an authenticated node. It closes the connection if that node is not a
// member, or not the host of the home that it speaks for.
func (c *Cluster) AcceptLink(conn net.Conn, from Hello) {
	if err := c.answerLink(conn, from.ID); err != nil {
		c.log.Debug("link rejected", "id", from.ID, "err", errors.Join(err, conn.Close()))
	}
}

func (c *Cluster) answerLink(conn net.Conn, node string) error {
	if c.store.Load() == nil || !c.isMember(node) {
		return errors.New("the node is not a member")
	}
	var hello packet.Connect
	var answer packet.Connack
	var to *Home
	from := linkEnd{node: node}
	err := withLinkTimeout(conn, func() (err error) {
		if err := mqttclient.ReadExact(conn, packet.V5, maxLinkHello, &hello); err != nil {
			return err
		}
		a := homeAddress{strings.TrimPrefix(hello.ClientID, engine.LinkPrefix), propertyOf(hello.User, toProperty), propertyOf(hello.User, termProperty)}
		if from.home, to, err = c.resolve(a, node); err != nil {
			return err
		}
		answer.User, answer.AssignedClientID = to.Links.properties(), to.o.Engine.LinkEpoch(from.home)
		answer.SessionPresent = answer.AssignedClientID != "" && answer.AssignedClientID == hello.Username
		if !answer.SessionPresent {
			answer.AssignedClientID = rand.Text()
		}
		_, err = conn.Write(answer.Append(nil, packet.V5))
		return err
	})
	if err != nil {
		return err
	}
	return to.Links.open(conn, from, hello.User, answer.AssignedClientID, answer.SessionPresent)
}

func (c *Cluster) isMember(node string) bool {
	return slices.ContainsFunc(c.store.Load().Members(), func(m raftstore.Member) bool { return m.ID == node })
}

// open hands a connection to the engine. properties come from the peer's CONNECT or CONNACK.
func (l *Links) open(conn net.Conn, peer linkEnd, properties []packet.UserProperty, epoch string, resume bool) error {
	l.openMu.Lock()
	defer l.openMu.Unlock()
	// The peer's successor may have connected during the handshake, and this connection must not replace that one.
	if err := l.c.checkHost(peer.home, peer.node, propertyOf(properties, termProperty)); err != nil {
		return err
	}
	l.c.requestPathCheck(peer.node)
	o := engine.LinkOptions{Peer: peer.home, Name: l.c.nameOf(peer.node), Epoch: epoch, Resume: resume}
	level, _ := strconv.Atoi(propertyOf(properties, levelProperty)) // 0 without the property
	o.SharesCommits = !l.home.guest && level >= featurelevel.SharedLinkCommits
	info := engine.ConnInfo{Peer: addrPort(conn.RemoteAddr()), Local: addrPort(conn.LocalAddr())}
	return l.home.o.Driver.Carry(conn, o.Hello(), info, func(info engine.ConnInfo, t engine.Transport) (transport.Endpoint, error) {
		c, err := l.home.o.Engine.OpenLink(o, info, t)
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

// WriteNow implements [rawsocket.ImmediateWriter].
func (c *linkConn) WriteNow(bufs [][]byte) int { return rawsocket.WriteNow(c.Conn, bufs) }
