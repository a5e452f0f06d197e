package emq

import (
	"cmp"
	"errors"
	"fmt"
	"net/url"
	"strings"

	"github.com/lacewing-mqtt/lacewing/cli/migrate/inventory"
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
			id := kind + "_" + name
			for existing[id] != nil || !v.firstSeen("local_topic", id) {
				id += "_"
			}
			v.addSQLRule(rules.Rule{Name: id, SQL: `SELECT * FROM "` + filter + `"`, Dialect: 5}, []sqlAction{v.sinkAction(kind + ":" + name)})
		})
	}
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
	if renamed := map[string]string{"webhook": "http", "kafka": "kafka_producer"}[kind]; action == nil && renamed != "" {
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
		if a.sink.Settings, a.err = sinkSettings5(kind, c, params); a.err == nil {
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
		return sinkTLS(settings, ssl, verifies)
	}
	if err := sinkTLS(settings, nil, verifies); err != nil || settings["ssl.verify"] == "" {
		return err
	}
	for _, key := range []string{"cacertfile", "certfile", "keyfile"} {
		if name := ssl.text(key); name != "" && (verifies || key != "cacertfile") {
			if settings["ssl."+key] = v.locate5(name); settings["ssl."+key] == "" {
				return fmt.Errorf("its %s was not found", key)
			}
		}
	}
	return nil
}

// sinkSettings5 translates the connector c and the parameters of an action.
func sinkSettings5(kind string, c, params object) (settings map[string]string, err error) {
	secure := c.at("ssl").is("enable")
	settings = map[string]string{"username": c.text("username"), "password": c.text("password")}
	add := func(pairs ...string) {
		for i := 0; i < len(pairs); i += 2 {
			settings[pairs[i]] = pairs[i+1]
		}
	}
	switch kind {
	case "http", "webhook":
		settings = httpSink(c, params)
		if address := settings["url"]; strings.Contains(address, "${") { // a bridge has its path in the URL
			scheme, rest, _ := strings.Cut(address, "://")
			if host, path, found := strings.Cut(rest, "/"); found {
				add("url", scheme+"://"+host, "path", "/"+path+settings["path"])
			}
		}
	case "mqtt":
		if params["egress"] != nil {
			params = params.at("egress.remote")
		}
		add("type", "mqtt", "url", urlOf("mqtt", secure, c.text("server")), "proto_ver", "mqtt"+cmp.Or(c.text("proto_ver"), "v4"), "topic", params.text("topic"),
			"qos", cmp.Or(params.text("qos"), "1"), "retain", params.text("retain"), "payload", cmp.Or(params.text("payload"), "${.}"))
	case "pgsql", "timescale", "mysql":
		scheme, ours := "postgres", "postgresql"
		if kind == "mysql" {
			scheme, ours = kind, kind
		}
		if secure {
			add("ssl", "on")
		}
		add("type", ours, "url", scheme+"://"+c.text("server")+"/"+url.PathEscape(c.text("database")), "sql", params.text("sql"))
	case "kafka", "kafka_producer":
		if params["kafka"] != nil {
			params = params.at("kafka")
		}
		login, message := c.at("authentication"), params.at("message")
		if login["kerberos_principal"] != nil {
			return nil, errors.New("logins with Kerberos are not supported")
		}
		add("type", "kafka", "url", urlOf("kafka", secure, strings.ReplaceAll(c.text("bootstrap_hosts"), " ", "")), "topic", params.text("topic"),
			"key", cmp.Or(message.text("key"), "${.clientid}"), "value", cmp.Or(message.text("value"), "${.}"),
			"sasl", strings.ReplaceAll(login.text("mechanism"), "_", "-"), "username", login.text("username"), "password", login.text("password"))
		add("compression", replace("no_compression", "")(params.text("compression")))
	case "influxdb":
		settings = influxSink(c, c.at("parameters"), params, c.at("parameters").text("influxdb_type"))
	case "influxdb_api_v1", "influxdb_api_v2":
		settings = influxSink(c, c, params, kind)
	default:
		return nil, fmt.Errorf("actions of the type %.40q are not migrated", kind)
	}
	return settings, nil
}

func influxSink(c, account, params object, kind string) map[string]string {
	secure, line := c.at("ssl").is("enable"), strings.TrimSpace(params.text("write_syntax"))
	precision := cmp.Or(params.text("precision"), "ms")
	path := "/write?" + url.Values{"db": {account.text("database")}, "precision": {precision}}.Encode()
	if kind == "influxdb_api_v2" {
		path = "/api/v2/write?" + url.Values{"org": {account.text("org")}, "bucket": {account.text("bucket")}, "precision": {precision}}.Encode()
	}
	return map[string]string{
		"type": "influxdb", "url": urlOf("http", secure, c.text("server")) + path, "line": line,
		"username": account.text("username"), "password": account.text("password"), "token": account.text("token"),
	}
}
