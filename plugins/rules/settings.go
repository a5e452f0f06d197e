package rules

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/plugins/rules/internal/sink"
)

const (
	ignoreSysKey  = "rule_engine.ignore_sys_message"
	mapAliasesKey = "schema_registry.sparkplugb.enable_alias_mapping"
	checkSeqKey   = "schema_registry.sparkplugb.check_seq"
	rebirthKey    = "schema_registry.sparkplugb.request_rebirth"
)

func keys() []config.Key {
	const p = "rule.$name."
	all := []config.Key{
		{Name: ignoreSysKey, Type: config.Flag, Default: "on", Doc: "If on, rules do not run on messages whose topic starts with $SYS/."},
		{Name: mapAliasesKey, Type: config.Flag, Default: "on", Doc: "If on, rules take the names and data types of Sparkplug metrics from the birth certificates that the plugin sparkplug stores."},
		{Name: checkSeqKey, Type: config.Flag, Default: "on", Doc: "If on, the births of an edge node are not used after a gap in its sequence numbers, because a newer birth may have been missed."},
		{Name: rebirthKey, Type: config.Flag, Default: "off", Doc: "If on, a rule that lacks the birth of a live message asks the edge node for a rebirth, at most every 10 seconds."},
		{Name: p + "sql", Type: config.String, Lines: true, Doc: "The rule's statement."},
		{Name: p + "dialect", Type: config.Integer, Default: "5", Min: 3, Max: 5, Doc: "Major version of EMQX whose language the statement is written in."},
		{Name: p + "enabled", Type: config.Flag, Default: "on", Doc: "Whether the rule runs."},
		{Name: p + "description", Type: config.String, Doc: "Free text that the API and the console show."},
		{Name: p + "undefined_as_text", Type: config.Flag, Default: "off", Doc: "Fills in templates as EMQX does: an undefined value becomes undefined in JSON and in a topic, and the values in a republished payload are not escaped."},
		{Name: p + "strings_as_json", Type: config.Flag, Default: "off", Doc: "Makes templates insert any string that is valid JSON as JSON, and not only the payload and the results of json_encode and of decompression."},
		{Name: p + "dead_letters", Type: config.Flag, Doc: "Stores the inputs on which the statement or a republish action fails as dead letters, which can be retried. If it is not set, a rule with a sink and without undefined_as_text stores the latest 10,000 on each node, in at most 3% of the store. With on, there is no such limit."},
		{Name: p + "sink", Type: config.List, Doc: "Names of the sinks that get each row. They must be defined in the configuration too."},
		{Name: p + "log", Type: config.Flag, Default: "off", Doc: "Writes each row to the log."},
		{Name: p + "republish.topic", Type: config.String, Doc: "Publishes each row to this topic. It is a template, such as alerts/${clientid}."},
		{Name: p + "republish.payload", Type: config.String, Lines: true, Doc: "Template for the payload of the republished message. The default is the row as JSON."},
		{Name: p + "republish.qos", Type: config.String, Doc: "QoS of the republished message: 0, 1, 2 or a placeholder. The default is the QoS of the input."},
		{Name: p + "republish.retain", Type: config.String, Doc: "Retain flag of the republished message: true, false, as_received or a placeholder. The default is false."},
		{Name: p + "republish.user_properties", Type: config.String, Doc: "A placeholder whose value, an object, becomes the user properties of the republished message."},
		{Name: p + "republish.direct_dispatch", Type: config.Flag, Default: "off", Doc: "If on, rules do not run on the republished message."},
		{Name: "sink.$name.description", Type: config.String, Doc: "Free text that the API and the console show."},
	}
	all = slices.Concat(all, sink.Keys(Name), schemaAndValidationKeys)
	for i := range all {
		all[i].Plugin, all[i].Hot = Name, true                             // a reload applies them
		if strings.HasPrefix(all[i].Name, "schema_registry.sparkplugb.") { // they can be set for the whole cluster
			all[i].App, all[i].Unlisted = "emqx_"+Name, true
		}
	}
	return all
}

// file holds what a node's configuration defines.
type file struct {
	Rules     map[string]Rule
	Sinks     map[string]Sink
	IgnoreSys bool

	Schemas     map[string]*namedSchema
	Validations []Validation // sorted by name

	MapAliases, CheckSeq, RequestRebirth bool
}

// readFile reads and checks the rules, sinks, schemas and validations of a configuration.
func readFile(cfg *config.Config) (*file, error) {
	f := &file{Rules: map[string]Rule{}, Sinks: map[string]Sink{}, IgnoreSys: cfg.Bool(ignoreSysKey), MapAliases: cfg.Bool(mapAliasesKey)}
	f.CheckSeq, f.RequestRebirth = cfg.Bool(checkSeqKey), cfg.Bool(rebirthKey)
	errs := f.readSchemas(cfg)
	settings := sink.FromConfig(cfg)
	for _, name := range cfg.Instances("sink.$name.type") {
		s := Sink{Name: name, Description: cfg.String("sink." + name + ".description"), Settings: settings[name]}
		if err := CheckSink(s); err != nil {
			errs = append(errs, fmt.Errorf("sink.%s: %w", name, err))
		}
		f.Sinks[name] = s
	}
	for _, name := range cfg.Instances("rule.$name.sql") {
		r := readRule(cfg, name)
		if strings.TrimSpace(r.SQL) == "" {
			errs = append(errs, fmt.Errorf("rule.%s.sql is not set", name))
		} else if err := CheckRule(r); err != nil {
			errs = append(errs, fmt.Errorf("rule.%s: %w", name, err))
		}
		for _, used := range r.Sinks() {
			if _, defined := f.Sinks[used]; !defined {
				errs = append(errs, fmt.Errorf("rule.%s.sink: the configuration has no sink %q: set sink.%[2]s.type and its other keys", name, used))
			}
		}
		f.Rules[name] = r
	}
	return f, errors.Join(errs...)
}

func readRule(cfg *config.Config, name string) Rule {
	p := "rule." + name + "."
	r := Rule{
		Name: name, SQL: cfg.String(p + "sql"), Dialect: cfg.Int(p + "dialect"), Description: cfg.String(p + "description"),
		Disabled: !cfg.Bool(p + "enabled"), UndefinedAsText: cfg.Bool(p + "undefined_as_text"),
		KeepStrings: !cfg.Bool(p + "strings_as_json"), DeadLetters: cfg.Bool(p + "dead_letters"),
	}
	for _, used := range cfg.List(p + "sink") {
		r.Actions = append(r.Actions, Action{Type: ActionSink, Sink: used})
	}
	a := Action{
		Type: ActionRepublish, Topic: cfg.String(p + "republish.topic"), Payload: cfg.String(p + "republish.payload"),
		QoS: cfg.String(p + "republish.qos"), Retain: cfg.String(p + "republish.retain"), DirectDispatch: cfg.Bool(p + "republish.direct_dispatch"),
		UserProperties: cfg.String(p + "republish.user_properties"),
	}
	if a.republishes() {
		r.Actions = append(r.Actions, a)
	}
	if cfg.Bool(p + "log") {
		r.Actions = append(r.Actions, Action{Type: ActionLog})
	}
	if !cfg.IsSet(p+"dead_letters") && r.HasDeadLettersByDefault() {
		r.DeadLetters, r.DeadLetterLimit = true, DefaultDeadLetterLimit
	}
	return r
}

// FileDigests returns a digest of each rule and sink in this node's configuration, by names such as "rule readings". The
// digests are keyed with a secret of the cluster, so they are comparable between nodes but reveal no password.
func (e *Engine) FileDigests() map[string][]byte {
	f, key := e.current.Load().file, e.env.Store.View().Derive("rule files")
	digests := map[string][]byte{}
	add := func(name string, definition any) {
		h := hmac.New(sha256.New, key)
		_ = json.NewEncoder(h).Encode(definition) // strings and booleans always encode
		digests[name] = h.Sum(nil)[:12]
	}
	for name, r := range f.Rules {
		// Release 0.13.0 compares its digests with these, so their input must not change.
		r.KeepStrings = !r.KeepStrings
		if r.DeadLetterLimit > 0 { // the file does not set dead_letters
			r.DeadLetters, r.DeadLetterLimit = false, 0
		}
		add("rule "+name, r)
	}
	for name, s := range f.Sinks {
		s.Settings = maps.Clone(s.Settings)
		delete(s.Settings, sink.LikeEMQX) // release 0.13.0 leaves it out too
		add("sink "+name, s)
	}
	for name, s := range f.Schemas {
		content, _ := s.content() // it has been compiled
		add("schema "+name, content)
		if s.JSONMapping {
			add(schemaKeys+name+".json_mapping", true)
		}
	}
	for _, v := range f.Validations {
		add("validation "+v.Name, v)
	}
	if !f.MapAliases {
		add(mapAliasesKey, false)
	}
	if !f.CheckSeq {
		add(checkSeqKey, false)
	}
	if !f.IgnoreSys {
		add(ignoreSysKey, false)
	}
	return digests
}
