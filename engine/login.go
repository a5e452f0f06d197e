package engine

import (
	"net/netip"

	"github.com/lacewing-mqtt/lacewing/engine/internal/permission"
)

// A login is what one authentication has established about a client. It is immutable, so the connection, its offline session and its
// will share it without a lock. A re-authentication gives the connection a new one.
type login struct {
	rules      Authorizer // see Decision.Rules; may be nil
	attributes *Attributes

	// An offline session has no connection from which to read these three.
	requestedAt int64 // see Conn.requestedAt
	peer        netip.Addr
	cert        *PeerCert // without DER

	accountVersion uint32 // see Decision.AccountVersion
	account        Account
	verified       Names // see Decision.VerifiedNames
	unverified     bool  // see Engine.isUnverified
	anonymous      bool  // see Claimant.Anonymous
	falseLoopback  bool  // see ClientInfo.FalseLoopback
	superuser      bool
	foldUsername   bool // see ClientInfo.FoldUsername
	foldClientID   bool
}

// noLogin stands for the login of a connection that has not been authenticated. It grants nothing.
var noLogin login

// login returns the present login of c, which is never nil.
func (c *Conn) login() *login {
	if l := c.loggedIn.Load(); l != nil {
		return l
	}
	return &noLogin
}

// newLogin returns the login that d gives c. The names in hs are final, and c has its tenant. isBound says that a zone has made the
// username the client ID.
func (c *Conn) newLogin(hs *handshake, d *Decision, ofListener *Zone, isBound bool) *login {
	r := &hs.req
	l := &login{
		rules: d.Rules, attributes: r.Attributes.With(d.Attributes), requestedAt: c.requestedAt, peer: c.info.Peer.Addr(),
		account: d.Account, accountVersion: d.AccountVersion, superuser: d.Superuser, falseLoopback: c.hasFalseLoopback(),
	}
	if cert := c.info.PeerCert; cert != nil {
		l.cert = new(*cert)
		l.cert.DER, l.cert.Trust = "", nil
	}
	l.foldUsername, l.foldClientID = d.Folds()
	l.foldClientID = l.foldClientID || isBound && l.foldUsername
	if c.ofClient() {
		l.verified = d.VerifiedNames(r.ClientID, r.Username, hs.certName)
		l.anonymous = hs.anonymous && !hs.certName
		l.unverified = c.l.e.isUnverified(r.Username, l.verified, c.tenant, ofListener) ||
			l.anonymous && c.l.e.isBorrowed(r.Username, l.verified, c.tenant, ofListener)
	}
	return l
}

// renewed returns the login after a re-authentication, which replaces only the rules and the attributes.
func (l *login) renewed(d *Decision) *login {
	next := *l
	next.rules, next.attributes = d.Rules, permission.RenewAttributes(l.attributes, d.Attributes)
	return &next
}

// setLogin makes l the login of c. The cached decisions end, because they followed the rules and attributes of the previous one.
func (c *Conn) setLogin(l *login) {
	c.loggedIn.Store(l)
	c.acl.NoteLogin(l.rules)
}

// describeTo fills in the fields of info that come from the login.
func (l *login) describeTo(e *Engine, info *ClientInfo) {
	info.Superuser, info.Attributes, info.FalseLoopback = l.superuser, l.attributes, l.falseLoopback
	info.FoldUsername, info.FoldClientID, info.UnverifiedUsername = l.foldUsername, l.foldClientID, l.hasUnverifiedUsername(e)
}

// hasUnverifiedUsername returns ClientInfo.UnverifiedUsername.
func (l *login) hasUnverifiedUsername(e *Engine) bool {
	return l.unverified && e.settings.Load().VerifyUsernames
}
