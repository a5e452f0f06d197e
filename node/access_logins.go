package node

import (
	"context"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/certname"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// revocations disconnects the clients of new bans and of withdrawn credentials. It looks a banned client ID up. All other revocations need a
// scan of all connections, which they share.
type revocations struct {
	engine *engine.Engine
	meta   *raftstore.Store
	// wanted and awaited ask for a scan. Only awaited ends the pause between two scans. A signal is dropped if one is waiting.
	wanted, awaited chan struct{}

	bansMu sync.Mutex
	bans   raftstore.View // guarded by bansMu: its bans have been applied

	mu       sync.Mutex
	covered  uint64        // guarded by mu: the log index at the beginning of the latest scan
	finished chan struct{} // guarded by mu: closed at the end of the latest scan
	next     chan struct{} // guarded by mu: closed at the end of the next scan
}

func newRevocations(e *engine.Engine, meta *raftstore.Store) *revocations {
	return &revocations{
		engine: e, meta: meta, bans: meta.View(), wanted: make(chan struct{}, 1), awaited: make(chan struct{}, 1), next: make(chan struct{}),
	}
}

func signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// applyBans disconnects the clients of the new bans on client IDs, and requests a scan for the other new bans.
func (r *revocations) applyBans() {
	r.bansMu.Lock()
	defer r.bansMu.Unlock()
	view := r.meta.View()
	view.NewBans(r.bans, func(b raftstore.Ban) {
		switch {
		case !b.MayDisconnect():
		case b.As == raftstore.BanClientID:
			r.engine.RecheckLogin(b.Who)
			if id := certname.FromEarlier(b.Who); id != b.Who {
				r.engine.RecheckLogin(id)
			}
		default:
			r.requestScan()
		}
	})
	r.bans = view
}

func (r *revocations) requestScan() { signal(r.wanted) }

// awaitScan waits for the end of a scan that has seen the log up to index. The node must have applied that entry.
func (r *revocations) awaitScan(ctx context.Context, index uint64) error {
	r.mu.Lock()
	done := r.finished
	if done == nil || r.covered < index {
		done = r.next
		signal(r.awaited)
	}
	r.mu.Unlock()
	select {
	case <-done:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// scanLoop runs the scans until ctx ends.
func (r *revocations) scanLoop(ctx context.Context) {
	for {
		select {
		case <-r.wanted:
		case <-r.awaited:
		case <-ctx.Done():
			return
		}
		began := time.Now()
		done := r.beginScan()
		if r.engine.RecheckLogins(ctx) != nil {
			return
		}
		close(done)
		select { // a script that deletes users one by one must not keep a CPU busy
		case <-time.After(min(3*time.Since(began), time.Second)):
		case <-r.awaited:
			r.requestScan()
		case <-ctx.Done():
		}
	}
}

// beginScan takes over all requests so far, and returns the channel to close at the end of the scan.
func (r *revocations) beginScan() chan struct{} {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, requests := range []chan struct{}{r.wanted, r.awaited} {
		select {
		case <-requests:
		default:
		}
	}
	r.covered, r.finished, r.next = r.meta.ViewIndex(), r.next, make(chan struct{})
	return r.finished
}

// checkLogin implements engine.LoginCheck.
func (n *Node) checkLogin(l engine.Login) string {
	if l.PeerCert != nil && n.crls.Revokes(l.PeerCert.DER) {
		return "the client's certificate is revoked"
	}
	view, exists := n.meta.View(), true
	var stored raftstore.Credential
	switch l.Account {
	case engine.UsernameAccount:
		if stored, exists = n.findFileUser(l.Username); !exists {
			stored, exists = view.Credential("auth_username", l.Username)
		}
	case engine.ClientIDAccount:
		stored, exists = view.Credential("auth_clientid", l.ClientID)
	}
	client := raftstore.Subject{ClientID: l.ClientID, Username: l.Username, FoldClientID: l.FoldClientID, FoldUsername: l.FoldUsername, Addr: l.Addr}
	switch {
	case n.lacksTenant(l):
		return "a tenant with the client's prefix was added"
	case l.AnonymousEnded:
		return "anonymous access was turned off"
	case n.predatesPasswordFile(l):
		return "a password file was added"
	case !exists:
		return "the client's user was deleted"
	case l.Account != engine.NoAccount && l.AccountVersion != stored.Version:
		return "the password or the superuser flag of the client's user was changed"
	case l.EnableBan && view.Disconnects(client, l.ConnectedAt.Add(n.clockCorrection()), n.banTime()):
		return "the client was banned"
	}
	return ""
}

// clockCorrection returns how far the cluster's time is ahead of this machine's.
func (n *Node) clockCorrection() time.Duration {
	now := time.Now()
	return n.engine.ClusterTime(now).Sub(now)
}

// checkWill implements engine.WillCheck.
func (n *Node) checkWill(c *engine.ClientInfo, mayHaveAccount bool) bool {
	client := raftstore.Subject{ClientID: c.ClientID, Username: c.Username, FoldClientID: c.FoldClientID, FoldUsername: c.FoldUsername, Addr: c.Peer.Addr()}
	view, now, connectedAt := n.meta.View(), n.banTime(), c.ConnectedAt.Add(n.clockCorrection())
	isRetired := view.IsRetired("auth_username", c.Username, connectedAt, now) || view.IsRetired("auth_clientid", c.ClientID, connectedAt, now)
	if mayHaveAccount && (isRetired || n.isRemovedUser(c.Username)) {
		return false
	}
	return !view.DropsWill(client, now)
}

// isDemoted reports whether a superuser has a stored user, and none of its stored users has that flag any more.
func (n *Node) isDemoted(c *engine.ClientInfo) bool {
	view := n.meta.View()
	byName, hasName := view.Credential("auth_username", c.Username)
	byID, hasID := view.Credential("auth_clientid", c.ClientID)
	return (hasName || hasID) && !byName.Superuser && !byID.Superuser
}
