package grant

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/acl"
)

// IsSuperuser5 reports whether EMQX 5 takes a value of is_superuser for true: true itself or a positive integer, also as text.
func IsSuperuser5(v any) bool {
	if n, isNumber := v.(float64); isNumber {
		return n >= 1 && n == math.Trunc(n)
	}
	text, _ := Text(v)
	n, _ := strconv.ParseInt(text, 10, 64) // other text gives 0
	return text == "true" || n >= 1
}

// Rules5 is [Rules] with the meaning that EMQX 5 gives to each rule; see [Rule5].
func Rules5(v any) (engine.Authorizer, error) {
	var list []any
	switch v := v.(type) {
	case []any:
		list = v
	case map[string]any:
		for _, action := range []string{"pub", "sub", "all"} {
			if v[action] != nil {
				list = append(list, map[string]any{"permission": "allow", "action": action, "topics": v[action]})
			}
		}
	default:
		return nil, errors.New("the rules are neither a list nor an object")
	}
	out := &acl.Rules{}
	for _, one := range list {
		fields, _ := one.(map[string]any)
		rules, err := Rule5(fields)
		if err != nil {
			return nil, err
		}
		for _, rule := range rules {
			if err := out.Add(rule); err != nil {
				return nil, err
			}
		}
	}
	if _, isObject := v.(map[string]any); isObject {
		return out, out.Add(acl.Rule{Deny: true, Publish: true, Subscribe: true})
	}
	return confineIfEmpty(out), nil
}

// laterConditions are the fields with which releases after EMQX 5.8 restrict a rule to some clients.
var laterConditions = []string{"clientid_re", "username_re", "ipaddr", "listener", "listener_re", "zone", "zone_re"}

// Rule5 parses the fields permission, action, topic or topics, qos and retain, and returns one rule for each topic.
// A condition on the client is an error, because the rule would otherwise apply to all clients. Other fields have no meaning in EMQX.
func Rule5(fields map[string]any) (rules []acl.Rule, err error) {
	for _, name := range laterConditions {
		if fields[name] != nil && fields[name] != "" {
			return nil, fmt.Errorf("a rule has the condition %s, which is not supported", name)
		}
	}
	rule := acl.Rule{Deny: fields["permission"] == "deny", NoDollar: true}
	if !rule.Deny && fields["permission"] != "allow" {
		return nil, fmt.Errorf("the permission is %.20q instead of allow or deny", fmt.Sprint(fields["permission"]))
	}
	switch action, _ := fields["action"].(string); action {
	case "publish", "pub":
		rule.Publish = true
	case "subscribe", "sub":
		rule.Subscribe = true
	case "all":
		rule.Publish, rule.Subscribe = true, true
	default:
		return nil, fmt.Errorf("the action is %.20q instead of publish, subscribe or all", fmt.Sprint(fields["action"]))
	}
	if rule.ExceptQoS, err = parseLevels(fields["qos"]); err != nil {
		return nil, err
	}
	switch retain, _ := Text(fields["retain"]); {
	case !rule.Publish, fields["retain"] == nil, retain == "all":
	case retain == "1", retain == "true":
		rule.ExceptUnretained = true
	case retain == "0", retain == "false":
		rule.ExceptRetained = true
	default:
		return nil, fmt.Errorf("retain is %.20q instead of true, false or all", fmt.Sprint(fields["retain"]))
	}
	topics, isList := fields["topics"].([]any)
	if _, isSingle := fields["topic"].(string); isSingle || !isList {
		topics = []any{fields["topic"]}
	}
	for _, topic := range topics {
		text, _ := topic.(string)
		switch rule.Topic, rule.Equal = strings.CutPrefix(text, "eq "); {
		case rule.Topic == "": // it would match every topic
			return nil, errors.New("a rule has no topic")
		case rule.Equal:
		case strings.Contains(text, "${zone}"):
			return nil, errors.New("a topic has the placeholder ${zone}, but the zones have other names than in EMQX 5")
		default:
			rule.Topic = strings.ReplaceAll(rule.Topic, "%", "${%}") // %u and %c are ordinary text
		}
		rules = append(rules, rule)
	}
	return rules, nil
}

// parseLevels parses a QoS level, a list of levels, or levels that are separated by commas. It returns the other levels.
func parseLevels(v any) (except [3]bool, err error) {
	list, isList := v.([]any)
	switch text, _ := Text(v); {
	case v == nil:
		return except, nil
	case !isList:
		for level := range strings.SplitSeq(text, ",") {
			list = append(list, level)
		}
	}
	except = [3]bool{true, true, true}
	for _, level := range list {
		text, _ := Text(level)
		qos := slices.Index([]string{"0", "1", "2"}, text)
		if qos < 0 {
			return except, fmt.Errorf("qos is %.20q instead of 0, 1, 2 or a list of them", fmt.Sprint(v))
		}
		except[qos] = false
	}
	return except, nil
}
