package node

import (
	"net/netip"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/tenantname"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// checkLogin implements engine.LoginCheck.
func (n *Node) checkLogin(l engine.Login) string {
	if l.PeerCert != nil && n.crls.Revokes(l.PeerCert.DER) {
		return "the client's certificate is revoked"
	}
	view, exists := n.meta.View(), true
	var stored raftstore.Credential
	switch l.Account {
	case engine.UsernameAccount:
		if stored, exists = n.takeover.findFileUser(l.Username); !exists {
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
	case n.takeover.predatesPasswordFile(l):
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
	if mayHaveAccount && (isRetired || n.takeover.isRemovedUser(c.Username)) {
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

// lacksTenant reports whether a client has a tenant's prefix without belonging to that tenant. It has then logged in before the
// engine knew the tenant.
func (n *Node) lacksTenant(l engine.Login) bool {
	return l.Tenant == "" && (n.engine.HasTenant(tenantname.Prefix(l.Username)) || n.engine.HasTenant(tenantname.Prefix(l.ClientID)))
}

// banned reports whether a client is banned.
func (n *Node) banned(clientID, username string, ip netip.Addr) bool {
	_, banned := n.meta.View().Banned(clientID, username, ip, n.banTime())
	return banned
}

// bannedFolded reports whether a ban matches the client ID or username in another spelling, such as another case.
func (n *Node) bannedFolded(clientID, username string) bool {
	_, banned := n.meta.View().BannedFolded(clientID, username, n.banTime())
	return banned
}
