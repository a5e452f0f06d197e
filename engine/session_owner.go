package engine

import (
	"slices"
	"unicode/utf8"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/loglimit"
)

// Claimant identifies a client that wants to resume or replace the session of a client ID.
type Claimant struct {
	Username string
	// SameUserOnly is the Zone.RejectOtherUser setting of the client's zone, or ConnInfo.SameUserOnly.
	SameUserOnly bool
	// Bound means that the client ID is one of the client's verified names. Such a client is never rejected.
	Bound bool
	// Anonymous means that neither an authenticator nor a certificate has identified the client.
	Anonymous bool
	// Unverified means that Username is not one of the client's verified names.
	Unverified bool
}

func (c *Conn) claimant() *Claimant {
	owner, _ := c.sessionOwner()
	ofListener, own := c.bothZones()
	return NewClaimant(owner, c.login().verified, c.login().anonymous, c.info.SameUserOnly || ofListener.RejectOtherUser || own.RejectOtherUser)
}

// NewClaimant describes a client whose login has verified some of its names.
func NewClaimant(username string, verified Names, anonymous, sameUserOnly bool) *Claimant {
	return &Claimant{
		Username: username, Bound: verified&NameClientID != 0, Anonymous: anonymous, Unverified: verified&NameUsername == 0, SameUserOnly: sameUserOnly,
	}
}

// sameUser reports whether two usernames are equal. A username that is a DER certificate is not valid UTF-8, and
// arrives from another node with U+FFFD in place of each invalid byte.
func sameUser(a, b string) bool {
	return a == b || utf8.ValidString(a) != utf8.ValidString(b) && slices.Equal([]rune(a), []rune(b))
}

// isReservedAgainst reports whether s is reserved for a user that the claimant is not. Client IDs are shared by all listeners, so a
// listener in another zone must not bypass the reservation: RejectOtherUser applies if it is set in the zone of either the session or
// the claimant, and UseUsernameAsID if it is set in any zone. sessions.mu is held.
func (s *Session) isReservedAgainst(claimant *Claimant) bool {
	bound := s.username == s.clientID && s.e.zones.binding.Load()
	isSame := sameUser(s.username, claimant.Username)
	switch {
	case isSame && !claimant.Unverified && !claimant.Anonymous:
		return false
	case isSame && bound && claimant.Anonymous && !s.e.hostEngine().allowsAnonymous(s.policy()): // an anonymous client can send any username
		return true
	case !isSame && (bound || claimant.SameUserOnly || s.policy().RejectOtherUser):
		return !s.isOwnerDeleted()
	}
	return (s.policy().ProtectSessions || s.policy().RejectOtherUser) && s.hasOtherOwner(claimant, isSame)
}

// A UserList is an Authenticator that knows all usernames that it can verify.
type UserList interface {
	// HasUser is called with engine locks held. It must neither block nor call the engine.
	HasUser(username string) bool
}

// findUser reports whether a UserList has the username of s, and whether any other way of logging in could verify it. sessions.mu is held.
func (s *Session) findUser() (isListed, mayExist bool) {
	host := s.e.hostEngine()
	for _, l := range host.authenticators.get() {
		if list, ok := l.value.a.(UserList); ok {
			isListed = isListed || list.HasUser(s.username)
		} else {
			mayExist = true
		}
	}
	usesCertificates := func(o *ListenerOptions) bool {
		return o.Address != "" && (o.PeerCertLogin || o.PeerCertAsUsername != PeerCertNone)
	}
	return isListed, mayExist || host.listeners.has(usesCertificates)
}

// knowsItsLogins reports whether e can tell that a user does not exist. A node that is starting may not have loaded its authenticators
// yet, and a tiebreaker needs none.
func (e *Engine) knowsItsLogins() bool { return !e.refusesClients() && !e.isTiebreaker }

// An ownerProof is what a persistent session remembers of its last login across restarts and moves.
type ownerProof uint8

const (
	noProof      ownerProof = iota // the username was not verified, or the session was stored without that fact
	verifiedName                   // the login has verified the username
	verifiedUser                   // likewise, with a UsernameAccount
)

// proofToStore returns the ownerProof of c for its session. No lock is held.
func (c *Conn) proofToStore() ownerProof {
	switch {
	case !c.ofClient() || c.expiry == 0 || c.login().verified&NameUsername == 0:
		return noProof
	case c.login().account == UsernameAccount:
		return verifiedUser
	}
	return verifiedName
}

// knownLogin returns what the last login of s has verified. Of a login to another process, only the ownerProof is known. sessions.mu is held.
func (s *Session) knownLogin() (verified Names, account Account, isKnown bool) {
	if c := s.conn.Load(); c != nil {
		return c.login().verified, c.login().account, true
	}
	if l := s.lastLogin; l != nil {
		return l.verified, l.account, true
	}
	switch s.status().proof {
	case verifiedName:
		return NameUsername, NoAccount, true
	case verifiedUser:
		return NameUsername, UsernameAccount, true
	}
	return 0, NoAccount, false
}

// isOwnerDeleted reports whether the last login of s has used a user that no longer exists. sessions.mu is held.
func (s *Session) isOwnerDeleted() bool {
	if _, account, _ := s.knownLogin(); account != UsernameAccount || !s.e.hostEngine().knowsItsLogins() {
		return false
	}
	isListed, _ := s.findUser()
	return !isListed
}

// hasOtherOwner reports whether s belongs to a verified user that the claimant is not. isSame says that the claimant sends that
// username, but has not proved it. sessions.mu is held.
//
// For a restored session without an ownerProof, a rejection must not lock out a fleet whose usernames are never verified, so the
// claimant's own login has to show that it cannot be the owner.
func (s *Session) hasOtherOwner(claimant *Claimant, isSame bool) bool {
	if s.username == "" || s.isOwnerDeleted() {
		return false
	}
	host := s.e.hostEngine()
	isListed, mayExist := s.findUser()
	if verified, _, isKnown := s.knownLogin(); isKnown {
		ownerMayReturn := isListed || mayExist || !host.knowsItsLogins()
		return verified&NameUsername != 0 && ownerMayReturn
	}
	if !isListed && !mayExist {
		return false
	}
	isOpen := host.allowsAnonymous(s.policy()) // the session itself may be anonymous
	if isSame {
		return claimant.Anonymous && (isListed || !isOpen && host.HasLogins())
	}
	return isListed || !isOpen && (claimant.Anonymous || !claimant.Unverified)
}

// rejects reports whether the claimant may neither resume nor replace s. sessions.mu is held.
func (s *Session) rejects(claimant *Claimant, now int64) bool {
	if claimant == nil || claimant.Bound || !s.isReservedAgainst(claimant) ||
		s.isImportedOnly() && !s.hasUsername { // imported from a broker that did not record the username
		return false
	}
	st := s.status()
	return !st.dead && (st.expireAt == 0 || now < st.expireAt)
}

// Rejects reports whether this node has a session with the client ID that belongs to another user than the claimant.
func (e *Engine) Rejects(clientID string, claimant *Claimant) bool {
	return e.sessions.rejects(clientID, claimant)
}

func (r *sessionTable) rejects(clientID string, claimant *Claimant) bool {
	r.mu.RLock()
	defer r.mu.RUnlock()
	s, _ := r.tree.Get(clientID)
	return s != nil && s.kind.has(isClient) && s.rejects(claimant, r.e.time())
}

// OtherUserText is the ClientEvent.Text of a login that was refused for the sake of a session's owner.
const OtherUserText = "the client ID belongs to another user's session"

// OtherUserAdvice says what an operator can do about [OtherUserText].
const OtherUserAdvice = `if the device's username has changed, run "lacewing ctl sessions delete CLIENTID", ` +
	"or keep its session by setting zone.NAME.session_user_mismatch = recheck until it has connected"

// refuseOtherUser refuses a client whose client ID is in use by another user.
func (c *Conn) refuseOtherUser(b *Batch, hs *handshake) Next {
	b.counts[SessionsOtherUser]++
	if suppressed, ok := mayLog(&b.e.otherUsers, b.now); ok {
		b.e.log.Warn("client refused: the client ID belongs to another user's session", "clientid", hs.req.ClientID,
			"username", c.username, "peer", c.info.Peer, "listener", c.l.name(), "advice", OtherUserAdvice, loglimit.Key, suppressed)
	}
	hs.why = OtherUserText
	if c.info.SameUserOnly {
		return c.refuse(b, packet.ClientIdentifierNotValid)
	}
	return c.refuse(b, packet.NotAuthorized)
}
