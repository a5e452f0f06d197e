package emq

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/cli/migrate/emq/internal/term"
	"github.com/lacewing-mqtt/lacewing/cli/migrate/inventory"
	"github.com/lacewing-mqtt/lacewing/internal/emqxsink"
	"github.com/lacewing-mqtt/lacewing/plugins/rules"
)

// sqlAction is an action of the rule engine after its translation.
type sqlAction struct {
	name string // in EMQ's terms
	rules.Action
	sink *rules.Sink // for an action of type sink
	err  error       // why the action cannot run
	note string      // how the action differs, if it does
}

// addSQLRule adds a rule with those of its actions that can run, and names the rule or the actions that cannot.
func (r *reader) addSQLRule(rule rules.Rule, actions []sqlAction) {
	rule.UndefinedAsText, rule.Description = true, cleanText(rule.Description)
	cannotRun := func(why string) outcome {
		f := left(why, "rewrite it as described in docs/guides/rules.md")
		f.missing = !rule.Disabled
		return f
	}
	if err := rules.CheckRule(rule); err != nil {
		r.count(inventory.SQLRules, rule.Name, 1, cannotRun("the rule cannot run: "+err.Error()))
		return
	}
	var failures, notes []string
	if warning := rule.Warning(); warning != "" {
		notes = append(notes, warning)
	}
	for _, a := range actions {
		if err := r.addAction(&rule, a); err != nil {
			failures = append(failures, fmt.Sprintf("the action %s cannot run: %v", a.name, err))
			continue
		}
		if a.note != "" {
			notes = append(notes, a.note)
		}
		if a.sink != nil && a.sink.Warning() != "" {
			notes = append(notes, "sink "+a.sink.Name+": "+a.sink.Warning())
		}
	}
	f := whole
	switch {
	case len(failures) > 0 && len(rule.Actions) == 0:
		r.count(inventory.SQLRules, rule.Name, 1, cannotRun(strings.Join(failures, "; ")))
		return
	case len(failures) > 0:
		f = cannotRun("imported with its other actions, but " + strings.Join(failures, "; "))
		f.result = inventory.Changed
	case len(notes) > 0:
		f = changed(strings.Join(slices.Compact(notes), "; "), "")
	}
	r.SQLRules = append(r.SQLRules, rule)
	r.count(inventory.SQLRules, rule.Name, 1, f)
}

// addAction adds an action to a rule, and its sink to the inventory.
func (r *reader) addAction(rule *rules.Rule, a sqlAction) error {
	if a.err != nil {
		return a.err
	}
	isNew := false
	if a.sink != nil {
		emqxsink.Finish(a.sink.Settings)
		if slices.ContainsFunc(slices.Collect(maps.Values(a.sink.Settings)), isMasked) {
			return errors.New("the API masks its secrets, so add an export as a source")
		}
		if err := rules.CheckSink(*a.sink); err != nil {
			return err
		}
		a.sink.Name, isNew = r.nameSink(*a.sink)
		a.Action = rules.Action{Type: rules.ActionSink, Sink: a.sink.Name}
	}
	extended := *rule
	extended.Actions = append(slices.Clip(rule.Actions), a.Action)
	if err := rules.CheckRule(extended); err != nil {
		return err
	}
	*rule = extended
	if isNew {
		r.Sinks = append(r.Sinks, *a.sink)
		r.list(inventory.Sinks, a.sink.Name, whole)
	}
	return nil
}

// nameSink returns the name for a sink. A sink holds its templates, so a resource that actions use with different
// templates becomes several sinks.
func (r *reader) nameSink(s rules.Sink) (name string, isNew bool) {
	name = s.Name
	for n := 2; ; n++ {
		i := slices.IndexFunc(r.Sinks, func(o rules.Sink) bool { return o.Name == name })
		if i < 0 || maps.Equal(r.Sinks[i].Settings, s.Settings) {
			return name, i < 0
		}
		name = fmt.Sprint(s.Name, "-", n)
	}
}

// finishSQLRules translates the rules of EMQ X 3.2 and EMQX 4. The first source does it for all, because a rule from the
// API may need a resource from an export, which has its secrets.
func (r *reader) finishSQLRules() {
	if r != r.all[0] {
		return
	}
	resources := map[string]object{}
	for _, source := range r.all {
		for _, o := range source.resources {
			if id := o.text("id"); resources[id] == nil || isMasked(fmt.Sprint(resources[id])) {
				resources[id] = o
			}
		}
	}
	isOff := r.anySource(hasPluginList) && !r.isLoaded("rule_engine")
	for _, source := range r.all {
		for _, o := range source.sqlRules {
			if !r.firstSeen("rule", o.text("id")) {
				continue
			}
			var actions []sqlAction
			for _, a := range objects(o["actions"]) {
				actions = append(actions, action4(a, resources, source.major))
			}
			r.addSQLRule(rules.Rule{
				Name: o.text("id"), SQL: o.text("rawsql"), Dialect: source.major, Description: o.optional("description"), Disabled: isOff || !o.isEnabled(),
			}, actions)
		}
	}
	if r.isLoaded("rule_engine") && !r.anySource(hasDatabase) && !r.anySource(isAPI) {
		r.count(inventory.SQLRules, "rules of the rule engine", 0, elsewhere("not in this source", withAPI))
	}
}

// action4 translates an action of EMQ X 3.2 or EMQX 4. An export calls its parameters args.
func action4(o object, resources map[string]object, major int) (a sqlAction) {
	params := asObject(o["args"])
	if params == nil {
		params = asObject(o["params"])
	}
	a.name = o.text("name")
	if len(objects(o["fallbacks"])) > 0 {
		a.note = "fallback actions are not migrated, because a sink retries and keeps what fails as dead letters"
	}
	resource := resources[params.text("$resource")]
	c := asObject(resource["config"])
	var settings map[string]string
	switch kind := resource.text("type"); {
	case params["$resource"] == nil:
		a.Action, a.err = rules.ActionFromEMQ(a.name, params)
		if a.Type == rules.ActionRepublish && major == 4 && params["target_retain"] == nil {
			a.Retain = ""
		}
		return a
	case resource == nil:
		a.err = errors.New("its resource is not in the sources")
	case a.name == "data_to_webserver" && kind == "web_hook":
		settings = emqxsink.HTTP(c, params)
	case a.name == "data_to_mqtt_broker" && kind == "bridge_mqtt":
		settings = map[string]string{
			"type": "mqtt", "url": emqxsink.URL("mqtt", c.is("ssl"), c.text("address")), "proto_ver": cmp.Or(c.text("proto_ver"), "mqttv4"),
			"topic":   c.text("mountpoint") + cmp.Or(params.text("forward_topic"), "${topic}"),
			"payload": cmp.Or(params.text("payload_tmpl"), "${.}"), "username": c.text("username"), "password": c.text("password"),
		}
		a.note = "the MQTT sink has its own client ID and QoS, and fills in the topic only from fields that the rule selects"
	default:
		a.err = fmt.Errorf("resources of the type %.40q are not migrated", kind)
	}
	if a.err == nil {
		a.sink = &rules.Sink{Name: resource.text("id"), Description: cleanText(resource.optional("description")), Settings: settings}
		a.err = emqxsink.AddTLS(settings, c, c.is("verify"))
	}
	return a
}

// valueOf converts a term to the value that the same field has in an export.
func valueOf(t any) any {
	switch t := t.(type) {
	case int64:
		return float64(t)
	case term.Map:
		o := map[string]any{}
		for i := 0; i+1 < len(t); i += 2 {
			o[term.Text(t[i])] = valueOf(t[i+1])
		}
		return o
	case term.List:
		list := make([]any, len(t))
		for i, e := range t {
			list[i] = valueOf(e)
		}
		return list
	case term.Tuple: // {action_instance, ID, Name, Args}; EMQX 4 has the fallbacks before Args
		if len(t) >= 4 && t[0] == term.Atom("action_instance") {
			return map[string]any{"name": valueOf(t[2]), "fallbacks": valueOf(t[3]), "args": valueOf(t[len(t)-1])}
		}
	}
	return term.Text(t)
}

// ruleRecord parses a record of the table emqx_rule. Its fields vary between releases, but the statement is the third,
// the actions are followed by the flag enabled, and the description is the next text.
func (r *reader) ruleRecord(table string, t term.Tuple) {
	for i := len(t) - 1; i > 4; i-- {
		if actions, isList := t[i-1].(term.List); isList && (t[i] == term.Atom("true") || t[i] == term.Atom("false")) {
			description, isText := term.At(t, i+1).(string)
			if !isText {
				description = field(t, i+2)
			}
			r.sqlRules = append(r.sqlRules, object{
				"id": field(t, 1), "rawsql": field(t, 3), "actions": valueOf(actions), "enabled": field(t, i), "description": description,
			})
			return
		}
	}
	r.count(inventory.SQLRules, table, 1, malformed)
}

// resourceRecord parses the fields id, type and config of the table emqx_resource.
func (r *reader) resourceRecord(t term.Tuple) {
	r.resources = append(r.resources, object{"id": field(t, 1), "type": field(t, 2), "config": valueOf(term.At(t, 3)), "description": field(t, 5)})
}
