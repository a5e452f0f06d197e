package acl

import (
	"fmt"
	"net/netip"
	"strings"
	"unicode/utf8"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
)

// Rule is one that no file has: a row of a database, a claim of a token.
type Rule struct {
	Deny bool
	// Username, ClientID and Network say whom it is about: who fits all that are set.
	Username string
	ClientID string
	Network  netip.Prefix
	// Fold has Username mean all spellings that a database takes for one: in any letter
	// case, with blanks behind.
	Fold      bool
	Publish   bool
	Subscribe bool
	// Topic is a filter with %c and %u; "" is every topic.
	Topic string
	// Equal says that Topic is compared as it stands.
	Equal bool
	// Anywhere says that %c and %u stand anywhere in Topic and not only for a whole level,
	// that a name with slashes is several levels, and that a wildcard in front means no
	// topic that begins with $.
	Anywhere bool
}

// Add puts a rule behind the others. An error says what is wrong with it; nothing has changed then.
func (r *Rules) Add(u Rule) error {
	n := rule{verdict: engine.Allow, publish: u.Publish, subscr: u.Subscribe}
	if u.Deny {
		n.verdict = engine.Deny
	}
	var all both
	if u.Username != "" && u.Fold {
		all = append(all, folded(strings.TrimRight(u.Username, " ")))
	} else if u.Username != "" {
		all = append(all, user(u.Username))
	}
	if u.ClientID != "" {
		all = append(all, client(u.ClientID))
	}
	if u.Network.IsValid() {
		all = append(all, network(u.Network.Masked()))
	}
	switch len(all) {
	case 0:
		n.who = everybody{}
	case 1:
		n.who = all[0]
	default:
		n.who = all
	}
	if u.Topic != "" {
		if !u.Equal && !topic.ValidFilter(u.Topic) || !utf8.ValidString(u.Topic) {
			return fmt.Errorf("%.100q is not a valid topic filter", u.Topic)
		}
		n.topics = []pattern{newPattern(u)}
	}
	r.rules = append(r.rules, n)
	return nil
}

func newPattern(u Rule) pattern {
	p := pattern{text: u.Topic, deny: u.Deny, equal: u.Equal, use: useOf(u.Deny)}
	if u.Equal {
		return p
	}
	if u.Anywhere {
		p.use = topic.Searching
	}
	p.prepare()
	p.dollar = u.Anywhere && p.first()
	return p
}

// folded is a user name as a database compares it.
type folded string

func (f folded) is(c *engine.ClientInfo) bool {
	return c.HasUsername && strings.EqualFold(strings.TrimRight(c.Username, " "), string(f))
}
