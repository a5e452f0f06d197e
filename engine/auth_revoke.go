package engine

import (
	"context"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/fold"
	"github.com/lacewing-mqtt/lacewing/internal/loglimit"
)

// ReasonRevoked is the reason with which a [LoginCheck] ends a connection.
const ReasonRevoked = "revoked"

// Account says which of a client's names identifies the stored account that it logged in with.
type Account byte

// The values of Account.
const (
	NoAccount Account = iota // the login does not depend on an account that the LoginCheck knows
	UsernameAccount
	ClientIDAccount
)

// Login describes how a client logged in.
type Login struct {
	ClientID, Username         string
	Tenant                     string // "" if there is none
	FoldClientID, FoldUsername bool   // as in ClientInfo
	Addr                       netip.Addr
	Account                    Account   // from the Decision
	AccountVersion             uint32    // likewise
	PeerCert                   *PeerCert // nil if there is none
	ConnectedAt                time.Time // zero until the client has been admitted
	EnableBan                  bool      // from the client's zone
	// AnonymousEnded means that the client is anonymous, which its zone no longer allows. In a Lenient zone, such a client may stay, as in EMQ.
	AnonymousEnded bool
}

// A LoginCheck returns why a login is no longer valid, or "" if it still is. The text is shown to operators and sent
// to MQTT 5 clients. It is called concurrently, with no engine lock held, and must not block.
type LoginCheck func(Login) (why string)

// SetLoginCheck sets the check for RecheckLogins. It is also called, with only PeerCert set, for each CONNECT of a
// client that has a certificate, because the TLS handshake may have been completed before the certificate was revoked.
func (e *Engine) SetLoginCheck(check LoginCheck) { e.revocation.loginCheck.set(check) }

// SetLoginDoubt sets a function that reports whether the authenticators may lack recent accounts. A failed login then gets
// ServerUnavailable, so that a valid client retries. The function must not block.
func (e *Engine) SetLoginDoubt(inDoubt func() bool) { e.revocation.inDoubt.set(inDoubt) }

// softenRefusal returns the code for a client that is refused with code.
func (e *Engine) softenRefusal(code packet.ReasonCode) packet.ReasonCode {
	isLogin := code == packet.BadUserNameOrPassword || code == packet.NotAuthorized
	if inDoubt := e.revocation.inDoubt.get(); isLogin && inDoubt != nil && inDoubt() {
		return packet.ServerUnavailable
	}
	return code
}

// RecheckLogins disconnects the clients that the LoginCheck rejects, including those that are logging in during the
// call. Their wills are published and their persistent sessions remain. The error is that of ctx.
func (e *Engine) RecheckLogins(ctx context.Context) error {
	e.revocation.logins.Add(1)
	e.eachClientSession(ctx, func(s *Session) {
		if c := s.conn.Load(); c != nil {
			b := e.borrowBatch()
			c.recheckLogin(b)
			b.release()
		}
	})
	return ctx.Err()
}

// RecheckLogin is RecheckLogins for the clients whose ID is a spelling of clientID. Its cost does not depend on the number of clients.
func (e *Engine) RecheckLogin(clientID string) {
	e.revocation.logins.Add(1)
	key := fold.Name(clientID)
	b := e.borrowBatch()
	defer b.release()
	for _, c := range append(e.revocation.spellings.find(key), e.connOf(clientID), e.connOf(key)) {
		if c != nil && c.session.kind.has(isClient) {
			c.recheckLogin(b)
		}
	}
}

// A WillCheck reports whether the will of a client may be published. mayHaveAccount is false if the client is known to have logged in with
// NoAccount. It is called concurrently, and must not block.
type WillCheck func(c *ClientInfo, mayHaveAccount bool) bool

// SetWillCheck sets a check for each will that is due, in addition to the access rules. Without access rules, the check gets only
// the client ID and the username.
func (e *Engine) SetWillCheck(check WillCheck) { e.revocation.willCheck.set(check) }

// SetDemotionCheck sets a function that reports whether the stored account of a superuser has lost that flag. The will of such a client
// has to pass the access rules. It is called like a WillCheck, and only for a client that may have an account.
func (e *Engine) SetDemotionCheck(isDemoted func(*ClientInfo) bool) {
	e.revocation.demotionCheck.set(isDemoted)
}

func (e *Engine) isDemoted(w *will) bool {
	check := e.revocation.demotionCheck.get()
	return w.info.Superuser && !w.lacksAccount && check != nil && check(w.info)
}

// allowsWill applies the WillCheck.
func (e *Engine) allowsWill(w *will) bool {
	check := e.revocation.willCheck.get()
	if check == nil {
		return true
	}
	if w.info == nil {
		return check(&ClientInfo{ClientID: w.clientID, Username: w.m.Username}, !w.lacksAccount)
	}
	return check(w.info, !w.lacksAccount)
}

// DisconnectClients tells all connected clients to use another server (0x9C), and returns their number. Their wills are published and
// their persistent sessions remain.
func (e *Engine) DisconnectClients(ctx context.Context, why string) int64 {
	return e.disconnectIf(ctx, useAnotherServer(why), func(*Conn) bool { return true })
}

func useAnotherServer(why string) ending {
	return ending{reason: ReasonKicked, code: packet.UseAnotherServer, text: why, detail: why}
}

// disconnectIf ends the connections of the clients that match, and returns their number.
func (e *Engine) disconnectIf(ctx context.Context, how ending, matches func(*Conn) bool) int64 {
	var count atomic.Int64
	e.eachClientSession(ctx, func(s *Session) {
		if c := s.conn.Load(); c != nil && !c.ended.Load() && matches(c) {
			b := e.borrowBatch()
			defer b.release()
			c.end(b, how)
			count.Add(1)
		}
	})
	return count.Load()
}

const lostCAText = "the CA of the client's certificate was removed"

// certificateRevoked applies the LoginCheck to the certificate of a connecting client. It also notes which calls to
// RecheckLogins the login begins after; see catchUpRevocations.
func (c *Conn) certificateRevoked(hs *handshake) bool {
	v := &c.l.e.revocation
	hs.logins = v.logins.Load()
	switch check := v.loginCheck.get(); {
	case c.info.PeerCert.HasLostCA():
		hs.why = lostCAText
	case check == nil || c.info.PeerCert == nil:
		return false
	default:
		hs.why = check(Login{PeerCert: c.info.PeerCert})
	}
	return hs.why != ""
}

// explainRevocation returns why the LoginCheck rejects an authenticated client, or "".
func (c *Conn) explainRevocation(clientID string) string {
	if c.info.PeerCert.HasLostCA() {
		return lostCAText
	}
	check := c.l.e.revocation.loginCheck.get()
	if check == nil {
		return ""
	}
	z := c.zone.load()
	isClosed := !c.mayBeAnonymous(z) || !c.mayBeAnonymous(c.l.opts.Load().zone.load())
	var connectedAt time.Time
	c.mu.Lock()
	if c.connectedAt != 0 {
		connectedAt = c.l.e.timeline.Time(c.connectedAt)
	}
	c.mu.Unlock()
	return check(Login{
		AnonymousEnded: c.login().anonymous && isClosed && !z.Lenient, ConnectedAt: connectedAt,
		ClientID: clientID, Username: c.username, Tenant: c.tenant.nameOrEmpty(), FoldClientID: c.login().foldClientID, FoldUsername: c.login().foldUsername,
		Addr: c.info.Peer.Addr().Unmap(), Account: c.login().account, AccountVersion: c.login().accountVersion, PeerCert: c.info.PeerCert, EnableBan: c.isSubjectToBans(),
	})
}

// recheckLogin disconnects a connected client if the LoginCheck rejects it.
func (c *Conn) recheckLogin(b *Batch) {
	v := &b.e.revocation
	why := c.explainRevocation(c.session.clientID)
	if why == "" || c.ended.Load() {
		return
	}
	v.clients.Add(1)
	c.end(b, ending{reason: ReasonRevoked, code: packet.NotAuthorized, text: why, detail: why})
	if suppressed, ok := mayLog(&v.disconnects, b.now); ok {
		b.e.log.Warn("client disconnected: its access was revoked", "clientid", c.session.clientID, "username", c.username,
			"peer", c.info.Peer, "reason", why, loglimit.Key, suppressed)
	}
}

// spellingIndex finds the connections that a ban on another spelling of their client ID applies to. It omits those whose ID is its own
// comparison key, because the session table finds them. mu is a leaf lock that guards the map, in which no list is empty.
type spellingIndex struct {
	mu    sync.Mutex
	byKey map[string][]*Conn
}

// spellingKey returns the key of a connection that has a session, and whether the index has such a connection.
func (c *Conn) spellingKey() (key string, isIndexed bool) {
	if !c.login().foldClientID {
		return "", false
	}
	key = fold.Name(c.session.clientID)
	return key, key != c.session.clientID
}

func (x *spellingIndex) add(c *Conn) {
	key, isIndexed := c.spellingKey()
	if !isIndexed {
		return
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.byKey == nil {
		x.byKey = map[string][]*Conn{}
	}
	x.byKey[key] = append(x.byKey[key], c)
}

func (x *spellingIndex) remove(c *Conn) {
	key, isIndexed := c.spellingKey()
	if !isIndexed {
		return
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	if rest := slices.DeleteFunc(x.byKey[key], func(other *Conn) bool { return other == c }); len(rest) > 0 {
		x.byKey[key] = rest
	} else {
		delete(x.byKey, key)
	}
}

func (x *spellingIndex) find(key string) []*Conn {
	x.mu.Lock()
	defer x.mu.Unlock()
	return slices.Clone(x.byKey[key])
}
