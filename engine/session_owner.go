package engine

import (
	"context"
	"maps"
	"math"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/lacewing-mqtt/lacewing/engine/internal/permission"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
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

// A client can resume another user's session by connecting with the same client ID, or a session from another
// mountpoint. Before it gets the session, every subscription and undelivered message is rechecked against the new
// client's access rules and mountpoint, and whatever the client may not receive is removed.
//
// The recheck can wait for ACL sources, so it works on a copy of the filters and
// topics. The session and its current connection are not changed until the recheck is complete.

// recheck is the state of checking another user's session against one client's access rules.
type recheck struct {
	client  ClientInfo
	pending []permission.Request // of the filters and topics that are still to be checked
	allowed map[permission.Request]bool
	cleared *Session // the session from which everything denied has been removed
}

// recheckSession checks the content of s against the client's access rules, and then calls findSession again.
func (c *Conn) recheckSession(b *Batch, hs *handshake, s *Session) Next {
	r := &recheck{client: c.describeAdmitted(hs), allowed: map[permission.Request]bool{}}
	hs.recheck = r
	st := s.status()
	size := st.queued - st.paged + st.inflight + s.subCount()
	if size <= manyFilters && s.moving.Load() == nil {
		r.pending = s.contentChecks()
		return c.checkPending(b, hs)
	}
	return c.runBlocking(nil, func(ctx context.Context) func(*Batch) Next {
		// If the session has just moved here, wait for its queue to arrive from the other node.
		s.awaitMove(ctx)
		r.pending = s.contentChecks()
		return func(b *Batch) Next { return c.checkPending(b, hs) }
	})
}

// contentNames returns the filters of s, as the access rules see them, and the topics of its undelivered messages
// in memory.
func (s *Session) contentNames() []string {
	names := map[string]bool{}
	s.subMu.Lock()
	for _, u := range s.subs.all() {
		names[u.bare()] = true
	}
	s.subMu.Unlock()
	s.view(func(v sessionView) {
		for p := range v.window {
			if p.Msg != nil {
				names[p.Msg.Topic] = true
			}
		}
		for p := range v.queued {
			names[p.Msg.Topic] = true
		}
	})
	return slices.Sorted(maps.Keys(names))
}

// contentChecks returns what the access rules must allow for the subscriptions and undelivered messages of s.
func (s *Session) contentChecks() (checks []permission.Request) {
	for _, name := range s.contentNames() {
		for _, required := range s.e.withOriginals(name) {
			checks = append(checks, permission.Request{Name: required, Action: ActionSubscribe})
		}
	}
	s.subMu.Lock()
	defer s.subMu.Unlock()
	for _, u := range s.subs.all() {
		if u.reader != nil {
			checks = append(checks, u.replayRequest())
		}
	}
	return checks
}

// bare returns the filter without the prefix of a local or a replay subscription.
func (u *sub) bare() string {
	if u.reader != nil {
		return u.reader.filter
	}
	filter, _ := topic.CutLocal(u.Filter)
	return filter
}

// checkPending checks the remaining filters and topics of the recheck. It suspends the connection whenever an ACL
// source has to be queried.
func (c *Conn) checkPending(b *Batch, hs *handshake) Next {
	r := hs.recheck
	for ; len(r.pending) > 0; r.pending = r.pending[1:] {
		k := r.pending[0]
		if k.Action == ActionSubscribe && !strings.HasPrefix(k.Name, c.mountpoint) {
			r.allowed[k] = false
			continue
		}
		allow, q := b.e.permitted(&r.client, c.login().rules, &c.acl, k, b.now)
		switch {
		case q == nil:
			r.allowed[k] = allow || c.grantsPartsOf(&r.client, k)
			c.acl.FinishRequest()
		case q.HasFailed:
			b.countUnknown(q, "client refused")
			hs.why = "the client tried to resume another user's session, and " + unknownText
			return c.refuse(b, packet.ServerUnavailable)
		default:
			b.unknown = q
			return c.startLookup(b, func(b *Batch) Next { return c.checkPending(b, hs) })
		}
	}
	c.acl.FinishPacket()
	return c.findSession(b, hs)
}

// grantsPartsOf reports whether the denied request k is for a wide filter of the client. The check that follows every login replaces the
// parts of the other user.
func (c *Conn) grantsPartsOf(client *ClientInfo, k permission.Request) bool {
	e := c.l.e
	policy := e.policy()
	return k.Action == ActionSubscribe && policy.Parts(e.principalOf(client, c.login().rules), k, &c.acl) != ""
}

// allows reports whether the completed recheck has allowed u.
func (r *recheck) allows(u *sub) bool {
	for k := range u.requests {
		if k.Options = 0; !r.allowed[k] {
			return false
		}
	}
	return true
}

// screen blocks messages that matched a subscription before a recheck removed it, but that another goroutine delivers
// only afterwards.
type screen struct {
	generation uint64   // router generation after the removal; later matches need no screening
	filters    []string // filters of the remaining subscriptions
}

func screenOf(subs []*sub) *screen {
	x := &screen{}
	for _, u := range subs {
		x.filters = append(x.filters, u.bare())
	}
	return x
}

// grantedScreen is screenOf with only the parts of a wide filter.
func grantedScreen(subs []*sub) *screen {
	x := &screen{}
	for _, u := range subs {
		x.filters = u.parts().AppendOr(x.filters, u.bare())
	}
	return x
}

// blocksRevoked reports whether the message in k matched only a subscription that s has lost in a recheck.
func (s *Session) blocksRevoked(k *fanout) bool {
	x := s.screen.Load()
	return x != nil && k.generation < x.generation && !x.covers(k.m.Topic)
}

func (x *screen) covers(name string) bool {
	return slices.ContainsFunc(x.filters, func(filter string) bool { return topic.Match(filter, name) })
}

// openRechecked removes what the completed recheck denied from s, another user's session, and then calls sessionTable.open.
// The removals are staged before the new username, so a crash cannot leave the new user with the old content.
func (s *Session) openRechecked(b *Batch, c *Conn, hs *handshake) (o openResult, code packet.ReasonCode) {
	e, r := b.e, hs.recheck
	resumed := "session resumed by another user: removed unauthorized subscriptions and messages"
	if sameUser(s.names().Username, c.username) {
		resumed = "session resumed under another mountpoint: removed unauthorized subscriptions and messages"
	}
	s.subMu.Lock() // held until the other user's connection can no longer subscribe
	kept := &screen{generation: math.MaxUint64}
	var removed []*sub
	for _, u := range s.subs.all() {
		if r.allows(u) {
			kept.filters = append(kept.filters, u.bare())
		} else {
			removed = append(removed, u)
		}
	}
	if s.subState.has(subsClosed) || s.awaitsMessages(len(removed) > 0) {
		s.subMu.Unlock()
		hs.why = "the client tried to resume another user's session, which is still moving between nodes"
		return openResult{}, packet.ServerUnavailable
	}
	// What was denied to the last user was only kept for that user.
	subscribed, granted := screenOf(s.subs.all()), grantedScreen(s.activeSubs())
	wasDenied := func(name string) bool { return subscribed.covers(name) && !granted.covers(name) }
	s.endWait(b)
	if len(removed) > 0 {
		s.screen.Store(kept)
		for _, u := range removed {
			s.dropSub(u)
			s.endSub(b, u)
		}
		s.screen.Store(&screen{e.router.generation.Load(), kept.filters})
	}
	s.endAssignments(b)
	replayed := replayedBy(removed)
	messages := s.removeMessages(b, grantedScreen(s.activeSubs()), func(name string) bool {
		if wasDenied(name) || replayed.covers(name) && !kept.covers(name) {
			return true
		}
		if _, checked := r.allowed[permission.Request{Name: name, Action: ActionSubscribe}]; !checked { // it arrived during the recheck
			return !kept.covers(name)
		}
		return slices.ContainsFunc(e.withOriginals(name), func(name string) bool { return !r.allowed[permission.Request{Name: name, Action: ActionSubscribe}] })
	})
	r.cleared = s
	o, code = e.sessions.open(b, c, hs)
	s.subMu.Unlock()

	if o.otherUser != nil { // another session has replaced s meanwhile
		o, code = openResult{}, packet.ServerUnavailable
	}
	e.sessions.indexSubs(s)
	b.counts[SessionsRechecked]++
	for _, u := range removed {
		for _, h := range e.hooks.Load().unsubscribed {
			h(s.names(), u.Subscription)
		}
	}
	b.fireHooks()
	if len(removed)+messages > 0 {
		if suppressed, ok := mayLog(&e.rechecks, b.now); ok {
			e.log.Warn(resumed, "clientid", s.clientID, "username", c.username, "peer", c.info.Peer,
				"subscriptions", len(removed), "messages", messages, loglimit.Key, suppressed)
		}
	}
	return o, code
}
