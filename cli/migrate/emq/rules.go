package emq

import (
	"cmp"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/cli/migrate/inventory"
	"github.com/lacewing-mqtt/lacewing/engine/acl"
	"github.com/lacewing-mqtt/lacewing/internal/lazyregexp"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

const (
	denyAll = "{deny, all}.\n"
	noRules = "%% No rules: mqtt.acl_nomatch decides.\n"
)

// readRuleFile reads the acl.conf that the configuration refers to.
func (r *reader) readRuleFile() {
	name, named := r.hints["mqtt.acl_file"]
	path := r.locate(cmp.Or(name, "etc/acl.conf"))
	switch {
	case r.noRuleFile, named && name == "":
		r.Rules = noRules
		r.count(inventory.Rules, "acl.conf", 0, changed("empty, because the old broker does not use an ACL file", ""))
	case named, path != "":
		text, err := readText(r.markUsed(path), acl.MaxSize)
		if err != nil {
			r.Rules = denyAll
			r.count(inventory.Rules, cmp.Or(name, "acl.conf"), 1, changed("all topics are denied, because the file cannot be read: "+err.Error(), "provide the file and run the plan again").asMissing())
			return
		}
		r.addACLFile(filepath.Base(path), text)
	}
}

var (
	// ruleToken matches the dot that ends a rule, and the comments and strings in which a dot does not count. It
	// accepts # comments too, because users copy that style from EMQ's other files.
	ruleToken = lazyregexp.New(`[%#].*|"(\\.|[^"\\\n])*"|'[^'\n]*'|\.`)
	comments  = lazyregexp.New(`^(\s|[%#].*)*`)
	addresses = lazyregexp.New(`\{\s*ipaddrs\s*,\s*\[([^\]]*)\]\s*\}`)
	quoted    = lazyregexp.New(`"[^"]*"`)
)

// addACLFile adds the text of an acl.conf. If the file does not parse as a whole, each rule is translated separately.
func (r *reader) addACLFile(name, text string) {
	if rules, err := acl.Parse(name, strings.NewReader(text)); err == nil {
		r.Rules = cmp.Or(text, noRules)
		r.count(inventory.Rules, name, rules.Len(), whole)
		return
	}
	var out strings.Builder
	from, n := 0, 1
	take := func(to int) {
		before := comments().FindString(text[from:to])
		if rule := text[from+len(before) : to]; rule != "" {
			out.WriteString(r.translateRule(name, n+strings.Count(before, "\n"), rule))
		}
		from, n = to, n+strings.Count(text[from:to], "\n")
	}
	for _, at := range ruleToken().FindAllStringIndex(text, -1) {
		if text[at[0]] == '.' {
			take(at[1])
		}
	}
	take(len(text))
	r.Rules = cmp.Or(out.String(), noRules)
}

// translateRule returns the replacement for the rule that starts on line n. An unreadable rule fails closed.
func (r *reader) translateRule(name string, n int, rule string) string {
	ours := addresses().ReplaceAllStringFunc(rule, func(list string) string { // ipaddrs is EMQX 4.3 syntax
		return "{'or', [{ipaddr, " + strings.Join(quoted().FindAllString(list, -1), "}, {ipaddr, ") + "}]}"
	}) + "\n"
	switch index := fmt.Sprintf("%s:%d", name, n); {
	case isRule(ours):
		r.count(inventory.Rules, name, 1, whole)
		return ours
	case strings.Contains(rule, "allow") && !strings.Contains(rule, "deny"):
		r.list(inventory.Rules, index, missing("an allow rule cannot be parsed", "fix the rule as described in docs/reference/access-rules.md"))
		return ""
	default:
		r.list(inventory.Rules, index, changed("the rule cannot be parsed and may deny something, so it is replaced by {deny, all}", "fix the rule as described in docs/reference/access-rules.md").asMissing())
		return denyAll
	}
}

func isRule(text string) bool {
	_, err := acl.Parse("", strings.NewReader(text))
	return err == nil
}

// dbRule is an access rule from the database of EMQX 4.
type dbRule struct {
	source                string
	as, who               string // clientid, username or all
	topic, action, access string
	created               int64
}

// addRule41 adds a rule of EMQX 4.1 or early 4.2, which do not record whether login is a username or a client ID.
func (r *reader) addRule41(source, login, filter, action, allow string) {
	g := dbRule{source: source, as: r.loginType(), who: login, topic: filter, action: action, access: "deny"}
	if login == "$all" {
		g.as = "all"
	}
	if allow == "true" {
		g.access = "allow"
	}
	r.dbRules = append(r.dbRules, g)
}

var escape = replace(`\`, `\\`, `"`, `\"`, "\n", `\n`)

// subject returns the clients that the rule applies to, in acl.conf syntax, or "" if that is unknown.
func (g dbRule) subject() string {
	switch g.as {
	case "clientid":
		return `{client, "` + escape(g.who) + `"}`
	case "username":
		return `{user, "` + escape(g.who) + `"}`
	case "all":
		return "all"
	}
	return ""
}

var actions = map[string]string{"pub": "publish", "sub": "subscribe", "pubsub": "pubsub"}

// finishDBRules writes the database rules in the order in which EMQX checks them: client ID rules, username rules, and
// then rules for all clients. Within each group the newest rule comes first.
func (r *reader) finishDBRules() {
	if r.anySource(hasPluginList) && !r.isLoaded("auth_mnesia") {
		for _, g := range r.dbRules {
			r.count(inventory.Rules, g.source, 1, left("the plugin that uses these rules is not loaded", ""))
		}
		return
	}
	if r.listed && !r.anySource(hasDatabase) { // not an Elsewhere row, because a source with only acl.conf would remove it
		r.count(inventory.Rules, "auth_mnesia", 0, open("the rules in this plugin's database can be read only from an export or the data directory", "add one of them as a source"))
	}
	rank := map[string]int{"clientid": 1, "username": 2, "all": 3}
	slices.SortStableFunc(r.dbRules, func(a, b dbRule) int {
		order := cmp.Or(rank[a.as]-rank[b.as], cmp.Compare(b.created, a.created))
		if order == 0 && a.created != 0 {
			order = cmp.Or(cmp.Compare(b.topic, a.topic), cmp.Compare(b.action, a.action), cmp.Compare(b.access, a.access))
		}
		return order
	})
	moved := r.moveToLists(listRules4(r.dbRules))
	var out strings.Builder
	for _, g := range r.dbRules {
		if g.as == "username" && moved[g.who] || g.as == "all" && moved[raftstore.AllClients] {
			continue
		}
		if g.as == "username" {
			r.noteTextRules(g.source)
		}
		rule := fmt.Sprintf("{%s, %s, %s, [\"%s\"]}.\n", g.access, g.subject(), actions[g.action], escape(g.topic))
		f := changed("these rules are checked before the rules in acl.conf", "")
		switch {
		case out.Len()+len(rule)+len(r.Rules)+len(denyAll) > acl.MaxSize:
			rule, f = "", missing("these rules exceed the size limit of an ACL file", "keep the rules in a database (see docs/guides/databases.md)")
			r.noteLostACL(g.source)
		case (g.access == "allow" || g.access == "deny") && isRule(rule):
		case g.access == "allow":
			rule, f = "", missing("an allow rule cannot be parsed", "add the rule to acl.conf by hand")
		default:
			if rule = "{deny, " + g.subject() + ", pubsub, [\"#\"]}.\n"; !isRule(rule) {
				rule = denyAll
			}
			f = changed("a rule cannot be parsed, so its clients are denied all topics", "fix the rule in acl.conf").asMissing()
		}
		out.WriteString(rule)
		r.count(inventory.Rules, g.source, 1, f)
	}
	r.FirstRules = out.String()
}
