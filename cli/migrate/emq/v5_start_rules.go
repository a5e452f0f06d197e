package emq

import (
	"fmt"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/lacewing-mqtt/lacewing/cli/migrate/inventory"
	"github.com/lacewing-mqtt/lacewing/internal/lazyregexp"
	"github.com/lacewing-mqtt/lacewing/node"
	"github.com/lacewing-mqtt/lacewing/plugins/rules"
)

// shippedRules5 decide as the acl.conf in EMQX's image does. Lacewing's image does not have that file.
const shippedRules5 = `{allow, {username, "dashboard"}, subscribe, ["$SYS/#"]}.
{allow, {ipaddr, "127.0.0.1"}, all, ["#", "$SYS/#"]}.
{deny, all, subscribe, [{eq, "#"}, {eq, "+/#"}, "$SYS/#"]}.
{allow, all}.`

// findRuleFile notes the path of the source of type file. If that is EMQX's default and does not exist, the shipped rules apply.
func (v *reader5) findRuleFile() {
	path, isNamed := "etc/acl.conf", false
	for _, source := range enabled(v.config.at("authorization").list("sources")) {
		if given, _ := peek(source["path"]).(string); source.text("type") == "file" && given != "" {
			path, isNamed = given, true
		}
	}
	isDefault := path == "etc/acl.conf" || strings.HasSuffix(path, "ETC_DIR}/acl.conf") || path == "/opt/emqx/etc/acl.conf" || path == "/etc/emqx/acl.conf"
	// Unless something of EMQX refers to it, acl.conf is Lacewing's if it lies beside Lacewing's own file or has its syntax.
	mayBeOwn := len(v.start.Files) == 0 && !v.start.statesRelease() && !v.start.hasRules && v.config.at("authorization")["sources"] == nil
	if found := v.locate5(path); !mayBeOwn || !exists(v.start.own.File()) && !hasEarlierRules(found) {
		v.aclPath = found
	}
	isReadByNode := mayBeOwn && exists(v.start.own.File())
	if file := filepath.Join(v.etc, "acl.conf"); v.aclPath == "" && isDefault && !isReadByNode && cannotExamine(file) {
		v.aclPath = file // reading it gives the error
	}
	if v.aclPath == "" && isDefault {
		v.aclText = new(shippedRules5)
		if isNamed {
			v.reportAbsentRuleFile()
		}
	}
}

// reportAbsentRuleFile reports that the shipped rules replace a file that the configuration names. Its author may mean EMQX's own file,
// as the dashboard does in cluster.hocon. That is unlikely beside no_match = deny, which the shipped rules defeat.
func (v *reader5) reportAbsentRuleFile() {
	why := filepath.Join(v.etc, "acl.conf") + " does not exist, so the built-in rules take its place; they allow nearly all topics, whatever authorization.no_match says"
	const todo = "provide the file, or remove it from authorization.sources"
	deniesByDefault := peek(v.config.at("authorization")["no_match"]) == "deny"
	isOfDashboard := filepath.Base(filepath.Dir(v.sourceOf("authorization.sources"))) == "configs"
	f := changed(why, todo)
	if deniesByDefault && !isOfDashboard && v.start.directory == node.NewDirectory {
		f = open(why, todo)
	}
	v.list(inventory.Settings, "acl.conf", f)
}

// earlierRules matches what works only in an ACL file of Lacewing or of a release before EMQX 5, outside of comments.
var earlierRules = lazyregexp.New(`(?m)^[^%\n]*(,\s*pubsub\s*,|["/]%[cu]["/])`)

// hasEarlierRules reports whether an ACL file was not written for EMQX 5.
func hasEarlierRules(path string) bool {
	text, _ := readText(path, maxFile) // the translation reports the error
	return earlierRules().MatchString(text) && !emqx5Rules().MatchString(text) && !strings.Contains(text, "${")
}

// usesShippedRules reports whether the node's built-in rules can stand for the translated ones. A node that has had a file of rules
// then notices its loss.
func (v *reader5) usesShippedRules() bool {
	return v.aclText != nil && v.config.at("authorization")["sources"] == nil
}

var notInInstance = lazyregexp.New(`[^\w-]`)

// instanceNames gives rules or sinks distinct names that can be part of a key.
type instanceNames map[string]bool

func (used instanceNames) add(name string) string {
	name = notInInstance().ReplaceAllString(name, "_")
	unique := name
	for n := 2; used[unique]; n++ {
		unique = fmt.Sprint(name, "_", n)
	}
	used[unique] = true
	return unique
}

// collectRuleEngine sets the keys of the rules and sinks. The keys of a rule allow one republish action, so each further one gets a
// copy of the rule.
func (v *reader5) collectRuleEngine(set func(name, key, value string)) {
	setAll := func(name, prefix string, values map[string]string) {
		for key, value := range values {
			if key == "description" {
				value = strings.Join(strings.Fields(value), " ")
			}
			if value != "" {
				set(name, prefix+"."+key, value)
			}
		}
	}
	sinks, sinkNames, ruleNames := map[string]string{}, instanceNames{}, instanceNames{}
	for _, s := range v.Sinks {
		kind, name, _ := strings.Cut(s.Name, ":")
		sinks[s.Name] = sinkNames.add(name)
		theirs := "actions." + kind + "." + name
		if v.sourceOf(theirs) == "" {
			theirs = "bridges." + kind + "." + name
		}
		setAll(theirs, "sink."+sinks[s.Name], s.Settings)
		setAll(theirs, "sink."+sinks[s.Name], map[string]string{"description": s.Description})
	}
	for _, r := range v.SQLRules {
		theirs := "rule_engine.rules." + r.Name
		newRule := func() (prefix string) {
			prefix = "rule." + ruleNames.add(r.Name)
			setAll(theirs, prefix, map[string]string{
				"sql": r.SQL, "description": r.Description, "enabled": strconv.FormatBool(!r.Disabled), "undefined_as_text": "on", "strings_as_json": "on",
			})
			return prefix
		}
		first, republishes := newRule(), false
		var used []string
		for _, a := range r.Actions {
			switch a.Type {
			case rules.ActionSink:
				used = append(used, sinks[a.Sink])
			case rules.ActionLog:
				set(theirs, first+".log", "on")
			case rules.ActionRepublish:
				prefix := first
				if republishes {
					prefix = newRule()
				}
				republishes = true
				setAll(theirs, prefix+".republish", map[string]string{
					"topic": a.Topic, "payload": a.Payload, "qos": a.QoS, "retain": a.Retain, "user_properties": a.UserProperties,
					"direct_dispatch": strconv.FormatBool(a.DirectDispatch),
				})
				if len(a.Properties) > 0 {
					v.list(inventory.SQLRules, theirs+".mqtt_properties", missing("a rule in the configuration cannot set MQTT properties", "create this rule through the API"))
				}
			}
		}
		setAll(theirs, first, map[string]string{"sink": strings.Join(used, ",")})
	}
}
