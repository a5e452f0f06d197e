package engine

import (
	"fmt"
	"strings"

	"github.com/lacewing-mqtt/lacewing/engine/internal/backend"
	"github.com/lacewing-mqtt/lacewing/engine/internal/permission"
)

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
