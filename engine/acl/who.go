package acl

import (
	"net/netip"
	"regexp"
	"strings"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/fold"
	"github.com/lacewing-mqtt/lacewing/internal/ipaddr"
)

// A selector decides whether a rule applies to a client.
type selector interface {
	is(c *engine.ClientInfo) bool
}

type (
	anyClient struct{}
	inZone    string
	allOf     []selector
	anyOf     []selector
)

// spelling determines which spellings of a name a rule applies to.
type spelling byte

const (
	exactly      spelling = iota // only the exact name; used by all allow rules
	asLoggedIn                   // all spellings, if the client's authenticator accepts them
	allSpellings                 // see Rule.Fold
)

func spellingOf(deny, always bool) spelling {
	switch {
	case !deny:
		return exactly
	case always:
		return allSpellings
	}
	return asLoggedIn
}

// folds reports whether names are compared in folded form. login is the client's FoldUsername or FoldClientID.
func (s spelling) folds(login bool) bool { return s == allSpellings || s == asLoggedIn && login }

// seesUsername reports whether c has a username that counts for the rule. An unverified one counts only for deny rules.
func (s spelling) seesUsername(c *engine.ClientInfo) bool {
	return c.HasUsername && (s != exactly || !c.UnverifiedUsername)
}

// named selects the clients with one username or one client ID.
type named struct {
	name     string
	clientID bool // name is a client ID
	spelling spelling
}

func (n named) is(c *engine.ClientInfo) bool {
	name, login := c.Username, c.FoldUsername
	if n.clientID {
		name, login = c.ClientID, c.FoldClientID
	} else if !n.spelling.seesUsername(c) {
		return false
	}
	return name == n.name || n.spelling.folds(login) && fold.Equal(name, n.name)
}

// matching selects the clients whose username or client ID contains a match of a regular expression.
type matching struct {
	exact, anyCase *regexp.Regexp
	clientID       bool
	spelling       spelling
}

func newMatching(expr string, clientID bool, s spelling) (m matching, err error) {
	m = matching{clientID: clientID, spelling: s}
	if m.exact, err = regexp.Compile(expr); err == nil && s != exactly {
		m.anyCase, err = regexp.Compile("(?i)" + expr)
	}
	return m, err
}

func (m matching) is(c *engine.ClientInfo) bool {
	name, login := c.Username, c.FoldUsername
	if m.clientID {
		name, login = c.ClientID, c.FoldClientID
	} else if !m.spelling.seesUsername(c) {
		return false
	}
	// An expression cannot be folded, so of the other spellings only case and surrounding blanks are covered.
	return m.exact.MatchString(name) || m.spelling.folds(login) && m.anyCase.MatchString(strings.TrimSpace(name))
}

// having selects the clients that have an attribute with a certain value, or with a match of pattern if that is not nil.
type having struct {
	name, value string
	pattern     *regexp.Regexp
}

func (h having) is(c *engine.ClientInfo) bool {
	value, ok := c.Attributes.Get(h.name)
	if h.pattern != nil {
		return ok && h.pattern.MatchString(value)
	}
	return ok && value == h.value
}

func (anyClient) is(*engine.ClientInfo) bool { return true }

// network selects the clients with an address in a range.
type network struct {
	prefix     netip.Prefix
	needsLocal bool // it is the loopback range of an allow rule, which means the programs on this machine
}

func newNetwork(prefix netip.Prefix, s spelling) network {
	return network{prefix, s == exactly && prefix.Addr().IsLoopback()}
}

func (n network) is(c *engine.ClientInfo) bool {
	return n.prefix.Contains(ipaddr.Plain(c.Peer.Addr())) && !(n.needsLocal && c.FalseLoopback)
}

func (z inZone) is(c *engine.ClientInfo) bool { return c.Zone == string(z) }

func (l allOf) is(c *engine.ClientInfo) bool {
	for _, w := range l {
		if !w.is(c) {
			return false
		}
	}
	return true
}

func (l anyOf) is(c *engine.ClientInfo) bool {
	for _, w := range l {
		if w.is(c) {
			return true
		}
	}
	return false
}
