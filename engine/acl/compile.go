package acl

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
	"github.com/lacewing-mqtt/lacewing/internal/ipaddr"
)

// fault is an Error without the file name.
type fault struct {
	line   int
	reason string
}

func (t *term) fault(format string, args ...any) *fault {
	return &fault{t.line, fmt.Sprintf(format, args...)}
}

// compiler converts terms to rules and collects warnings.
type compiler struct {
	warnings          []*fault
	deniesOnlyPublish bool // of the rule that is being compiled
}

func (c *compiler) compile(t *term) (u rule, err *fault) {
	if t.kind != tuple || len(t.elems) != 2 && len(t.elems) != 4 {
		return u, t.fault("a rule is {allow, all}, {deny, all} or {allow|deny, Clients, subscribe|publish|pubsub, Topics}; found %s", clip(t))
	}
	switch {
	case t.elems[0].isAtom("allow"):
		u.verdict = engine.Allow
	case t.elems[0].isAtom("deny"):
		u.verdict = engine.Deny
	default:
		return u, t.elems[0].fault("expected allow or deny, found %s", clip(t.elems[0]))
	}
	if len(t.elems) == 2 {
		if !t.elems[1].isAtom("all") {
			return u, t.elems[1].fault("a two-element rule must be {allow, all} or {deny, all}; found %s instead of all", clip(t.elems[1]))
		}
		u.selector, u.publish, u.subscr = anyClient{}, true, true
		return u, nil
	}
	if u.selector, err = compileSelector(t.elems[1], spellingOf(u.verdict == engine.Deny, false)); err != nil {
		return u, err
	}
	a := t.elems[2]
	if a.kind == tuple && len(a.elems) == 2 {
		if u.except, err = compileConditions(a.elems[1]); err != nil {
			return u, err
		}
		a = a.elems[0]
	}
	switch {
	case a.isAtom("subscribe"):
		u.subscr = true
	case a.isAtom("publish"):
		u.publish = true
	case a.isAtom("pubsub"):
		u.subscr, u.publish = true, true
	case a.isAtom("all"):
		return u, a.fault("all is an action of EMQX 5; convert the file with lacewing migrate, or use pubsub")
	default:
		return u, a.fault("expected subscribe, publish or pubsub, found %s", clip(a))
	}
	c.deniesOnlyPublish = u.verdict == engine.Deny && !u.subscr
	topics := t.elems[3]
	if topics.isAtom("all") {
		return u, nil
	}
	u.topics = []pattern{}
	if topics.kind == text {
		topics = &term{kind: list, line: topics.line, elems: []*term{topics}}
	}
	if topics.kind != list {
		return u, topics.fault("expected a list of topics, found %s", clip(topics))
	}
	if len(topics.elems) == 0 {
		c.warnings = append(c.warnings, topics.fault("the rule has no effect because its list of topics is empty"))
	}
	for _, e := range topics.elems {
		p, err := c.compileTopic(e, u.verdict == engine.Deny)
		if err != nil {
			return u, err
		}
		u.topics = append(u.topics, p)
	}
	return u, nil
}

// compileConditions compiles a list such as [{qos, [0, 1]}, {retain, false}]. Several conditions on the QoS add up, as in EMQX.
func compileConditions(t *term) (x exceptions, _ *fault) {
	if t.kind != list {
		return x, t.fault("expected a list of conditions such as [{qos, 1}, {retain, false}], found %s", clip(t))
	}
	hasLevels := false
	for _, e := range t.elems {
		if e.kind != tuple || len(e.elems) != 2 {
			return x, e.fault("expected {qos, Levels} or {retain, true|false}, found %s", clip(e))
		}
		switch name, value := e.elems[0], e.elems[1]; {
		case name.isAtom("retain") && (value.isAtom("true") || value.isAtom("false") || value.isAtom("all")):
			x.retained, x.unretained = value.isAtom("false"), value.isAtom("true")
		case name.isAtom("qos"):
			levels := []*term{value}
			if value.kind == list && len(value.elems) > 0 {
				levels = value.elems
			}
			if !hasLevels {
				x.qos, hasLevels = [3]bool{true, true, true}, true
			}
			for _, level := range levels {
				i := slices.IndexFunc([]string{"0", "1", "2"}, level.isAtom)
				if i < 0 {
					return x, level.fault("a QoS is 0, 1 or 2, not %s", clip(level))
				}
				x.qos[i] = false
			}
		default:
			return x, e.fault("expected {qos, Levels} or {retain, true|false}, found %s", clip(e))
		}
	}
	return x, nil
}

func (c *compiler) compileTopic(t *term, deny bool) (pattern, *fault) {
	p := pattern{deny: deny, slashes: deny, spelling: spellingOf(deny, false)}
	if t.kind == tuple && len(t.elems) == 2 && t.elems[0].isAtom("overlap") && t.elems[1].kind == text {
		if !deny {
			return p, t.fault("%s can be used only in deny rules", clip(t))
		}
		p.overlap, t = true, t.elems[1]
	}
	switch {
	case t.kind == tuple && len(t.elems) == 2 && t.elems[0].isAtom("eq") && t.elems[1].kind == text:
		p.equal, t = true, t.elems[1]
	case t.kind != text:
		return p, t.fault("expected a quoted topic or {eq, Topic}, found %s", clip(t))
	case !topic.ValidFilter(t.word):
		return p, t.fault("%s is not a valid topic filter", clip(t))
	}
	word := t.word
	if p.equal && strings.Contains(word, "${") {
		c.warnings = append(c.warnings, t.fault("${...} in {eq, %s} is literal text; remove eq to use it as a placeholder", clip(t)))
		word = strings.ReplaceAll(word, "${", "${$}{")
	}
	parts, stray, err := parseTopic(word, inFile)
	if err != nil {
		return p, t.fault("%v", err)
	}
	if stray != "" {
		c.warnings = append(c.warnings, t.fault("%s in %s is literal text because it is not a whole level; "+
			"write ${username} or ${clientid} within a level, or ${%%} for a literal %%", stray, clip(t)))
	}
	warning := TopicWarning(t.word)
	if c.deniesOnlyPublish { // a client can publish to a topic that begins with $share
		warning = ReplayWarning(t.word)
	}
	if warning != "" {
		c.warnings = append(c.warnings, t.fault("%s", warning))
	}
	p.setParts(parts)
	return p, nil
}

// TopicWarning says why the topic of a rule does not match the subscriptions that its prefix suggests. Otherwise it returns "".
func TopicWarning(name string) string {
	if strings.HasPrefix(name, "$share/") || strings.HasPrefix(name, "$queue/") {
		return fmt.Sprintf("%.100q matches no shared subscription, because the prefix is removed before the rules are checked", name)
	}
	return ReplayWarning(name)
}

func compileSelector(t *term, s spelling) (selector, *fault) {
	if t.isAtom("all") {
		return anyClient{}, nil
	}
	if t.kind == tuple && len(t.elems) > 0 && t.elems[0].isAtom("client_attr") {
		return compileAttribute(t)
	}
	if t.kind != tuple || len(t.elems) != 2 || t.elems[0].kind != atom {
		return nil, t.fault("expected all, {user, Name}, {client, ID}, {ipaddr, Network}, {'and', List} or {'or', List}, found %s", clip(t))
	}
	arg := t.elems[1]
	if field := t.elems[0].word; (field == "user" || field == "client") &&
		arg.kind == tuple && len(arg.elems) == 2 && arg.elems[0].isAtom("re") && arg.elems[1].kind == text {
		w, err := newMatching(arg.elems[1].word, field == "client", s)
		if err != nil {
			return nil, arg.fault("%s is not a valid regular expression: %v", clip(arg.elems[1]), err)
		}
		return w, nil
	}
	switch t.elems[0].word {
	case "user":
		if arg.isAtom("all") { // includes clients without a username
			return anyClient{}, nil
		}
		if arg.kind == text {
			return named{name: arg.word, spelling: s}, nil
		}
	case "client":
		if arg.isAtom("all") {
			return anyClient{}, nil
		}
		if arg.kind == text {
			return named{name: arg.word, clientID: true, spelling: s}, nil
		}
	case "ipaddr":
		if arg.kind == text {
			if n, ok := ipaddr.ParseRange(arg.word); ok {
				return newNetwork(n, s), nil
			}
			return nil, arg.fault("%s is not an IP address or a CIDR range", clip(arg))
		}
	case "zone":
		if arg.kind == text {
			return inZone(arg.word), nil
		}
	case "and", "or":
		if arg.kind != list || len(arg.elems) == 0 {
			break
		}
		var all []selector
		for _, e := range arg.elems {
			w, err := compileSelector(e, s)
			if err != nil {
				return nil, err
			}
			all = append(all, w)
		}
		if t.elems[0].word == "and" {
			return allOf(all), nil
		}
		return anyOf(all), nil
	case "username", "clientid", "ipaddrs":
		return nil, t.fault("%s is a client selector of EMQX 5; convert the file with lacewing migrate, or use user, client or ipaddr", clip(t.elems[0]))
	default:
		return nil, t.fault("unknown client selector %s; use user, client, ipaddr, zone, 'and' or 'or'", clip(t.elems[0]))
	}
	return nil, arg.fault("%s is not a valid argument for %s", clip(arg), t.elems[0].word)
}

// compileAttribute compiles {client_attr, Name, Value}, whose value may be {re, Expression}.
func compileAttribute(t *term) (selector, *fault) {
	if len(t.elems) == 3 && t.elems[1].kind == text {
		switch name, value := t.elems[1].word, t.elems[2]; {
		case value.kind == text:
			return having{name: name, value: value.word}, nil
		case value.kind == tuple && len(value.elems) == 2 && value.elems[0].isAtom("re") && value.elems[1].kind == text:
			pattern, err := regexp.Compile(value.elems[1].word)
			if err != nil {
				return nil, value.fault("%s is not a valid regular expression: %v", clip(value.elems[1]), err)
			}
			return having{name: name, pattern: pattern}, nil
		}
	}
	return nil, t.fault(`expected {client_attr, "NAME", "VALUE"} or {client_attr, "NAME", {re, "EXPRESSION"}}, found %s`, clip(t))
}

// clip formats t for an error message, truncated to 80 bytes.
func clip(t *term) string { return clipText(t.String()) }

func clipText(s string) string {
	if len(s) > 80 {
		return strings.ToValidUTF8(s[:77], "") + "..."
	}
	return s
}
