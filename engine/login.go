package engine

import (
	"net/netip"
	"slices"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/permission"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/clientattr"
	"github.com/lacewing-mqtt/lacewing/internal/tenantname"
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

// Attributes are facts about a client that its zone or its authenticator provides, such as the claims of a token. They are
// immutable. A nil *Attributes is valid and empty.
type Attributes = permission.Attributes

// NewAttributes returns Attributes with a copy of m, or nil if m is empty.
func NewAttributes(m map[string]string) *Attributes { return permission.NewAttributes(m) }

// Attributes are not persisted. Each login computes them again, and a session without a login is never judged by them.
// Only a restored will needs them, and gets those that follow from its client's names.

// initialAttributes returns the attributes that z gives a connecting client, or nil.
func (z *Zone) initialAttributes(hs *handshake) *Attributes {
	if z.attributes == nil {
		return nil
	}
	c := clientattr.Client{ClientID: hs.req.ClientID, Username: hs.req.Username, UserProperty: func(name string) (string, bool) {
		for _, p := range slices.Backward(hs.connect.User) { // the last one applies, as in EMQX
			if p.Name == name {
				return p.Value, true
			}
		}
		return "", false
	}}
	if cert := hs.req.PeerCert; cert != nil {
		c.HasCertificate, c.CommonName, c.Subject, c.AltNames = true, cert.CommonName, cert.Subject, cert.AltNames
	}
	return NewAttributes(z.attributes.Evaluate(&c))
}

// AttributesByName returns the attributes that the zone of c derives from the client ID and the username alone, or nil.
func (e *Engine) AttributesByName(c *ClientInfo) *Attributes {
	z, _ := e.Zone(c.Zone)
	if z.attributes == nil {
		return nil
	}
	return NewAttributes(z.attributes.Evaluate(&clientattr.Client{
		ClientID: tenantname.Trim(c.Tenant, c.ClientID), Username: tenantname.Trim(c.Tenant, c.Username), OnlyNames: true,
	}))
}

// attributesDeny reports whether a restored copy of the will might be allowed although the client's real attributes, or the
// denials for its unverified username, deny it.
func (c *Conn) attributesDeny(b *Batch, hs *handshake, w *will) bool {
	actual := c.login().attributes
	if actual == nil && c.zone.load().attributes == nil && c.login().rules == nil && !c.login().hasUnverifiedUsername(c.l.e) {
		return false
	}
	info := c.describeAdmitted(hs)
	allow, q := b.e.permitted(&info, c.login().rules, &c.acl, w.request(), b.now)
	if q == nil {
		return !allow
	}
	for name, value := range b.e.AttributesByName(&info).Map() { // a server decides, and must not be told other values
		if got, _ := actual.Get(name); got != value {
			return true
		}
	}
	return false
}

// lease disconnects a client when its login expires; see Decision.Until.
type lease struct {
	c     *Conn
	until int64 // instant of expiry
	wall  int64 // its time on the system clock; after a clock step the earlier of the two applies
	timer timer
}

func (x *lease) fire(b *Batch) {
	if x.c.lease.Load() != x { // recheckLease can set the timer of a lease that is being replaced
		return
	}
	if until := min(x.until, b.e.timeline.FromSystem(x.wall)); b.now < until {
		b.e.setTimer(&x.timer, until)
		return
	}
	x.c.end(b, ending{reason: ReasonLoginExpired, code: packet.MaximumConnectTime})
}

// farFuture is the time from which a login counts as never expiring. Later times could overflow an instant.
var farFuture = time.Date(2200, 1, 1, 0, 0, 0, 0, time.UTC)

// setLease makes the login of c expire at the given time, or never if that is zero.
func (c *Conn) setLease(until time.Time) {
	e := c.l.e
	c.endLease()
	if until.IsZero() || !until.Before(farFuture) {
		return
	}
	x := &lease{c: c, until: e.timeline.At(until), wall: until.UnixNano()}
	if until == until.Round(0) { // it has no monotonic reading
		x.until = e.timeline.FromSystem(x.wall)
	}
	x.timer.Owner = x
	c.lease.Store(x)
	e.setTimer(&x.timer, x.until)
	if c.ended.Load() { // end may have run before there was a timer to stop
		c.lease.Store(nil)
		e.wheel.Stop(&x.timer)
	}
}

// endLease stops the timer of the lease of c, if there is one.
func (c *Conn) endLease() {
	if old := c.lease.Swap(nil); old != nil {
		c.l.e.wheel.Stop(&old.timer)
	}
}

// recheckLease makes the lease of c, if there is one, compute its deadline again.
func (c *Conn) recheckLease(b *Batch) {
	if x := c.lease.Load(); x != nil {
		b.e.setTimer(&x.timer, b.now)
	}
}
