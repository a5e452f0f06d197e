package mosquitto

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/cli/migrate/inventory"
	"github.com/lacewing-mqtt/lacewing/engine/acl"
)

// anyUser selects every client that has a username.
const anyUser = `{user, {re, "(?s)."}}`

// These select the clients to which mosquitto applies no pattern rule: all of them, and those of a user with an ordinary name.
const (
	wildcardName     = `{'or', [` + wildcardClientID + `, {user, {re, "[+#]"}}]}`
	wildcardClientID = `{client, {re, "[+#]"}}`
)

// The comments for the people who edit the result of config translate.
const (
	topComment      = "\n%% Add your own rules here. Further down, a rule that denies everything else may come first.\n"
	wildcardComment = `%% {re, "[+#]"} selects a client ID or username with + or # in it. As in mosquitto, "pattern" lines give such a client nothing.` + "\n"
	endComment      = "%% A rule below this line never matches. Add rules at the top of this file.\n"
)

// allRules names the row that says that the translated rules deny everything.
const allRules = "all rules"

const (
	denyAll  = "{deny, all}.\n"
	allowAll = "{allow, all, publish, [\"" + bridgeState + "\"]}.\n{deny, all, publish, [\"$SYS/#\", \"$share/#\"]}.\n{allow, all}.\n"
)

// rules generates the acl.conf. anonymous says whether a listener with rules accepts anonymous clients.
func (r *reader) rules(anonymous bool) {
	if r.policy == nil {
		r.citations.fallback = builtInRule
		r.inv.Rules, r.inv.RulesAllowAll = allowAll, true
		r.whole(inventory.Rules, "no acl_file", 1, "all clients may use all topics, as in mosquitto")
		return
	}
	r.inv.Rules, r.citations.fallback = denyAll, r.policy.describeDenial()
	if r.policy.partial {
		r.missing(inventory.Rules, allRules, 1, "some of mosquitto's access control cannot be read, so acl.conf denies everything",
			"resolve the files and plugins that were not migrated, or write acl.conf by hand")
		return
	}
	text := r.aclConf(anonymous)
	parsed, err := acl.Parse("acl.conf", strings.NewReader(text))
	if err != nil {
		r.missing(inventory.Rules, allRules, 1, "acl.conf denies everything, because a node would refuse the translated rules: "+err.Error(), "use patterns, or keep the rules in a database")
		return
	}
	r.inv.Rules = r.citations.removeLines(text, parsed.ShadowedLines())
	for _, s := range r.policy.sources {
		if r.grantsWideFilters() {
			r.whole(inventory.Rules, s.name, s.rules, "becomes acl.conf")
			continue
		}
		r.count(inventory.Row{
			Kind: inventory.Rules, Name: s.name, Result: inventory.Changed, Leads: true,
			Why:  "becomes acl.conf, which is checked at SUBSCRIBE: a filter wider than the client's read access is refused, whereas mosquitto delivered the permitted part",
			Todo: "make sure that clients subscribe only to topics that they may read",
		}, s.rules)
	}
}

// grantsWideFilters reports whether a client may subscribe to more than it may read. Only dynamic security has rules for subscribing.
func (r *reader) grantsWideFilters() bool { return r.policy != nil && !r.policy.hasControl }

// aclConf returns an acl.conf. The rules for single listeners precede the common ones.
func (r *reader) aclConf(anonymous bool) string {
	w := ruleWriter{reader: r}
	w.text.WriteString("%% Access rules migrated from mosquitto. The first matching rule applies.\n")
	if r.policy.hasControl { // a command would be acknowledged, and have no effect
		w.text.WriteString("{deny, all, pubsub, [\"$CONTROL/#\"]}.\n")
	}
	if r.start != nil {
		w.text.WriteString(topComment)
		w.beginParagraph()
		w.writeOpenListeners()
		w.writeOwnRules()
	}
	w.writePolicy(r.policy, anonymous)
	w.text.WriteString(denyAll)
	if r.start != nil {
		w.text.WriteString(endComment)
	}
	return w.text.String()
}

type ruleWriter struct {
	translator
	text   strings.Builder
	policy *policy // the one that is being written
	zone   string  // selects the clients that policy applies to; "" for all

	hasExplained bool // text has wildcardComment
}

// writePolicy writes three parts: rules for users, pattern rules, and rules for anonymous clients. acl.conf cannot select
// anonymous clients, so their rules come last, after every client with a username has been decided.
func (w *ruleWriter) writePolicy(p *policy, anonymous bool) {
	lists := [][]entry{p.anonymous.read, p.anonymous.write, p.patterns.read, p.patterns.write, {{filter: "$delayed"}, {filter: "$CONTROL"}}}
	names := maps.Clone(w.names)
	for name, u := range p.users {
		lists, names[name] = append(lists, u.read, u.write), true
	}
	w.policy, w.roots = p, roots(lists...)
	for _, name := range slices.Sorted(maps.Keys(names)) {
		if validName(name) {
			w.beginParagraph()
			w.writeUser(name)
		} else {
			w.left(inventory.Rules, "users whose name is not UTF-8", 1, "no client can have such a name", "")
		}
	}
	w.beginParagraph()
	w.user = ""
	hasOwn := len(p.anonymous.read)+len(p.anonymous.write) > 0
	if anonymous && hasOwn {
		w.writeWithoutPatterns(anyUser, rights{})
		w.write(anyUser, p.patterns)
		w.denyRest(anyUser)
		w.writeWithoutPatterns("all", p.anonymous)
		w.write("all", p.of(""))
		return
	}
	if hasOwn && !p.anonymous.dynamic {
		w.left(inventory.Rules, "anonymous clients", 1, "no listener is known to accept anonymous clients", "if you have anonymous clients, use mosquitto.conf as the source")
	}
	w.writeWithoutPatterns("all", rights{})
	w.write("all", p.patterns)
}

// beginParagraph sets the following rules apart, for the people who edit the result of config translate.
func (w *ruleWriter) beginParagraph() {
	if w.start != nil && !strings.HasSuffix(w.text.String(), "\n\n") {
		w.text.WriteString("\n")
	}
}

// writeWithoutPatterns gives only their own rules to those clients of who that have a wildcard in a name.
func (w *ruleWriter) writeWithoutPatterns(who string, own rights) {
	// A rule for %c and %u never allows anything for such a name.
	couldAllow := func(e entry) bool {
		return e.allow && !(strings.Contains(e.filter, "%c") && strings.Contains(e.filter, "%u"))
	}
	if own.dynamic || !w.policy.patterns.has(couldAllow) {
		return
	}
	if w.start != nil && !w.hasExplained {
		w.text.WriteString(wildcardComment)
		w.hasExplained = true
	}
	if w.user == "" {
		who = both(who, wildcardName)
	} else {
		who = both(who, wildcardClientID)
	}
	w.write(who, own)
	w.denyRest(who)
}

// both selects the clients that match a and b. An empty a matches all.
func both(a, b string) string {
	switch {
	case a == "" || a == "all":
		return b
	case b == "all":
		return a
	}
	return "{'and', [" + a + ", " + b + "]}"
}

// writeOwnRules writes the rules of the listeners that have their own ACL file.
func (w *ruleWriter) writeOwnRules() {
	for i, l := range w.conf.listeners {
		if l.policy != nil {
			w.zone = "{zone, " + quote(w.listenerName(i)) + "}"
			w.writePolicy(l.policy, l.anonymous && l.identity() == "")
			w.denyRest("all")
		}
	}
	w.zone = ""
}

// writeOpenListeners writes the rules for the listeners that have none in mosquitto. Their clients still cannot publish to $SYS or $share.
func (w *ruleWriter) writeOpenListeners() {
	for i, l := range w.conf.listeners {
		if !l.hasRules() {
			who := "{zone, " + quote(w.listenerName(i)) + "}"
			w.list(who, "publish", []entry{{allow: true, filter: bridgeState}, {filter: "$SYS/#"}, {filter: "$share/#"}})
			w.citations.add(w.text.String(), []origin{{builtInRule, builtInRule}})
			fmt.Fprintf(&w.text, "{allow, %s, pubsub, all}.\n", who)
		}
	}
}

// writeUser writes a user's rules. It includes the pattern rules if their shared form would be wrong for this user.
func (w *ruleWriter) writeUser(name string) {
	w.user = name
	who := "{user, " + quote(name) + "}"
	var own rights
	if u := w.policy.users[name]; u != nil {
		own = *u
	}
	denies := func(e entry) bool { return !e.allow || startsWithWildcard(e.filter) }
	inLevel := func(e entry) bool { return strings.Count("/"+e.filter+"/", "/%u/") != strings.Count(e.filter, "%u") }
	if !own.dynamic && !own.has(denies) && !w.policy.patterns.has(inLevel) && !strings.ContainsAny(name, "/+#") {
		w.write(who, own)
		return
	}
	matchesAll := func(e entry) bool { return e.filter == "#" }
	switch patterns := w.policy.patterns; {
	case own.clientID != "":
		w.write(both(who, "{client, "+quote(own.clientID)+"}"), own)
	case own.dynamic || strings.ContainsAny(name, "+#"): // no pattern applies
		w.write(who, own)
	case isDollar(name) || patterns.has(func(e entry) bool { return isDollar(e.filter) }): // those patterns must precede the user's wildcards
		w.writeWithoutPatterns(who, own)
		w.write(who, w.policy.of(name))
	case slices.ContainsFunc(own.read, matchesAll) && slices.ContainsFunc(own.write, matchesAll): // nothing is left for a pattern
		w.write(who, own)
	default:
		w.write(who, own)
		w.writeWithoutPatterns(who, rights{})
		w.write(who, patterns)
	}
	w.denyRest(who)
}

func (u *rights) has(test func(entry) bool) bool {
	return slices.ContainsFunc(u.read, test) || slices.ContainsFunc(u.write, test)
}

func (w *ruleWriter) write(who string, u rights) {
	publish, subscribe := w.publish(u), w.subscribe(u)
	isSame := func(a, b entry) bool {
		a.origin = b.origin
		return a == b
	}
	if slices.EqualFunc(publish, subscribe, isSame) {
		for i := range publish {
			publish[i].origin.read = subscribe[i].origin.read
		}
		w.list(who, "pubsub", publish)
		return
	}
	w.list(who, "publish", publish)
	w.list(who, "subscribe", subscribe)
}

// denyRest denies everything that the preceding rules have not allowed.
func (w *ruleWriter) denyRest(who string) { w.list(who, "pubsub", []entry{{filter: "#"}}) }

// list writes one rule for each run of entries with the same verdict.
func (w *ruleWriter) list(who, action string, list []entry) {
	var topics []string
	var origins []origin
	for i, e := range list {
		origins = append(origins, w.policy.originOf(e))
		filter := quote(strings.ReplaceAll(e.filter, "${", "${$}{")) // literal text in mosquitto, a placeholder in acl.conf
		if e.literal {
			topics = append(topics, "{eq, "+quote(e.filter)+"}")
		} else if e.overlap {
			topics = append(topics, "{overlap, "+filter+"}")
		} else {
			topics = append(topics, filter)
		}
		if i+1 < len(list) && list[i+1].allow == e.allow {
			continue
		}
		verdict := "deny"
		if e.allow {
			verdict = "allow"
		}
		w.citations.add(w.text.String(), origins)
		fmt.Fprintf(&w.text, "{%s, %s, %s, [%s]}.\n", verdict, both(w.zone, who), action, strings.Join(topics, ", "))
		topics, origins = nil, nil
	}
}

var escapes = strings.NewReplacer(`\`, `\\`, `"`, `\"`, "\n", `\n`)

func quote(s string) string { return `"` + escapes.Replace(s) + `"` }
