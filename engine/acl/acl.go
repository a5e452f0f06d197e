// Package acl parses and evaluates access rules in the syntax of EMQ's acl.conf, which consists of Erlang terms:
//
//	{allow, {user, "backend"}, pubsub, ["dev/#"]}.
//	{allow, {ipaddr, "127.0.0.1"}, subscribe, ["$SYS/#"]}.
//	{allow, all, pubsub, ["dev/%u/#"]}.
//	{deny, all}.
//
// The first matching rule decides. A rule selects clients: all, a username, a client ID, a regular expression for
// either name, an address or network, a client attribute, or a combination of these with 'and' and 'or'. It then names an action (subscribe, publish or pubsub) and a list of
// topics, or all. Each topic is a filter, or {eq, Topic} for a literal comparison. A deny rule may also use {overlap,
// Filter}, which matches every subscription that could receive a topic matching Filter.
//
// A level that is exactly %u or %c is replaced by the username or client ID. [Rule] lists the ${...} placeholders,
// which also work inside a level.
//
// In ambiguous cases, an allow rule does not match and a deny rule does:
//
//   - A subscription is allowed only by a filter that covers all of it, so a/+ does not allow a/#. It is denied by a
//     filter that matches it level by level, so a/+ denies a/#. A denied a/secret only hides that topic from a/#.
//   - In a deny rule, a leading wildcard also matches topics that begin with $, as in EMQ. In an allow rule it
//     matches them too, except for $SYS/.
//   - The value of a placeholder never acts as a wildcard. If the value is missing or contains +, # or /, an allow
//     rule does not match. In a deny rule, a missing value or a wildcard in the value matches any text in that level.
//   - If the client's username is not verified, an allow rule that selects or inserts it does not match.
//   - If the client's authenticator accepts other spellings of a name (ignoring case, accents, blanks and width), a
//     deny rule applies to those spellings too.
//
// Only a topic that begins with $replay/ decides whether a client may replay what it may subscribe to. In a deny rule, such a
// topic matches like {overlap, Filter}.
//
// Once built, Rules are safe for concurrent use.
package acl

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io"
	"slices"
	"sync/atomic"

	"github.com/lacewing-mqtt/lacewing/engine"
)

// MaxSize is the size in bytes of the largest file that Parse accepts.
const MaxSize = 16 << 20

// Error describes a problem at one line of a rule file.
type Error struct {
	Name   string
	Line   int // starts at 1
	Reason string
}

// Error returns the message in the form "name:line: reason", or "line N: reason" if there is no name.
func (e *Error) Error() string {
	if e.Name == "" {
		return fmt.Sprintf("line %d: %s", e.Line, e.Reason)
	}
	return fmt.Sprintf("%s:%d: %s", e.Name, e.Line, e.Reason)
}

// Rules is an ordered list of rules. The zero value is an empty list.
type Rules struct {
	rules    []rule
	index    *index   // nil while there are few rules
	name     string   // of the file
	sources  []Source // one for each rule, if parsed from a file
	warnings []string
	cite     Citation // nil unless the file is generated

	hasExceptions bool // some rule depends on the QoS or the retain flag
	hasAllowRule  bool
	hasLongRule   bool // some rule has more than fewRules topics

	withoutDollar atomic.Pointer[Rules] // caches WithoutDollar
}

// A Citation returns where a generated rule comes from, or "". It gets the rule's line, and the index of the topic that has matched.
type Citation func(line, topic int, isPublish bool) string

// SetCitation makes [Rules.RuleFor] name the origin of a rule instead of the rule. It must precede the first use of r.
func (r *Rules) SetCitation(cite Citation) { r.cite = cite }

// Source is a rule as it appears in a file.
type Source struct {
	Line int
	Text string // on one line, without comments and the final period
}

// Sources returns the rules of a file in order.
func (r *Rules) Sources() []Source { return slices.Clone(r.sources) }

// Digest returns a checksum of the rules of a file. It ignores comments and layout.
func (r *Rules) Digest() string {
	h := sha256.New()
	for _, s := range r.sources {
		io.WriteString(h, s.Text+"\n") // a hash never fails
	}
	return hex.EncodeToString(h.Sum(nil)[:8])
}

// Len returns the number of rules.
func (r *Rules) Len() int { return len(r.rules) }

// Warnings describes the rules that are valid but probably do not do what their author meant. For the rules of a file,
// each entry begins with the file name and line.
func (r *Rules) Warnings() []string { return slices.Concat(r.warnings, r.shadowWarnings()) }

func (r *Rules) add(u rule) {
	u.indexTopics()
	r.rules = append(r.rules, u)
	r.withoutDollar.Store(nil)
	r.hasExceptions = r.hasExceptions || u.except != exceptions{}
	r.hasLongRule = r.hasLongRule || len(u.topics) > fewRules
	if len(r.rules) <= fewRules {
		return
	}
	from := len(r.rules) - 1
	if r.index == nil {
		r.index, from = &index{}, 0
	}
	for i := from; i < len(r.rules); i++ {
		r.index.add(r.rules, int32(i))
	}
}

// IsCheap implements engine.Cheap. It is false if the index cannot keep a request from checking many rules or topics
// (BenchmarkLocalRules in package engine). r may be nil.
func (r *Rules) IsCheap() bool {
	return r == nil || !r.hasLongRule && (r.index == nil || !r.index.isCrowded)
}

type rule struct {
	verdict  engine.Verdict
	selector selector
	publish  bool
	subscr   bool
	topics   []pattern   // nil matches every topic, but no replay
	byTopic  *topicIndex // the positions in topics, if there are many
	except   exceptions
	isTied   bool // see Rules.TieToUsername
}

// matches is for a check whose QoS and retain flag are unknown.
func (u *rule) matches(c *engine.ClientInfo, action engine.Action, name string) bool {
	return u.covers(c, action, name) && (u.verdict == engine.Deny || !u.except.restricts(action))
}

// covers reports whether the rule matches, apart from its exceptions.
func (u *rule) covers(c *engine.ClientInfo, action engine.Action, name string) bool {
	if action == engine.ActionPublish && !u.publish || action != engine.ActionPublish && !u.subscr || !u.selects(c) {
		return false
	}
	if action == engine.ActionReplay {
		return slices.ContainsFunc(u.topics, func(p pattern) bool { return p.namesReplay() && p.matches(c, name) })
	}
	return u.hasTopic(c, name)
}

// hasTopic reports whether the rule's list of topics matches a topic or filter.
func (u *rule) hasTopic(c *engine.ClientInfo, name string) bool {
	if u.byTopic.canSearch(name) {
		return u.hasTopicBelow(c, name, 0, name, true)
	}
	for i := range u.topics {
		if u.topics[i].matches(c, name) {
			return true
		}
	}
	return u.topics == nil
}

// Authorize returns the verdict of the first matching rule. It returns Ignore if no rule matches or r is nil.
func (r *Rules) Authorize(c *engine.ClientInfo, action engine.Action, name string) engine.Verdict {
	if i := r.First(c, action, name); i >= 0 {
		return r.rules[i].verdict
	}
	return engine.Ignore
}

// RuleFor returns the location and text of the first matching rule. It returns "" if no rule matches or the rules did
// not come from a file.
func (r *Rules) RuleFor(c *engine.ClientInfo, q engine.AccessRequest) string {
	if i := r.FirstFor(c, q); i >= 0 && i < len(r.sources) {
		return cmp.Or(r.originOf(i, c, q), (&Error{r.name, r.sources[i].Line, clipText(r.sources[i].Text)}).Error())
	}
	return ""
}

// originOf returns the citation for the rule with the given index, which matches q.
func (r *Rules) originOf(index int, c *engine.ClientInfo, q engine.AccessRequest) string {
	if r.cite == nil {
		return ""
	}
	topic := slices.IndexFunc(r.rules[index].topics, func(p pattern) bool { return p.matches(c, q.Name) })
	return r.cite(r.sources[index].Line, max(topic, 0), q.Action == engine.ActionPublish)
}

// First returns the index of the first matching rule, or -1.
func (r *Rules) First(c *engine.ClientInfo, action engine.Action, name string) int {
	return r.first(c, action, name, options{})
}

// FirstFor is like First, for a request whose QoS and retain flag may be known.
func (r *Rules) FirstFor(c *engine.ClientInfo, q engine.AccessRequest) int {
	qos, retain := q.Options.Unpack()
	return r.first(c, q.Action, q.Name, options{q.Options != 0, retain, qos})
}

func (r *Rules) first(c *engine.ClientInfo, action engine.Action, name string, o options) int {
	if r == nil { // a rule source may return nil for a client that has no rules
		return -1
	}
	if r.index != nil {
		return r.index.first(r.rules, c, action, name, o)
	}
	for i := range r.rules {
		if r.rules[i].matchesWith(c, action, name, o) {
			return i
		}
	}
	return -1
}

// Parse parses a rule file. name appears in error messages. The error is an *[Error] or wraps the error from reading
// r.
func Parse(name string, r io.Reader) (*Rules, error) {
	text, err := io.ReadAll(io.LimitReader(r, MaxSize+1))
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", name, err)
	}
	if len(text) > MaxSize {
		return nil, &Error{name, 1, fmt.Sprintf("file is larger than %d bytes", MaxSize)}
	}
	if bytes.HasPrefix(text, []byte("\xff\xfe")) || bytes.HasPrefix(text, []byte("\xfe\xff")) || bytes.IndexByte(text[:min(2, len(text))], 0) >= 0 {
		return nil, &Error{name, 1, "file is encoded as UTF-16 or UTF-32; save it as UTF-8"}
	}
	s := &scanner{name: name, text: bytes.TrimPrefix(text, []byte("\ufeff")), line: 1}
	rules := &Rules{name: name}
	for {
		t, err := s.statement()
		if err != nil {
			return nil, err
		}
		if t == nil {
			return rules, nil
		}
		var c compiler
		u, bad := c.compile(t)
		if bad != nil {
			return nil, &Error{name, bad.line, bad.reason}
		}
		for _, w := range c.warnings {
			rules.warnings = append(rules.warnings, (&Error{name, w.line, w.reason}).Error())
		}
		rules.add(u)
		rules.hasAllowRule = rules.hasAllowRule || u.verdict == engine.Allow && t.String() != builtInGrant
		rules.sources = append(rules.sources, Source{t.line, t.String()})
	}
}

var (
	_ engine.Authorizer  = (*Rules)(nil)
	_ engine.RuleNamer   = (*Rules)(nil)
	_ engine.Cheap       = (*Rules)(nil)
	_ engine.ReplayAware = (*Rules)(nil)
)
