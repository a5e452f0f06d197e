package engine

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/engine/internal/backend"
	"github.com/lacewing-mqtt/lacewing/engine/internal/permission"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/certname"
	"github.com/lacewing-mqtt/lacewing/internal/loglimit"
	"github.com/lacewing-mqtt/lacewing/internal/tenantname"
)

// Names is a set of the names that a client sends.
type Names byte

// The members of Names.
const (
	NameUsername Names = 1 << iota
	NameClientID
	BothNames = NameUsername | NameClientID
)

// NamesOf returns the set with the selected names.
func NamesOf(username, clientID bool) (names Names) {
	if username {
		names |= NameUsername
	}
	if clientID {
		names |= NameClientID
	}
	return names
}

// A Proof states what a successful login proves. The production checklist reads it, and it has no effect on clients.
// The zero value means that valid credentials work with any names.
type Proof struct {
	// Verified has the names that a client can use only with credentials for them.
	Verified Names
	// Uncertain has the names about which the authenticator cannot tell.
	Uncertain Names
	// AtLeastOne means that one of the Uncertain names is verified, which suffices where both names are equal.
	AtLeastOne bool
	// Advice optionally tells operators how to have a name verified.
	Advice string
	// IsSuperuser, if not nil, reports whether a client with valid credentials would be a superuser. It may block until ctx is done.
	IsSuperuser func(ctx context.Context, r *ConnectRequest) (bool, error)
}

// A Prover is an Authenticator or AuthMethod that states what its logins prove. For any other, both names are uncertain.
type Prover interface {
	// Proof takes a ConnectRequest.Listener. admits is false if the authenticator never allows a client of that listener.
	Proof(listener string) (p Proof, admits bool)
}

// NamedProof is the Proof of one authenticator or method.
type NamedProof struct {
	Name string
	Proof
}

// ListProofs returns the proofs of the authenticators and methods that can admit a client of the listener.
func ListProofs(l *Listener) (all []NamedProof) {
	add := func(name string, authenticator any) {
		if prover, ok := authenticator.(Prover); !ok {
			all = append(all, NamedProof{name, Proof{Uncertain: BothNames}})
		} else if p, admits := prover.Proof(l.name()); admits {
			all = append(all, NamedProof{name, p})
		}
	}
	z := l.opts.Load().zone.load()
	for _, a := range l.e.authenticators.get() {
		if z.usesAuthenticator(a.name) {
			add(a.name, a.value.a)
		}
	}
	methods := l.e.methods.all()
	for _, name := range slices.Sorted(maps.Keys(methods)) {
		if m := methods[name].AuthMethod; z.usesMethod(m) {
			add(name, m)
		}
	}
	return all
}

// NameDependent is implemented by an Authorizer that can tell which names its rules rely on.
type NameDependent interface {
	// GrantsByName reports whether a client can gain a right by choosing the given names.
	GrantsByName(chosen Names) bool
}

// FindGrantByName reports whether a client can gain a right by choosing the given names. It examines the authorizers, and the rules that
// logins and sources have provided for the given connected clients. If it finds no such rule, opaque names an entry of the authorization
// chain whose rules it cannot list, if there is one.
func FindGrantByName(e *Engine, chosen Names, clients []ClientInfo) (found bool, opaque string) {
	var all []Authorizer
	for _, entry := range e.authorizers.get() {
		if _, ok := entry.value.Rules.(NameDependent); !ok {
			opaque = entry.name
		}
		all = append(all, entry.value.Rules)
	}
	for _, client := range clients {
		if c := e.connOf(client.ClientID); c != nil {
			all = append(all, c.listOwnRules()...)
		}
	}
	for _, a := range all {
		if rules, ok := a.(NameDependent); ok && rules.GrantsByName(chosen) {
			return true, ""
		}
	}
	return false, opaque
}

// listOwnRules returns the rules from the connection's login and from sources. Some may be nil.
func (c *Conn) listOwnRules() []Authorizer {
	return append(c.acl.Rules(), c.login().rules)
}

// Some logins work with any username, such as a token without a claim for it. With Settings.VerifyUsernames, such a name gives no rights.
// The engine only sets ClientInfo.UnverifiedUsername, and each Authorizer and source applies it.

// isUnverified reports whether a client in zone z has a username that its login has not verified. A tenant's clients are exempt, because
// they are confined to their tenant. So is a zone in which anyone can send any name.
func (e *Engine) isUnverified(username string, verified Names, t *tenant, z *Zone) bool {
	return username != "" && verified&NameUsername == 0 && t == nil && !e.allowsAnonymous(z) && !e.allowsLocal(z)
}

// isBorrowed is isUnverified for an anonymous client beside a login plugin. It could otherwise take the rights of any name that the plugin
// does not know, such as that of a deleted user.
func (e *Engine) isBorrowed(username string, verified Names, t *tenant, z *Zone) bool {
	return username != "" && verified&NameUsername == 0 && t == nil && e.HasLogins() && !z.SkipAuthenticators
}

// distrustsUsername returns ClientInfo.UnverifiedUsername for a login that has no connection.
func (e *Engine) distrustsUsername(username string, verified Names, t *tenant, z *Zone) bool {
	return e.settings.Load().VerifyUsernames && e.isUnverified(username, verified, t, z)
}

// mayImpersonate reports whether c has proved neither of its names, while the last login of s may have proved the same username.
// sessions.mu is held.
func (c *Conn) mayImpersonate(s *Session) bool {
	if !c.login().hasUnverifiedUsername(c.l.e) || c.login().verified&NameClientID != 0 {
		return false
	}
	verified, _, isKnown := s.knownLogin()
	return !isKnown || verified&NameUsername != 0
}

const unverifiedMountText = "the mountpoint contains the username, which the login has not verified"

func insertsUsername(mountpoint string) bool {
	return strings.Contains(mountpoint, "%u") || strings.Contains(mountpoint, "${username}")
}

// ReportUnverifiedUsername raises the alarm for a topic that c is denied only because of ClientInfo.UnverifiedUsername. The engine
// finds that out by itself, except for a TopicSource.
func (e *Engine) ReportUnverifiedUsername(c *ClientInfo, topic string) {
	e.unverified.note(e, func() string {
		return fmt.Sprintf("The client %q was denied %q, because its login has not verified the username %q", clipName(c.ClientID), clipName(topic), clipName(c.Username))
	})
}

// noteUnverifiedDenial raises that alarm if a denied request would be allowed with a verified username. It queries no source.
func (e *Engine) noteUnverifiedDenial(who permission.Principal, r permission.Request, answers backend.PacketAnswers) {
	if e.unverified.event.Load() != nil {
		return
	}
	policy, trusted := e.policy(), *who.Client
	trusted.UnverifiedUsername = false
	if policy.Decide(permission.Principal{Client: &trusted, Rules: who.Rules}, r, &answers, nil).Verdict == Allow {
		e.ReportUnverifiedUsername(who.Client, r.Name)
	}
}

// describeAuthor returns the author of w for the report of its lost connection, which includes an unverified username.
func (w *StoredWill) describeAuthor() ClientInfo {
	c := *w.Author
	if !c.HasUsername && w.Message.HasUsername {
		c.Username, c.HasUsername, c.UnverifiedUsername = w.Message.Username, true, true
	}
	return c
}

// valid reports whether u is one of the PeerCertUse constants.
func (u PeerCertUse) valid() bool {
	switch u {
	case PeerCertNone, PeerCertCommonName, PeerCertSubject, PeerCertRFC2253, PeerCertWhole:
		return true
	}
	return certname.IsAltKind(string(u))
}

// name returns the username that u selects from cert, or "" if there is none. cert may be nil.
func (u PeerCertUse) name(cert *PeerCert) string {
	if cert == nil {
		return ""
	}
	switch u {
	case PeerCertCommonName:
		return cert.CommonName
	case PeerCertSubject:
		return cert.Subject
	case PeerCertRFC2253: // a pre-shared key, and a load balancer that sends only the common name, provide no DER
		return cmp.Or(certname.Parse([]byte(cert.DER)).RFC2253(), cert.Subject)
	case PeerCertWhole:
		return cert.DER
	}
	name, _ := cert.AltNames.Get(string(u))
	return name
}

// lacksAltName reports whether the listener takes usernames from an alternative name, and the client has a certificate that provides none.
// No password admits such a client.
func (c *Conn) lacksAltName(hs *handshake) bool {
	return hs.certNameMissing && (c.info.PeerCert != nil || c.info.ProxySawCert) && certname.IsAltKind(string(c.l.options().PeerCertAsUsername))
}

// explainMissingName says why a client has no username from a certificate.
func (c *Conn) explainMissingName() string {
	cert, use := c.info.PeerCert, string(c.l.options().PeerCertAsUsername)
	switch {
	case cert == nil && !c.info.ProxySawCert:
		return "no verified client certificate in the TLS handshake or the PROXY protocol header"
	case cert == nil, cert.Trust != nil && c.info.ProxyEndsTLS, cert.DER == "" && c.info.Proxied:
		return "the PROXY protocol header lacks the client certificate, which is needed for " + use
	case certname.IsAltKind(use):
		return "the client certificate has no " + use + ", or several different ones"
	}
	return "the client certificate has no " + use
}

// namesUnderDN returns the names that a client of a listener with PeerCertRFC2253 would have with PeerCertSubject, and otherwise empty ones.
// Their bans apply too, so that a change from one spelling to the other admits no banned device.
func (c *Conn) namesUnderDN(clientID, username string) (dnClientID, dnUsername string) {
	if username == "" || c.info.PeerCert == nil || c.l.options().PeerCertAsUsername != PeerCertRFC2253 {
		return "", ""
	}
	name := tenantname.Add(c.tenant.nameOrEmpty(), c.info.PeerCert.Subject)
	if clientID == username {
		return name, name
	}
	return "", name
}

// missingNameLog logs the clients of one listener that are refused because neither a certificate nor an authenticator
// verifies their username. It is rate-limited. It logs at error level because the cause is usually the configuration of
// the listener or load balancer, and affects all clients.
type missingNameLog struct{ limiter loglimit.Limiter }

func (n *missingNameLog) log(c *Conn, now int64) {
	suppressed, ok := mayLog(&n.limiter, now)
	if !ok {
		return
	}
	o, subject := c.l.options(), ""
	if cert := c.info.PeerCert; cert != nil {
		subject = clipName(cert.Subject)
	}
	c.l.e.log.Error("client refused: peer_cert_as_username is set, but no certificate or password verifies the username",
		"reason", c.explainMissingName(), "listener", o.Protocol+":"+o.Name, "clientid", c.clientID(), "peer", c.info.Peer,
		"subject", subject, loglimit.Key, suppressed)
}

// refuseMissingCertName refuses and logs a client whose username is not verified.
func (c *Conn) refuseMissingCertName(b *Batch) Next {
	c.l.missingName.log(c, b.now)
	return c.refuse(b, packet.NotAuthorized)
}
