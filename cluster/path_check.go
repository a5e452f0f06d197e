package cluster

import (
	"context"
	"errors"
	"io"
	"net"
	"strings"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// Heartbeats are small and use an old connection. They still arrive if the network loses large packets, as it does with a wrong MTU, or
// if a firewall blocks new connections. A path check finds both faults: it opens a connection, and sends padding in both directions.
// Its result only makes the link count as broken. It marks no node down, and shortens no lease.

const (
	// paddingSize fills a jumbo frame.
	paddingSize = 9 << 10
	// minPathTimeout is the least time for each step of a check, so that a short heartbeat interval does not demand more bandwidth.
	minPathTimeout = 3 * time.Second
)

// pathCheck is the state of the checks of the path to a peer. Cluster.mu guards it.
type pathCheck struct {
	requested bool // a link has been opened since the last check began, so it may keep breaking
	running   bool
	failed    bool      // the result of the last check
	passedAt  time.Time // when one has last succeeded
}

// isReached reports whether the network carries both heartbeats and messages to the member.
func (p *peer) isReached() bool { return p.lastError == "" && !p.path.failed }

// requestPathCheck has the path to a member checked after one of the next heartbeats.
func (c *Cluster) requestPathCheck(id string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if p := c.peers[id]; p != nil {
		p.path.requested = true
	}
}

// checkPath checks the path to a member that answers heartbeats, if its link gives cause for doubt.
func (c *Cluster) checkPath(ctx context.Context, m raftstore.Member, p *peer) {
	if !c.beginPathCheck(p) {
		return
	}
	err := c.sendPadding(ctx, m.ID)
	c.mu.Lock()
	defer c.mu.Unlock()
	p.path.running, p.path.failed = false, err != nil
	if err == nil {
		p.path.passedAt = time.Now()
	} else {
		c.log.Debug("path check failed", "peer_node", p.name, "err", err)
	}
}

// beginPathCheck reports whether a check is due, and marks it as running. A link that stays connected needs none.
func (c *Cluster) beginPathCheck(p *peer) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	lacksLink := p.state.Boot != nil && !p.network.link.Connected
	isDoubtful := p.path.failed || p.path.requested || lacksLink
	if !isDoubtful || p.lastError != "" || p.path.running || time.Since(p.path.passedAt) < downAfter*c.o.Heartbeat {
		return false
	}
	p.path.running, p.path.requested = true, false
	return true
}

// sendPadding exchanges padding with a member on a new connection.
func (c *Cluster) sendPadding(ctx context.Context, id string) error {
	timeout := max(minPathTimeout, downAfter*c.o.Heartbeat)
	dialCtx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	conn, err := c.dialNode(dialCtx, id, Heartbeat)
	if _, refused := errors.AsType[*RefusedError](err); refused { // the node has answered, and a rejection has its own alarm
		return nil
	}
	if err != nil {
		return err
	}
	return exchangePadding(ctx, conn, timeout)
}

// exchangePadding is the dialer's side of askPadding. The timeout applies to each direction. It closes conn.
func exchangePadding(ctx context.Context, conn net.Conn, timeout time.Duration) error {
	stream := &heartbeatStream{conn: conn, replies: make(chan heartbeatReply, 1)}
	var reader sync.WaitGroup
	reader.Go(stream.read)
	defer reader.Wait()
	defer conn.Close() // nothing is lost
	ask := func(request ...byte) error {
		if err := conn.SetDeadline(time.Now().Add(timeout)); err != nil {
			return err
		}
		_, err := stream.ask(ctx, request...)
		return err
	}
	if err := ask(askPadding); err != nil {
		return err
	}
	return ask(append(make([]byte, paddingSize), askState)...)
}

// answerPadding is the other side of askPadding.
func answerPadding(conn net.Conn) error {
	if _, err := io.WriteString(conn, `{"padding":"`+strings.Repeat(" ", paddingSize)+"\"}\n"); err != nil {
		return err
	}
	_, err := io.CopyN(io.Discard, conn, paddingSize)
	return err
}

// isBadlyConnected reports whether failed path checks separate this node from a quorum, while another member reaches one. The caller holds c.mu.
func (c *Cluster) isBadlyConnected(running map[string]runningNode, members int) bool {
	remaining := members
	for id, p := range c.peers {
		if p.path.failed && c.isOnlyLinkBroken(id, p) {
			remaining--
		}
	}
	if remaining >= quorumOf(members) {
		return false
	}
	for id := range running {
		if len(running)-len(c.arbiter.unreachableFrom(id, nil, time.Now())) >= quorumOf(members) {
			return true
		}
	}
	return false
}

// yieldLeadership makes another node the leader, which can then tell this one to step aside. Raft would not replace this leader,
// because its own heartbeats are small too.
func (c *Cluster) yieldLeadership() {
	if !c.campaigning.CompareAndSwap(false, true) {
		return
	}
	c.background.Go(func() {
		defer c.campaigning.Store(false)
		if err := c.store.Load().HandOver(); err != nil {
			c.log.Debug("cannot transfer the leadership", "err", err)
			return
		}
		c.log.Warn("leadership transferred: the links of this node carry no messages")
	})
}
