// Package grant parses the rights that a token or an HTTP service grants to a client, in the JSON formats of EMQX.
package grant

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/acl"
)

// Moment converts Unix seconds to a time. Extreme values are clamped, so that they cannot overflow.
func Moment(seconds float64) time.Time {
	const far = 1 << 40
	seconds = min(max(seconds, -far), far)
	whole := int64(seconds)
	return time.Unix(whole, int64((seconds-float64(whole))*1e9))
}

// Text formats a JSON string, boolean or number as it would be written in the configuration.
func Text(v any) (string, bool) {
	switch v := v.(type) {
	case string:
		return v, true
	case bool:
		return strconv.FormatBool(v), true
	case float64:
		return strconv.FormatFloat(v, 'f', -1, 64), true
	}
	return "", false
}

// Attributes parses client attributes such as {"site": "north"}.
func Attributes(v any) *engine.Attributes {
	members, _ := v.(map[string]any)
	m := map[string]string{}
	for name, v := range members {
		if s, ok := Text(v); ok {
			m[name] = s
		}
	}
	return engine.NewAttributes(m)
}

// Rules parses access rules in either format of EMQX. It returns nil if there are none. With the first format, all
// other topics are denied. With the second, they are passed to the next source of rules.
//
//	{"pub": ["a/%c"], "sub": ["b/#"], "all": []}
//	[{"permission": "allow", "action": "publish", "topic": "a/${clientid}"}]
func Rules(v any) (engine.Authorizer, error) {
	out := &acl.Rules{}
	switch c := v.(type) {
	case nil:
		return nil, nil
	case map[string]any:
		for _, part := range []struct {
			name     string
			pub, sub bool
		}{{"pub", true, false}, {"sub", false, true}, {"all", true, true}} {
			list, ok := c[part.name].([]any)
			if !ok && c[part.name] != nil {
				return nil, fmt.Errorf("field %q is not a list", part.name)
			}
			for _, t := range list {
				if err := add(out, acl.Rule{Publish: part.pub, Subscribe: part.sub}, t); err != nil {
					return nil, err
				}
			}
		}
		return out, out.Add(acl.Rule{Deny: true, Publish: true, Subscribe: true})
	case []any:
		for _, one := range c {
			if err := addRule(out, one); err != nil {
				return nil, err
			}
		}
		return confineIfEmpty(out), nil
	}
	return nil, errors.New("the rules are neither a list nor an object")
}

// confineIfEmpty makes an empty list count as an [engine.AllowList]. Taking away a client's last right would otherwise grant it all.
func confineIfEmpty(rules *acl.Rules) *acl.Rules {
	if rules.Len() == 0 {
		rules.SetHasAllowRule(true)
	}
	return rules
}

// DropNeutralFields removes the fields qos and retain from rules of the second format where they restrict nothing.
func DropNeutralFields(v any) {
	list, _ := v.([]any)
	for _, one := range list {
		m, _ := one.(map[string]any)
		if levels, _ := m["qos"].([]any); slices.Contains(levels, 0.0) && slices.Contains(levels, 1.0) && slices.Contains(levels, 2.0) {
			delete(m, "qos")
		}
		if m["retain"] == "all" {
			delete(m, "retain")
		}
	}
}

// addRule adds a rule of the second format. An unsupported field is an error, because ignoring it would widen the rule.
func addRule(out *acl.Rules, one any) error {
	m, _ := one.(map[string]any)
	u := acl.Rule{Deny: m["permission"] == "deny", Publish: m["action"] != "subscribe", Subscribe: m["action"] != "publish"}
	if !u.Deny && m["permission"] != "allow" {
		return errors.New(`the permission of a rule is neither "allow" nor "deny"`)
	}
	if action, there := m["action"]; there && !slices.Contains([]any{"publish", "subscribe", "all"}, action) {
		return errors.New(`the action of a rule is not "publish", "subscribe" or "all"`)
	}
	for member := range m {
		if !slices.Contains([]string{"permission", "action", "topic"}, member) {
			return fmt.Errorf("a rule has the unsupported field %.20q", member)
		}
	}
	return add(out, u, m["topic"])
}

func add(out *acl.Rules, u acl.Rule, topic any) error {
	text, _ := topic.(string)
	if u.Topic, u.Equal = strings.CutPrefix(text, "eq "); u.Topic == "" { // an empty topic would match every topic
		return errors.New("a rule has no topic")
	}
	return out.Add(u)
}
