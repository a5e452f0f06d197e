package emq

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/cli/migrate/emq/internal/term"
	"github.com/lacewing-mqtt/lacewing/cli/migrate/inventory"
	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine/acl"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
	"github.com/lacewing-mqtt/lacewing/internal/lazyregexp"
)

// EMQX 5 checks a list of sources in order, and the first matching rule decides. This file concatenates the file and the
// built-in database into one ACL file in the same order. External sources become plugins; see v5_backends.go.
//
// The invariant is that the result never allows what EMQX denies. Where a rule cannot be translated exactly, an allow rule
// matches less and a deny rule matches more. A source that cannot be read becomes {deny, all}, because it might have denied
// anything that the later sources allow. Each such change is reported in the plan.

// emqx5Rules matches what only an ACL file of EMQX 5 contains, outside of comment lines.
var emqx5Rules = lazyregexp.New(`(?m)^[^%\n]*(\{\s*(username|clientid|client_attr|re|qos|retain|security_profile)\s*,|\}\s*,\s*all\s*,\s*\[|\ball\s*,\s*all\s*,)`)

// translateAuthorization writes one ACL file for the local sources of rules, in EMQX's order. Only the rules that become access lists are
// not in it.
func (v *reader5) translateAuthorization(ctx context.Context) {
	settings := v.config.at("authorization")
	v.put("authorization", "mqtt.acl_nomatch", settings.text("no_match"))
	if v.known && v.statedRelease() == "6" {
		v.setDefault("mqtt.acl_nomatch", "deny")
	} else if v.known {
		v.setDefault("mqtt.acl_nomatch", "allow")
	}
	v.put("authorization", "acl_deny_action", settings.text("deny_action"))
	sources := []object{{"type": "file"}}
	if settings["sources"] != nil {
		sources = enabled(settings.list("sources"))
	} else if !v.known && len(v.tables["emqx_acl"]) > 0 {
		v.count(inventory.Rules, "authorization.sources", 0, open("no source says whether EMQX uses the rules in its database", withEtc))
	}
	var out strings.Builder
	out.WriteString("%% Access rules migrated from EMQX 5. The first matching rule applies.\n")
	// Without acl.conf, the rules that the node already has follow the imported ones.
	last, lacksFile := len(sources)-1, false
	if last >= 0 && !v.known && sources[last].text("type") == "file" && sources[last]["path"] == nil {
		if _, err := v.ruleFile(ctx, sources[last]); errors.Is(err, errNoRuleFile) {
			sources, lacksFile = sources[:last], true
			v.count(inventory.Rules, "acl.conf", 0, elsewhere("not in these sources", withEtc))
		}
	}
	for i, source := range sources {
		var err error
		kind := source.text("type")
		name := "authorization.sources." + kind // a type appears only once
		switch {
		case kind != "file" && kind != "built_in_database":
			err = v.addBackend(name, kind, false, source)
		case !v.backends.placeLocalRules():
			err = errors.New("an external source comes between the file and the built-in database, which a node checks together")
		case kind == "file":
			v.writeFileRules(ctx, &out, source)
		default:
			v.writeDatabaseRules(ctx, &out, i == 0)
		}
		if err != nil {
			source.skip()
			v.backends.placeLocalRules()
			out.WriteString(denyAll)
			v.list(inventory.Rules, name, changed("this source of rules is not migrated, so {deny, all} takes its place: "+err.Error(),
				setUpPlugin+", and remove that rule").asMissing())
		}
	}
	v.finishBackends()
	if n := len(v.tables["emqx_acl"]); n > 0 {
		v.count(inventory.Rules, "emqx_acl", n, left("authorization.sources does not use the built-in database", ""))
	}
	delete(v.tables, "emqx_acl")
	if v.Rules = out.String(); len(v.Rules)+len(denyAll) > acl.MaxSize {
		v.Rules = denyAll
		v.count(inventory.Rules, "all rules", 1, missing("all topics are denied, because the rules exceed the size limit of an ACL file", "keep the rules in a database (see docs/guides/databases.md)"))
	} else if lacksFile {
		v.Rules = ""
		if len(sources) > 0 {
			v.FirstRules = out.String()
		}
	}
	v.reviewSources(settings, sources)
}

// statedRelease returns "5" or "6", or "" if nothing says which release the configuration is for.
func (v *reader5) statedRelease() string {
	if v.start != nil && v.start.statesRelease() {
		return v.start.mode
	}
	major, _, hasVersion := strings.Cut(strings.TrimPrefix(v.Broker, "EMQX "), ".")
	if !hasVersion {
		return ""
	}
	return major
}

// reviewSources finds the place of the built-in database, and warns where the sources may not decide as their author expects.
func (v *reader5) reviewSources(settings object, sources []object) {
	decidesAll := strings.Contains(v.Rules, "{allow, all}.") || strings.Contains(v.Rules, denyAll)
	hasOwnValue := v.start != nil && isOwn(v.start.own, "mqtt.acl_nomatch")
	if v.known && v.statedRelease() == "" && settings["no_match"] == nil && !decidesAll && !hasOwnValue {
		v.count(inventory.Rules, "authorization.no_match", 0, changed("it is not set, so a request that no rule matches is allowed, as in EMQX 5; EMQX 6 denies it",
			"set it to allow or deny"))
	}
	if v.start == nil || settings["sources"] == nil {
		return
	}
	place := func(kind string) int {
		return slices.IndexFunc(sources, func(source object) bool { return source.text("type") == kind })
	}
	switch database, file := place("built_in_database"), place("file"); {
	case database < 0:
		v.start.Lists = config.DatabaseOmitted
	case file >= 0 && file < database:
		v.start.Lists = config.DatabaseAfterFile
		if strings.Contains(v.Rules, denyAll) {
			v.list(inventory.Settings, "authorization.sources", changed("the rules of built_in_database allow nothing, as in EMQX, because the file before it ends by denying everything",
				"remove the file's last rule and set authorization.no_match to deny, or put built_in_database first"))
			return
		}
		v.list(inventory.Settings, "authorization.sources", changed("a deny rule of built_in_database also applies to a request that the file before it allows, unlike in EMQX",
			"put an allow rule for that request before the stored deny rule"))
	}
}

var errNoRuleFile = errors.New("it is not in the sources")

// ruleFile returns the text of the source of type file.
func (v *reader5) ruleFile(ctx context.Context, source object) (string, error) {
	if v.api != nil {
		a, err := v.api.api.get(ctx, "authorization/sources")
		for _, s := range objects(asObject(a.data)["sources"]) {
			if text, found := s["rules"].(string); err == nil && found && s.text("type") == "file" {
				return text, nil
			}
		}
	}
	for _, s := range append(objects(v.files.at("authorization").list("sources")), source) {
		if text, found := use(s["rules"]).(string); found && s.text("type") == "file" {
			return text, nil
		}
	}
	if v.aclText != nil {
		return *v.aclText, nil
	}
	if file := cmp.Or(v.locate5(cmp.Or(source.text("path"), "etc/acl.conf")), v.aclPath); file != "" {
		text, err := readText(file, acl.MaxSize)
		if err != nil {
			err = fmt.Errorf("%s: %w", file, err)
		}
		return text, err
	}
	if v.start != nil {
		return "", errors.New(source.text("path") + " was not found")
	}
	return "", errNoRuleFile
}

func (v *reader5) writeFileRules(ctx context.Context, out *strings.Builder, source object) {
	v.hasFileSource = true
	text, err := v.ruleFile(ctx, source)
	file := path.Base(cmp.Or(source.text("path"), "acl.conf"))
	source.skip("rules")
	var rules []any
	if err == nil {
		rules, err = term.Parse(text)
	}
	if err != nil {
		out.WriteString(denyAll)
		why := "{deny, all} takes the place of the file, which cannot be read: "
		if v.start != nil {
			why = "the access rules cannot be read: "
		}
		v.count(inventory.Rules, file, 1, changed(why+err.Error(), "correct or provide the file, and run the plan again").asMissing())
	} else if len(rules) == 0 && v.start != nil && v.Settings["mqtt.acl_nomatch"] != "deny" {
		v.list(inventory.Settings, file, changed("the file contains no rules, so every topic that no other source denies is allowed, including # and $SYS/#",
			"add rules, or set authorization.no_match to deny"))
	}
	for i, t := range rules {
		rule := rule5{term.At(t, 0), term.At(t, 1), term.At(t, 2), term.At(t, 3)}
		if parts, _ := t.(term.Tuple); len(parts) == 2 {
			rule.action, rule.topics = atomAll, atomAll
		}
		name := fmt.Sprint("rule ", i+1, " of ", file)
		if profile := field(rule.who, 1); field(rule.who, 0) == "security_profile" && (profile == legacyProfile || profile == "hardened") {
			if profile != v.profile() {
				continue // it matches no client
			}
			if v.start == nil || !v.start.acceptsLoss(name) { // the operator may prefer a start without the rule
				rule.who = atomAll
			}
		}
		v.writeRule(out, file, name, rule)
		if v.start != nil && rule.hasEarlierPlaceholder() { // the same file may have protected a node of an earlier release
			v.list(inventory.Rules, name, missing("EMQX 5 takes %c and %u literally, so these rules would not match a client's own topics",
				"write ${clientid} and ${username} instead"))
		}
	}
}

// profile returns the security profile of EMQX 6. A migration cannot see the variable, and assumes the default.
func (v *reader5) profile() string {
	if v.start == nil {
		return legacyProfile
	}
	return cmp.Or(v.start.environ[profileVariable], legacyProfile)
}

// writeDatabaseRules writes the rules for client IDs, then those for usernames, and then those for everybody. isFirst
// says that no other source precedes the database.
func (v *reader5) writeDatabaseRules(ctx context.Context, out *strings.Builder, isFirst bool) {
	const table = "emqx_acl"
	// The groups are in the order in which EMQX checks them: client IDs, usernames, everybody.
	var groups [3][]rule5
	found := false
	if v.api != nil {
		groups, found = v.fetchDatabaseRules(ctx)
	}
	if found {
		delete(v.tables, table)
	} else if groups = [3][]rule5{}; !v.take(table, inventory.Rules, 3, func(t term.Tuple) {
		var who any
		group := 0
		// The row's key is 0 for everybody, {1, Username} or {2, ClientID}. Any other key leaves who nil, which is not exact.
		switch kind := term.At(t[1], 0); {
		case t[1] == int64(0):
			who, group = atomAll, 2
		case kind == int64(1):
			who, group = term.Tuple{term.Atom("username"), term.At(t[1], 1)}, 1
		case kind == int64(2):
			who = term.Tuple{term.Atom("clientid"), term.At(t[1], 1)}
		}
		list, isList := t[2].(term.List)
		if !isList {
			list = term.List{nil}
		}
		for _, r := range list {
			rule := rule5{term.At(r, 0), who, term.At(r, 1), term.List{term.At(r, 2)}}
			if term.At(r, 3) != nil { // from 5.9 a rule has a further condition for the client
				rule = rule5{term.At(r, 0), term.Tuple{term.Atom("and"), term.List{who, term.At(r, 1)}}, term.At(r, 2), term.List{term.At(r, 3)}}
			}
			groups[group] = append(groups[group], rule)
		}
	}) && !v.stored {
		out.WriteString(denyAll)
		v.count(inventory.Rules, "built_in_database", 1, changed("{deny, all} takes the place of these rules, which are not in the sources", withExport).asMissing())
	}
	var candidates []listRule
	if isFirst && len(groups[0]) == 0 {
		for _, rule := range slices.Concat(groups[1:]...) {
			candidates = append(candidates, rule.listRule())
		}
	}
	moved := v.moveToLists(candidates)
	for i, rule := range slices.Concat(groups[:]...) {
		if candidates != nil && moved[candidates[i].username] {
			continue
		}
		if i -= len(groups[0]); i >= 0 && i < len(groups[1]) {
			v.noteTextRules("built_in_database")
		}
		who, _ := condition5(rule.who, true)
		v.writeRule(out, "built_in_database", "a rule for "+cmp.Or(who, "all"), rule)
	}
}

func (v *reader5) fetchDatabaseRules(ctx context.Context) (groups [3][]rule5, ok bool) {
	const path = "authorization/sources/built_in_database/rules/"
	add := func(group int, who any, o object) bool {
		for _, r := range objects(o["rules"]) {
			groups[group] = append(groups[group], r.rule(who))
		}
		return true
	}
	clientsErr := v.api.api.pages(ctx, path+"clients", func(o object) bool { return add(0, term.Tuple{term.Atom("clientid"), o.text("clientid")}, o) })
	usersErr := v.api.api.pages(ctx, path+"users", func(o object) bool { return add(1, term.Tuple{term.Atom("username"), o.text("username")}, o) })
	a, allErr := v.api.api.get(ctx, path+"all")
	add(2, atomAll, asObject(a.data))
	return groups, v.api.checkCall(inventory.Rules, path, cmp.Or(clientsErr, usersErr, allErr))
}

// rule converts a rule of the API.
func (o object) rule(who any) rule5 {
	var options term.List
	if levels, isList := o["qos"].([]any); isList {
		var list term.List
		for _, level := range levels {
			list = append(list, object{"qos": level}.number("qos"))
		}
		options = append(options, term.Tuple{term.Atom("qos"), list})
	}
	if retain := o.text("retain"); retain != "" {
		options = append(options, term.Tuple{term.Atom("retain"), term.Atom(retain)})
	}
	conditions := term.List{who}
	for _, name := range sorted(o) {
		switch as, isPattern := strings.CutSuffix(name, "_re"); {
		case isPattern:
			conditions = append(conditions, term.Tuple{term.Atom(as), term.Tuple{term.Atom("re"), o.text(name)}})
		case !slices.Contains([]string{"permission", "action", "topic", "qos", "retain"}, name):
			conditions = append(conditions, term.Tuple{term.Atom(name), o.text(name)})
		}
	}
	if len(conditions) > 1 {
		who = term.Tuple{term.Atom("and"), conditions}
	}
	return rule5{term.Atom(o.text("permission")), who, term.Tuple{term.Atom(o.text("action")), options}, term.List{o["topic"]}}
}

const atomAll = term.Atom("all")

// rule5 is an access rule of EMQX 5, with its parts as terms.
type rule5 struct{ permission, who, action, topics any }

// hasEarlierPlaceholder reports whether a topic has a level that stands for the client in the releases before EMQX 5.
func (r rule5) hasEarlierPlaceholder() bool {
	list, _ := r.topics.(term.List)
	return slices.ContainsFunc(list, func(t any) bool {
		filter, _ := t.(string)
		return hasEarlierLevel(filter)
	})
}

func hasEarlierLevel(filter string) bool {
	levels := strings.Split(filter, "/")
	return slices.Contains(levels, "%u") || slices.Contains(levels, "%c")
}

// writeRule translates a rule. Where a node cannot express a condition, an allow rule is narrowed or dropped, and a deny
// rule is widened.
func (v *reader5) writeRule(out *strings.Builder, source, name string, r rule5) {
	allow := r.permission == term.Atom("allow")
	who, exact := condition5(r.who, allow)
	action, isActionExact := action5(r.action)
	list, isList := r.topics.(term.List)
	if r.topics == atomAll {
		list, isList = term.List{"#", "$SYS/#"}, true
	}
	var obstacle string // the first part that has no exact translation
	var fix string      // set if that part is a known mistake
	switch {
	case !allow && r.permission != term.Atom("deny"):
		obstacle, fix = "the malformed permission", "write allow or deny"
	case !isList:
		obstacle, fix = "the malformed list of topics", `put the topics in brackets, as in ["a/#"]`
	case r.action == term.Atom("pubsub"):
		obstacle, fix = "the action pubsub, which EMQX 5 does not have,", "write all instead"
	case !exact:
		obstacle = "the condition " + inexactCondition5(r.who)
	case !isActionExact:
		obstacle = "the action, or its condition on the QoS or the retain flag,"
	}
	if namesAll(r.who) {
		v.list(inventory.Rules, name, changed("EMQX reads all in {user, all} or {client, all} as a name, so the condition matches only a client with that name",
			"to match every client, write all in place of the condition"))
	}
	var topics []string
	for _, t := range list {
		if escaped, hasText := escapeUnknown5(t); hasText {
			t = escaped
			v.list(inventory.Rules, name, changed("a topic has a placeholder that EMQX does not know, so it matches only that very text",
				"use ${username}, ${clientid} or ${cert_common_name}"))
		}
		if text, isText := t.(string); isText && v.known && v.hasOneZone() && !strings.HasPrefix(text, "eq ") {
			t = strings.ReplaceAll(text, "${zone}", "default")
		}
		filter, ok := topic5(t)
		if ok {
			topics = append(topics, filter)
			continue
		}
		obstacle = cmp.Or(obstacle, fmt.Sprintf("the topic %.100q", cmp.Or(field(t, 1), term.Text(t))))
		if !allow {
			topics = append(topics, `"#"`)
		}
	}
	if !allow && !isList {
		topics = []string{`"#"`}
	}
	verdict, f := "deny", changed("a node cannot express "+obstacle+" in these deny rules, so they deny more", cmp.Or(fix, "check the rules in acl.conf")).asMissing()
	if allow {
		verdict, f = "allow", missing("a node cannot express "+obstacle+" in these allow rules, so they allow less or nothing", cmp.Or(fix, "add suitable rules to acl.conf"))
	}
	exact = obstacle == ""
	if attribute := v.undefinedAttribute(who + strings.Join(topics, " ")); attribute != "" {
		exact, f = false, missing("nothing gives clients the attribute "+attribute+", which these rules use", "define it in mqtt.client_attrs_init, or remove the rules")
	}
	if exact && who == "all" && action == "pubsub" && r.topics == atomAll {
		fmt.Fprintf(out, "{%s, all}.\n", verdict)
	} else if exact && allow && r.topics == atomAll && v.start != nil { // there, # matches no topic that begins with $
		fmt.Fprintf(out, "{allow, %s, %s, all}.\n", who, action)
	} else if who != "" && len(topics) > 0 && (isActionExact || !allow) {
		fmt.Fprintf(out, "{%s, %s, %s, [%s]}.\n", verdict, who, action, strings.Join(topics, ", "))
	}
	if exact {
		v.count(inventory.Rules, source, 1, whole)
	} else {
		v.list(inventory.Rules, name, f)
	}
}

// namesAll reports whether a condition has the atom all in the place of a name. Its author probably means every client.
func namesAll(who any) bool {
	parts, _ := term.At(who, 1).(term.List)
	return term.At(who, 1) == atomAll || slices.ContainsFunc(parts, namesAll)
}

// inexactCondition5 names the first part of a condition that has no exact translation.
func inexactCondition5(t any) string {
	kind := cmp.Or(field(t, 0), term.Text(t))
	if parts, _ := term.At(t, 1).(term.List); kind == "and" || kind == "or" {
		for _, part := range parts {
			if _, exact := condition5(part, true); !exact {
				return inexactCondition5(part)
			}
		}
	}
	return fmt.Sprintf("{%.40s, ...}", kind)
}

// condition5 translates the clients of a rule. If exact is false, the result covers fewer clients for an allow rule and
// more for a deny rule. It is empty if it covers none.
func condition5(t any, allow bool) (who string, exact bool) {
	unknown := "all"
	if allow {
		unknown = ""
	}
	argument := term.At(t, 1)
	switch kind := field(t, 0); {
	case t == atomAll:
		return "all", true
	case kind == "client_attr":
		value := term.At(t, 2)
		if text, isText := value.(string); isText {
			who = fmt.Sprintf(`{client_attr, "%s", "%s"}`, escape(term.Text(argument)), escape(text))
		} else if pattern, isText := term.At(value, 1).(string); isText && term.At(value, 0) == term.Atom("re") {
			who = fmt.Sprintf(`{client_attr, "%s", {re, "%s"}}`, escape(term.Text(argument)), escape(pattern))
		}
	case term.At(t, 2) != nil:
	case kind == "user", kind == "username", kind == "client", kind == "clientid":
		kind = strings.TrimSuffix(strings.TrimSuffix(kind, "name"), "id")
		pattern, isPattern := term.At(argument, 1).(string)
		if name, isName := literalOf(pattern); isName {
			argument = name
		} else if argument == atomAll {
			argument = string(atomAll)
		}
		if name, isName := argument.(string); isName {
			who = fmt.Sprintf(`{%s, "%s"}`, kind, escape(name))
		} else if isPattern && term.At(argument, 0) == term.Atom("re") {
			who = fmt.Sprintf(`{%s, {re, "%s"}}`, kind, escape(pattern))
		}
	case kind == "ipaddr":
		who = fmt.Sprintf(`{ipaddr, "%s"}`, escape(term.Text(argument)))
	case kind == "ipaddrs", kind == "and", kind == "or":
		if list, _ := argument.(term.List); len(list) > 0 {
			return combine5(kind, list, allow)
		}
	}
	if who == "" || !isRule("{allow, "+who+`, publish, ["t"]}.`) {
		return unknown, false
	}
	return who, true
}

// combine5 translates a list of conditions. A part that covers no client empties an "and", and drops out of an "or". Both
// operators are monotonic, so narrowing or widening a part changes the whole in the same direction.
func combine5(kind string, list term.List, allow bool) (who string, exact bool) {
	var parts []string
	exact = true
	for _, e := range list {
		if kind == "ipaddrs" {
			e = term.Tuple{term.Atom("ipaddr"), e}
		}
		part, partExact := condition5(e, allow)
		exact = exact && partExact
		if part != "" {
			parts = append(parts, part)
		} else if kind == "and" {
			return "", false
		}
	}
	if len(parts) == 0 {
		return "", false
	}
	if kind != "and" {
		kind = "or"
	}
	return "{'" + kind + "', [" + strings.Join(parts, ", ") + "]}", exact
}

var literalPattern = lazyregexp.New(`^\^([\w@:-]+)\$$`)

// literalOf returns the name that a regular expression stands for, if it is one name between ^ and $.
func literalOf(pattern string) (name string, ok bool) {
	if m := literalPattern().FindStringSubmatch(pattern); m != nil {
		return m[1], true
	}
	return "", false
}

// action5 translates the action of a rule, with its conditions on the QoS and the retain flag. If that is not possible, it returns an
// action that includes the original one.
func action5(t any) (action string, isExact bool) {
	options, _ := term.At(t, 1).(term.List)
	action = map[string]string{"publish": "publish", "subscribe": "subscribe", "all": "pubsub"}[cmp.Or(field(t, 0), term.Text(t))]
	if action == "" {
		return "pubsub", false
	}
	var levels, conditions []string
	hasLevels := false
	for _, o := range options {
		switch value := term.At(o, 1); field(o, 0) {
		case "qos":
			list, _ := value.(term.List)
			for qos := range int64(3) {
				isLevel := func(l any) bool { n, is := l.(int64); return is && n == qos }
				if name := fmt.Sprint(qos); (isLevel(value) || slices.ContainsFunc(list, isLevel)) && !slices.Contains(levels, name) {
					levels = append(levels, name)
				}
			}
			hasLevels = true
		case "retain":
			switch flag, _ := value.(term.Atom); {
			case flag == atomAll || action == "subscribe":
			case (flag == "true" || flag == "false") && conditions == nil:
				conditions = append(conditions, "{retain, "+string(flag)+"}")
			default:
				return action, false
			}
		}
	}
	if hasLevels && len(levels) == 0 {
		return action, false
	} else if hasLevels && len(levels) < 3 {
		conditions = append(conditions, "{qos, ["+strings.Join(levels, ", ")+"]}")
	}
	if conditions == nil {
		return action, true
	}
	return "{" + action + ", [" + strings.Join(conditions, ", ") + "]}", true
}

var namedPlaceholder = lazyregexp.New(`\$\{\w+\}`)

// escapeUnknown5 escapes the placeholders in a topic that are ordinary text in EMQX, and reports whether it has any. Beside such a
// placeholder EMQX does not fill in attributes either, so that topic stays untranslatable.
func escapeUnknown5(t any) (escaped string, hasText bool) {
	filter, _ := t.(string)
	if strings.HasPrefix(filter, "eq ") || strings.Contains(filter, "client_attrs") || strings.Contains(filter, "${$}") {
		return "", false
	}
	escaped = namedPlaceholder().ReplaceAllStringFunc(filter, func(written string) string {
		if slices.Contains([]string{"${username}", "${clientid}", "${cert_common_name}", "${zone}"}, written) {
			return written
		}
		return "${$}" + written[1:]
	})
	return escaped, escaped != filter
}

// topic5 translates a topic of a rule, and reports whether a node can express it.
func topic5(t any) (string, bool) {
	filter, isText := t.(string)
	if term.At(t, 0) == term.Atom("eq") {
		filter, isText = term.At(t, 1).(string)
		filter = "eq " + filter
	}
	// %u and %c are ordinary text in EMQX 5.
	out := `"` + escape(strings.ReplaceAll(filter, "%", "${%}")) + `"`
	if exact, isExact := strings.CutPrefix(filter, "eq "); isExact {
		out, isText = `{eq, "`+escape(exact)+`"}`, isText && !hasEarlierLevel(exact)
	} else if !topic.ValidFilter(filter) || strings.Contains(filter, "${zone}") { // the zones have other names here
		return "", false
	}
	return out, isText && isRule("{allow, all, publish, ["+out+"]}.")
}
