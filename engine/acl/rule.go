package acl

import (
	"fmt"
	"net/netip"
	"unicode/utf8"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
	"github.com/lacewing-mqtt/lacewing/internal/ipaddr"
)

// Rule is a rule that does not come from a file, such as a database row or a token claim.
type Rule struct {
	Deny bool
	// Username, ClientID and Network select the clients. A client must match every field that is set.
	Username string
	ClientID string
	Network  netip.Prefix
	// Fold makes a deny rule apply to all spellings of a name (ignoring case, accents, blanks and width), regardless
	// of how the client authenticated. It has no effect on an allow rule.
	Fold      bool
	Publish   bool
	Subscribe bool
	// Topic is a topic filter, or "" for every topic. It may contain the placeholders %u, %c,
	// ${username}, ${clientid}, ${client_attrs.NAME}, ${cert_common_name} and ${zone}, also
	// within a level. ${%} and ${$} stand for % and $.
	Topic string
	// Equal compares Topic as literal text. A deny rule also applies to that text with its placeholders replaced.
	Equal bool
	// NoDollar keeps an allow rule that begins with a wildcard or a placeholder from matching any topic that begins
	// with $. Without it, only $SYS is excluded.
	NoDollar bool
	// Anywhere implies NoDollar, and also lets a value with slashes span several levels. Client "a/b" then gets
	// access to some topics of client "a", so prefer NoDollar.
	Anywhere bool
	// The rule does not apply to the QoS levels in ExceptQoS, and to messages with or without the retain flag. If a check
	// has no such options, an allow rule with an exception does not match, and a deny rule does.
	ExceptQoS                        [3]bool
	ExceptRetained, ExceptUnretained bool
}

// Add appends a rule. If the rule is invalid, the error says why and nothing changes. Add must not
// be called while the rules are in use.
func (r *Rules) Add(u Rule) error {
	n := rule{verdict: engine.Allow, publish: u.Publish, subscr: u.Subscribe}
	if u.Deny {
		n.verdict = engine.Deny
	}
	n.except = exceptions{u.ExceptQoS, u.ExceptRetained, u.ExceptUnretained}
	spelling := spellingOf(u.Deny, u.Fold)
	var all allOf
	if u.Username != "" {
		all = append(all, named{name: u.Username, spelling: spelling})
	}
	if u.ClientID != "" {
		all = append(all, named{name: u.ClientID, clientID: true, spelling: spelling})
	}
	if u.Network.IsValid() {
		all = append(all, newNetwork(ipaddr.PlainRange(u.Network), spelling))
	}
	switch len(all) {
	case 0:
		n.selector = anyClient{}
	case 1:
		n.selector = all[0]
	default:
		n.selector = all
	}
	if u.Topic != "" {
		var err error
		if n.topics, err = patternsOf(u); err != nil {
			return err
		}
	}
	r.add(n)
	r.hasAllowRule = r.hasAllowRule || !u.Deny
	return nil
}

// patternsOf returns the patterns for the topic of u.
func patternsOf(u Rule) ([]pattern, error) {
	if !u.Equal && !topic.ValidFilter(u.Topic) || !utf8.ValidString(u.Topic) {
		return nil, fmt.Errorf("%.100q is not a valid topic filter", u.Topic)
	}
	s := strict
	if u.Anywhere {
		s = anywhere
	}
	p := pattern{deny: u.Deny, equal: u.Equal, slashes: u.Deny || u.Anywhere, spelling: spellingOf(u.Deny, u.Fold)}
	parts, _, err := parseTopic(u.Topic, s)
	open := p.setParts(parts)
	if u.Equal {
		patterns := []pattern{{text: u.Topic, deny: u.Deny, equal: true}}
		if u.Deny && err == nil && p.parts != nil {
			patterns = append(patterns, p)
		}
		return patterns, nil
	}
	p.noDollar = open && (u.Anywhere || u.NoDollar && !u.Deny)
	return []pattern{p}, err
}
