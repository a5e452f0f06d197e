package modules

import (
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
	"github.com/lacewing-mqtt/lacewing/plugins"
)

// rule rewrites the topics that match both its filter and its expression.
type rule struct {
	filter string
	expr   *regexp.Regexp
	dest   []part
	named  bool // dest contains %c or %u
}

// part is a piece of a destination: literal text or a group of the expression.
type part struct {
	text  string
	group int // 0 for literal text
}

// parseRule reads "filter expression destination".
func parseRule(text string) (rule, error) {
	f := strings.Fields(text)
	if len(f) != 3 {
		return rule{}, errors.New("must be a topic filter, a regular expression and a destination, separated by spaces")
	}
	r := rule{filter: f[0]}
	if !topic.ValidFilter(r.filter) {
		return rule{}, fmt.Errorf("has the invalid topic filter %q", r.filter)
	}
	var err error
	if r.expr, err = regexp.Compile(f[1]); err != nil {
		return rule{}, fmt.Errorf("has an invalid regular expression: %w", err)
	}
	if r.dest, err = parseDest(f[2], r.expr.NumSubexp()); err != nil {
		return rule{}, err
	}
	for _, p := range r.dest {
		r.named = r.named || topic.HasPlaceholder(p.text, topic.Rewriting)
	}
	return r, nil
}

// parseDest splits a destination at its group references, such as $1. A dollar sign that no digit follows is literal
// text, as in $SYS and $share.
func parseDest(text string, groups int) ([]part, error) {
	var parts []part
	for text != "" {
		i := strings.IndexByte(text, '$')
		if i < 0 {
			i = len(text)
		}
		n := i + 1
		for n < len(text) && text[n] >= '0' && text[n] <= '9' {
			n++
		}
		if n > i+1 {
			group, err := strconv.Atoi(text[i+1 : n])
			if err != nil || group < 1 || group > groups {
				return nil, fmt.Errorf("uses %s in its destination, but its expression has %d groups", text[i:n], groups)
			}
			parts = append(parts, part{text: text[:i]}, part{group: group})
			text = text[n:]
			continue
		}
		n = min(n, len(text))
		parts = append(parts, part{text: text[:n]})
		text = text[n:]
	}
	return parts, nil
}

// rewrite applies the rules to the topic t of a client. ok is false if the topic is unchanged. If ok is true and to is
// empty, the client has no usable value for a placeholder.
func (m *modules) rewrite(t string, o topic.Owner) (to string, ok bool) {
	for _, r := range m.rules {
		if !topic.Match(r.filter, t) {
			continue
		}
		groups := r.expr.FindStringSubmatch(t)
		if groups == nil || r.named && o == (topic.Owner{}) {
			return "", false
		}
		var b []byte
		for _, p := range r.dest {
			if p.group > 0 {
				b = append(b, groups[p.group]...)
			} else if b, ok = topic.Fill(b, p.text, o, topic.Rewriting); !ok {
				return "", true
			}
		}
		return string(b), string(b) != t
	}
	return "", false
}

// destination returns the topic of a message after rewriting, which may be its original topic.
func (m *modules) destination(msg *engine.Message) (to string, code packet.ReasonCode) {
	var o topic.Owner
	if !msg.Inside { // otherwise From is not a client ID
		c := engine.ClientInfo{ClientID: msg.From, Username: msg.Username}
		c.Tenant, _ = topic.TenantOf(msg.Topic)
		o = c.OwnNames()
	}
	to, ok := m.rewrite(msg.Topic, o)
	if !ok {
		return msg.Topic, packet.Success
	}
	if !topic.ValidName(to) {
		return "", packet.TopicNameInvalid
	}
	return to, packet.Success
}

// rewriteHooks returns the hooks that rewrite topics. The engine has checked the access rules only for the original
// topic, so the hooks check the new topic too. Otherwise a rewrite could grant access.
func rewriteHooks(current func() *modules) engine.Hooks {
	return engine.Hooks{
		Publish: func(msg *engine.Message) (bool, packet.ReasonCode) {
			m := current()
			to, code := m.destination(msg)
			if code.Failed() || to == msg.Topic {
				return false, code
			}
			if !plugins.MayPublish(m.engine, msg, to) {
				return false, packet.NotAuthorized
			}
			msg.Topic = to
			return false, packet.Success
		},
		Foresee: func(msg *engine.Message) (bool, packet.ReasonCode, string) {
			to, code := current().destination(msg)
			if code.Failed() {
				return false, code, "a rewrite rule produces an invalid topic name"
			}
			msg.Topic = to
			return false, packet.Success, ""
		},
		Subscribe: func(c *engine.ClientInfo, s *engine.Subscription) packet.ReasonCode {
			m := current()
			to, ok := m.rewrite(s.Filter, c.OwnNames())
			if !ok {
				return packet.Success
			}
			if !topic.ValidFilter(to) {
				return packet.TopicFilterInvalid
			}
			if !m.engine.Authorized(c, engine.ActionSubscribe, to) {
				return packet.NotAuthorized
			}
			s.Filter = to
			return packet.Success
		},
		AffectsSubscription: func(c *engine.ClientInfo, filter string) bool {
			_, matches := current().rewrite(filter, c.OwnNames())
			return matches
		},
		Unsubscribing: func(c *engine.ClientInfo, s *engine.Subscription) packet.ReasonCode {
			if to, ok := current().rewrite(s.Filter, c.OwnNames()); ok && topic.ValidFilter(to) {
				s.Filter = to
			}
			return packet.Success
		},
	}
}
