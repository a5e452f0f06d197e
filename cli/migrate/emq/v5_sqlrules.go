package emq

import (
	"cmp"
	"errors"
	"fmt"
	"strings"

	"github.com/lacewing-mqtt/lacewing/cli/migrate/inventory"
	"github.com/lacewing-mqtt/lacewing/internal/emqxsink"
	"github.com/lacewing-mqtt/lacewing/plugins/rules"
)

func (v *reader5) translateRuleEngine() {
	all := v.config.at("rule_engine.rules")
	bridged := v.translateSources(all)
	for _, id := range sorted(all) {
		o := asObject(all[id])
		if bridged[id] {
			o.skip()
			continue
		}
		var actions []sqlAction
		o.skip("id")
		for _, a := range o.list("actions") {
			if name, isName := a.(string); isName {
				actions = append(actions, v.sinkAction(name))
			} else {
				actions = append(actions, builtInAction(asObject(a)))
			}
		}
		v.addSQLRule(rules.Rule{
			Name: id, SQL: o.text("sql"), Dialect: 5, Description: cmp.Or(o.text("description"), o.text("name")), Disabled: !o.isEnabled(),
		}, actions)
	}
	v.translateLocalTopics(all)
	for _, section := range []string{"actions", "connectors", "bridges"} {
		for kind, named := range v.config.at(section) {
			for name, o := range asObject(named) {
				if !v.seen[[2]string{section, kind + ":" + name}] { // it has no effect, or its rule has a row
					asObject(o).skip()
				}
			}
		}
	}
}

// translateLocalTopics adds a rule for each action or bridge that takes messages from a topic filter of its own.
func (v *reader5) translateLocalTopics(existing object) {
	for _, section := range []string{"actions", "bridges"} {
		v.eachEnabled(section, func(kind, name string, o object) {
			filter := cmp.Or(o.text("local_topic"), o.at("egress.local").text("topic"))
			o.at("parameters").skip("local") // a copy of local_topic
			if filter == "" {
				return
			}
			if strings.HasPrefix(filter, "$") || strings.Contains(filter, `"`) { // a rule would see $SYS and events, unlike the bridge
				v.list(inventory.SQLRules, section+"."+kind+"."+name, missing("its local topic begins with $ or contains a quotation mark", "write a rule for this action"))
				return
			}
			v.addImpliedRule(existing, kind+"_"+name, filter, v.sinkAction(kind+":"+name))
		})
	}
}

// addImpliedRule adds a rule that passes all messages of a filter to an action. It extends the ID until it is unique.
func (v *reader5) addImpliedRule(existing object, id, filter string, a sqlAction) {
	for existing[id] != nil || !v.firstSeen("local_topic", id) {
		id += "_"
	}
	v.addSQLRule(rules.Rule{Name: id, SQL: `SELECT * FROM "` + filter + `"`, Dialect: 5}, []sqlAction{a})
}

// eachEnabled visits the enabled objects of a section that has them by type and name.
func (v *reader5) eachEnabled(section string, visit func(kind, name string, o object)) {
	for _, kind := range sorted(v.config.at(section)) {
		named := asObject(v.config.at(section)[kind])
		for _, name := range sorted(named) {
			if o := asObject(named[name]); o.isEnabled() {
				visit(kind, name, o)
			}
		}
	}
}

func builtInAction(o object) (a sqlAction) {
	a.name = o.text("function")
	a.Action, a.err = rules.ActionFromEMQX5(a.name, asObject(plain(o["args"])))
	return a
}

// sinkAction translates the action TYPE:NAME with its connector. Releases before 5.4 call it a bridge, and have the
// keys of both in one object.
func (v *reader5) sinkAction(id string) (a sqlAction) {
	kind, name, _ := strings.Cut(id, ":")
	a.name = id
	action := asObject(asObject(v.config.at("actions")[kind])[name])
	if renamed := emqxsink.CurrentKind(kind); action == nil {
		action = asObject(v.config.at("actions").at(renamed)[name])
		if action != nil {
			kind = renamed
		}
	}
	c, params := asObject(asObject(v.config.at("connectors")[kind])[action.text("connector")]), action.at("parameters")
	if action == nil {
		action = asObject(asObject(v.config.at("bridges")[kind])[name])
		c, params = action, action
	}
	switch {
	case c == nil:
		a.err = errors.New("it or its connector is not in the sources")
	case !action.isEnabled() || !c.isEnabled():
		a.Type, a.note = rules.ActionNone, "the action "+id+" is disabled, and is not migrated"
	default:
		a.sink = &rules.Sink{Name: id, Description: cleanText(action.text("description"))}
		if a.sink.Settings, a.err = emqxsink.Settings(kind, name, c, params); a.err == nil {
			a.err = v.sinkTLS5(a.sink.Settings, c.at("ssl"))
		}
		if v.start == nil && strings.HasPrefix(a.sink.Settings["password"], "file://") {
			a.err = errors.New("its password is in a file of the old broker")
		}
		if a.err == nil {
			v.firstSeen("actions", kind+":"+name)
			v.firstSeen("bridges", kind+":"+name)
			v.firstSeen("connectors", kind+":"+action.text("connector"))
		}
	}
	return a
}

// sinkTLS5 adds the TLS options to the settings of a sink. A node that starts from EMQX's files has the certificates too.
func (v *reader5) sinkTLS5(settings map[string]string, ssl object) error {
	verifies := ssl.text("verify") == "verify_peer"
	if v.start == nil {
		return emqxsink.AddTLS(settings, ssl, verifies)
	}
	if err := emqxsink.AddTLS(settings, object{}, verifies); err != nil || settings["ssl.verify"] == "" {
		return err
	}
	emqxsink.AddServerName(settings, ssl)
	for _, key := range []string{"cacertfile", "certfile", "keyfile"} {
		if name := ssl.text(key); name != "" && (verifies || key != "cacertfile") {
			if settings["ssl."+key] = v.locate5(name); settings["ssl."+key] == "" {
				return fmt.Errorf("its %s was not found", key)
			}
		}
	}
	return nil
}
