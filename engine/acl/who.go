package acl

import (
	"net/netip"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/fold"
)

// who decides whether a rule applies to a client.
type who interface {
	is(c *engine.ClientInfo) bool
}

type (
	everybody struct{}
	network   netip.Prefix
	both      []who
	either    []who
)

// spelling says which spellings of a name a rule applies to.
type spelling byte

const (
	exactly      spelling = iota // every rule that allows
	asLoggedIn                   // all spellings if the client's login accepts other spellings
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

// folds reports whether a name is compared by its folded key. login is FoldUsername or FoldClientID of the client.
func (s spelling) folds(login bool) bool { return s == allSpellings || s == asLoggedIn && login }

// named is the clients with one username or one client ID.
type named struct {
	name     string
	clientID bool // name is a client ID
	spelling spelling
}

func (n named) is(c *engine.ClientInfo) bool {
	name, login := c.Username, c.FoldUsername
	if n.clientID {
		name, login = c.ClientID, c.FoldClientID
	} else if !c.HasUsername {
		return false
	}
	return name == n.name || n.spelling.folds(login) && fold.Equal(name, n.name)
}

func (everybody) is(*engine.ClientInfo) bool { return true }

func (n network) is(c *engine.ClientInfo) bool {
	return netip.Prefix(n).Contains(c.Peer.Addr().Unmap().WithZone(""))
}

// networkOf returns the network in the form that client addresses are compared with: ::ffff:10.0.0.0/104 is 10.0.0.0/8.
func networkOf(p netip.Prefix) network {
	if p.Addr().Is4In6() && p.Bits() >= 96 {
		p = netip.PrefixFrom(p.Addr().Unmap(), p.Bits()-96)
	}
	return network(p.Masked())
}

func (l both) is(c *engine.ClientInfo) bool {
	for _, w := range l {
		if !w.is(c) {
			return false
		}
	}
	return true
}

func (l either) is(c *engine.ClientInfo) bool {
	for _, w := range l {
		if w.is(c) {
			return true
		}
	}
	return false
}
