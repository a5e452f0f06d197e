// Package acl reads access rules in the syntax of EMQ's acl.conf, which is Erlang terms, and decides by them:
//
//	{allow, {user, "dashboard"}, subscribe, ["$SYS/#"]}.
//	{allow, {ipaddr, "127.0.0.1"}, pubsub, ["$SYS/#", "#"]}.
//	{deny, all, subscribe, ["$SYS/#", {eq, "#"}]}.
//	{allow, all}.
//
// The first rule that matches decides. A rule names its clients (all, a username, a client ID, an address or network,
// or several of these with 'and' and 'or'), an action (subscribe, publish or pubsub) and topics: filters, or
// {eq, Topic}, which is compared. A deny rule may have {overlap, Filter}: every filter that could bring one of its
// topics. A level that is %u or %c stands for the username or client ID; [Rule] lists the placeholders in ${...}, which
// also count within a level.
//
// In doubt, an allow rule does not match and a deny rule does:
//
//   - What a client subscribes to is allowed by a filter that covers all of it: a/+ does not allow a/#. It is denied
//     by a filter that matches it level by level, so a/+ denies a/#, and a/secret does not.
//   - A wildcard at the beginning denies all topics that begin with $ as well, as in EMQ, and allows them but for
//     $SYS/.
//   - The value of a placeholder is never a wildcard. If it is missing or contains +, # or /, the allow rule does not
//     match. In a deny rule, a missing value or a wildcard in it stands for any text in its level.
//   - A deny rule also applies to other spellings of a name if the client's login accepts them (ignoring case, accents, blanks and width).
//
// Rules are immutable and may be used from several goroutines.
package acl

import (
	"bytes"
	_ "embed"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/engine"
)

// MaxSize is the largest file that Parse reads, bytes.
const MaxSize = 16 << 20

// Error says where a file is wrong, and why.
type Error struct {
	Name   string
	Line   int // from 1
	Reason string
}

// Error gives name, line and reason.
func (e *Error) Error() string { return fmt.Sprintf("%s:%d: %s", e.Name, e.Line, e.Reason) }

// DefaultText is the shipped file.
//
//go:embed acl.conf
var DefaultText string

// Default gives the shipped rules.
func Default() *Rules {
	r, err := Parse("acl.conf", strings.NewReader(DefaultText))
	if err != nil {
		panic(err) // the embedded file is tested
	}
	return r
}

// Rules is an ordered list of rules. The zero value is an empty list.
type Rules struct {
	rules    []rule
	index    *index   // nil while there are few rules
	said     []string // of a file: the place and text of each rule
	warnings []string
}

// Len is the number of rules.
func (r *Rules) Len() int { return len(r.rules) }

// Warnings describes the rules of a file that are valid but probably do not do what their author meant. Each entry
// begins with the file name and line.
func (r *Rules) Warnings() []string { return slices.Clone(r.warnings) }

func (r *Rules) add(u rule) {
	r.rules = append(r.rules, u)
	if len(r.rules) <= fewRules {
		return
	}
	from := len(r.rules) - 1
	if r.index == nil {
		r.index, from = &index{}, 0
	}
	for i := from; i < len(r.rules); i++ {
		r.index.add(int32(i), r.rules[i].who)
	}
}

type rule struct {
	verdict engine.Verdict
	who     who
	publish bool
	subscr  bool
	topics  []pattern // nil: every topic
}

func (u *rule) matches(c *engine.ClientInfo, action engine.Action, name string) bool {
	if action == engine.ActionPublish && !u.publish || action == engine.ActionSubscribe && !u.subscr || !u.who.is(c) {
		return false
	}
	for i := range u.topics {
		if u.topics[i].matches(c, name) {
			return true
		}
	}
	return u.topics == nil
}

// Authorize gives the verdict of the first rule that matches, Ignore if none does, and where r is nil.
func (r *Rules) Authorize(c *engine.ClientInfo, action engine.Action, name string) engine.Verdict {
	if i := r.first(c, action, name); i >= 0 {
		return r.rules[i].verdict
	}
	return engine.Ignore
}

// RuleFor gives the place and the text of the rule that decides, "" if none does or the rules are from no file.
func (r *Rules) RuleFor(c *engine.ClientInfo, action engine.Action, name string) string {
	if i := r.first(c, action, name); i >= 0 && i < len(r.said) {
		return r.said[i]
	}
	return ""
}

// first is the number of the rule that decides, or below 0.
func (r *Rules) first(c *engine.ClientInfo, action engine.Action, name string) int {
	if r == nil { // a source that has none for a client may say so in this way
		return -1
	}
	if r.index != nil {
		return r.index.first(r.rules, c, action, name)
	}
	for i := range r.rules {
		if r.rules[i].matches(c, action, name) {
			return i
		}
	}
	return -1
}

// Parse reads a file; name is for errors. The error is an *Error, or that of r.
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
	rules := &Rules{}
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
		rules.said = append(rules.said, fmt.Sprintf("%s:%d: %s", name, t.line, clip(t)))
	}
}

var (
	_ engine.Authorizer = (*Rules)(nil)
	_ engine.RuleNamer  = (*Rules)(nil)
)
