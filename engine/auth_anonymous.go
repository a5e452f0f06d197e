package engine

import (
	"fmt"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// Newcomers selects the anonymous clients that a zone admits while the broker has no logins.
type Newcomers byte

// The values of Newcomers.
const (
	NoNewcomers    Newcomers = iota
	LocalNewcomers           // clients on this machine, and those with a certificate from a ListenerOptions.PrivateCA
	AllNewcomers
)

// SetHasLogins says whether an authentication plugin is loaded. If so, Zone.Newcomers has no effect, because a proxy on this machine
// makes every client local. Call RecheckLogins to apply that to the connected clients.
func (e *Engine) SetHasLogins(has bool) { e.hasLogins.Store(has) }

// HasLogins returns the value of SetHasLogins.
func (e *Engine) HasLogins() bool { return e.hasLogins.Load() }

// allowsAnonymous reports whether z admits anonymous clients from anywhere.
func (e *Engine) allowsAnonymous(z *Zone) bool {
	switch {
	case e.missingAuthenticator(z) != "": // it would have refused a wrong password
		return false
	case z.Newcomers == AllNewcomers && !e.HasLogins():
		return true
	case z.AllowAnonymous != nil:
		return *z.AllowAnonymous
	}
	return e.settings.Load().AllowAnonymous
}

func (e *Engine) allowsLocal(z *Zone) bool {
	return z.Newcomers == LocalNewcomers && !e.HasLogins() && z.Authenticators == ""
}

// mayBeAnonymous reports whether z admits this client without a login.
func (c *Conn) mayBeAnonymous(z *Zone) bool {
	o := c.l.options()
	isTrusted := c.info.isLocal() || o.ForOperators || c.info.PeerCert != nil && o.PrivateCA
	return c.l.e.allowsAnonymous(z) || isTrusted && c.l.e.allowsLocal(z)
}

// hasFalseLoopback returns ClientInfo.FalseLoopback. A broker that applies rules as EMQ does goes by the address alone.
func (c *Conn) hasFalseLoopback() bool {
	return c.info.Proxied && c.info.Peer.Addr().Unmap().IsLoopback() && !c.l.e.settings.Load().ACLWholeFilters
}

// The reasons for refusing an anonymous client.
const (
	unknownClientText = "no authenticator recognized the client, and anonymous clients are not allowed"
	notLocalText      = "no authentication plugin is loaded, so only local clients and those with a verified certificate are admitted"
)

// checkAnonymous refuses a client that has no login, unless z admits it. Only a broker on which nobody can log in advises the operator,
// because elsewhere such clients are mostly scanners.
func (c *Conn) checkAnonymous(hs *handshake, z *Zone) packet.ReasonCode {
	e := c.l.e
	if !hs.anonymous || c.mayBeAnonymous(z) {
		return packet.Success
	}
	hs.why = unknownClientText
	if name := e.missingAuthenticator(z); name != "" {
		hs.why = "the zone names the authentication plugin " + name + ", which is not loaded or checks no logins"
	}
	if e.allowsLocal(z) {
		hs.why, hs.lacksLogins = notLocalText, e.LacksLogins()
		if c.info.CrossSite || c.info.Proxied {
			hs.why += "; a connection with a forwarding header, or with the Origin of another host, is not local"
		}
	}
	return c.refusedLoginCode(packet.NotAuthorized)
}

// LacksLogins reports whether neither an authentication plugin nor a certificate can admit a client from the network.
func (e *Engine) LacksLogins() bool {
	return !e.HasLogins() && !e.listeners.has(func(o *ListenerOptions) bool { return o.PrivateCA || o.PeerCertLogin && o.Address != "" })
}

// SetLoginAdvice sets the function that says how the broker can admit clients while it has no logins. It must not block or call the engine.
func (e *Engine) SetLoginAdvice(advise func() string) { e.loginAdvice.set(advise) }

// adviseNewcomer raises the alarm for a client that was refused because the broker has no logins. It returns the Reason String.
func (c *Conn) adviseNewcomer(hs *handshake) string {
	c.l.e.refusedNewcomer.note(c.l.e, func() string {
		return fmt.Sprintf("The client %q at %s was refused", clipName(hs.req.ClientID), c.info.Peer.Addr())
	})
	return "a login is required; the broker's log says how to add one"
}
