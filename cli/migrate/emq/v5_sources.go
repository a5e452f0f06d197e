package emq

import (
	"cmp"
	"errors"
	"fmt"
	"strings"

	"github.com/lacewing-mqtt/lacewing/cli/migrate/inventory"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
	"github.com/lacewing-mqtt/lacewing/internal/emqxsink"
	"github.com/lacewing-mqtt/lacewing/internal/lazyregexp"
	"github.com/lacewing-mqtt/lacewing/plugins/rules"
)

// An MQTT source of EMQX 5 subscribes at a remote broker, and hands the messages to rules. Rules here see only local messages, so a source
// becomes a bridge if its messages are republished unchanged, and is a loss otherwise.

// source5 is a source with its connector, or the ingress of a bridge of the releases before 5.4.
type source5 struct {
	path, id                 string // as in sources.mqtt.NAME and mqtt:NAME
	connector, remote, local object
}

// translateSources turns the sources into bridges. It returns the IDs of the rules whose work those bridges do.
func (v *reader5) translateSources(allRules object) (bridged map[string]bool) {
	bridged = map[string]bool{}
	add := func(s source5) {
		if s.connector != nil && !s.connector.isEnabled() {
			return
		}
		if err := v.addSource(s, allRules, bridged); err != nil {
			v.list(inventory.Plugins, s.path, missing("the source cannot become a bridge, because "+err.Error(),
				"set up a bridge, and let rules select its local topics (see docs/guides/bridges.md)"))
		}
	}
	v.eachEnabled("sources", func(kind, name string, o object) {
		connector, params := asObject(v.config.at("connectors").at(kind)[o.text("connector")]), o.at("parameters")
		add(source5{"sources." + kind + "." + name, kind + ":" + name, connector, params, params.at("local")})
	})
	v.config.skip("sources")
	v.eachEnabled("bridges", func(kind, name string, o object) {
		if o["ingress"] != nil || strings.HasSuffix(kind, "_consumer") {
			add(source5{"bridges." + kind + "." + name, kind + ":" + name, o, o.at("ingress.remote"), o.at("ingress.local")})
			o.skip("ingress")
		}
	})
	return bridged
}

// selectsOneSource matches a statement that passes on all messages of one source.
var selectsOneSource = lazyregexp.New(`^\s*(?i:SELECT\s+\*\s+FROM)\s+"[^"]+"\s*;?\s*$`)

// findRepublishers returns the actions that publish the messages of a source, and the rules that have them.
func (s source5) findRepublishers(allRules object) (actions []rules.Action, ids []string, err error) {
	if name := s.local.text("topic"); name != "" {
		actions = append(actions, rules.Action{
			Type: rules.ActionRepublish, Topic: name, Payload: s.local.text("payload"),
			QoS: cmp.Or(s.local.text("qos"), "${qos}"), Retain: cmp.Or(s.local.text("retain"), "${retain}"),
		})
	}
	for _, id := range sorted(allRules) {
		o := asObject(allRules[id])
		if !o.isEnabled() || !s.isReadBy(o.text("sql")) {
			continue
		}
		if !selectsOneSource().MatchString(o.text("sql")) {
			return nil, nil, fmt.Errorf("the rule %s filters or changes its messages, or has further sources", id)
		}
		for _, a := range objects(o.list("actions")) {
			action := builtInAction(a)
			if action.err != nil || action.Type != rules.ActionRepublish {
				return nil, nil, fmt.Errorf("the rule %s has an action other than republish", id)
			}
			actions = append(actions, action.Action)
		}
		ids = append(ids, id)
	}
	return actions, ids, nil
}

// isReadBy reports whether a statement selects the source, by its name or with a wildcard.
func (s source5) isReadBy(sql string) bool {
	for _, filter := range (rules.Rule{SQL: sql, Dialect: 5}).Filters() {
		if topic.Match(filter, "$bridges/"+s.id) || topic.Match(filter, "$sources/"+s.id) {
			return true
		}
	}
	return false
}

// prefixesFor returns the prefixes with which a bridge gives the messages for a filter the topic of an action.
func prefixesFor(a rules.Action, filter string) (strip, mount string, err error) {
	mount, keepsTopic := strings.CutSuffix(a.Topic, "${topic}")
	switch {
	case a.Payload != "${payload}", len(a.Properties) > 0, a.DirectDispatch, a.Retain != "${retain}" && a.Retain != "false":
		return "", "", errors.New("its messages get another payload, retain flag or properties")
	case strings.Contains(mount, "${"), !keepsTopic && (!topic.ValidName(filter) || strings.HasPrefix(filter, "$")):
		return "", "", errors.New("the local topic is not the remote topic with a prefix")
	case keepsTopic:
		return "", mount, nil
	}
	return filter, mount, nil
}

func (v *reader5) addSource(s source5, allRules object, bridged map[string]bool) error {
	kind, name, _ := strings.Cut(s.id, ":")
	if kind != "mqtt" || s.connector == nil {
		return errors.New("it has no MQTT connector")
	}
	actions, ids, err := s.findRepublishers(allRules)
	switch {
	case err != nil:
		return err
	case len(actions) == 0:
		v.list(inventory.Plugins, s.path, left("no rule uses the messages of this source", ""))
		return nil
	case len(actions) > 1:
		return errors.New("its messages are republished more than once")
	}
	c, filter := s.connector, s.remote.text("topic")
	strip, mount, err := prefixesFor(actions[0], filter)
	if err != nil {
		return err
	}
	settings := map[string]string{"url": emqxsink.URL("mqtt", c.at("ssl").is("enable"), c.text("server"))}
	if err := v.sinkTLS5(settings, c.at("ssl")); err != nil {
		return err
	}
	if password := c.text("password"); isMasked(password) || v.start == nil && strings.HasPrefix(password, "file://") {
		return errors.New("its password is masked, or is in a file of the old broker")
	}
	key := "bridge.source_" + name5(name) + "."
	for _, pair := range [][2]string{
		{"address", settings["url"]}, {"username", c.text("username")}, {"password", c.text("password")},
		{"proto_ver", "mqtt" + cmp.Or(c.text("proto_ver"), "v4")}, {"clean_start", cmp.Or(c.text("clean_start"), "true")},
		{"bridge_mode", cmp.Or(c.text("bridge_mode"), "false")}, {"verify", settings["ssl.verify"]},
		{"cacertfile", settings["ssl.cacertfile"]}, {"certfile", settings["ssl.certfile"]}, {"keyfile", settings["ssl.keyfile"]},
		{"subscription.1.topic", filter}, {"subscription.1.qos", cmp.Or(s.remote.text("qos"), "1")},
		{"receive_strip_prefix", strip}, {"receive_mountpoint", mount},
	} {
		v.put(s.path, key+pair[0], pair[1])
	}
	if v.firstSeen("plugin", "bridge_mqtt") {
		v.loadPlugin("bridge_mqtt")
	}
	f := changed("it becomes a bridge, which has its own client ID, and keeps the QoS, the retain flag and the properties of each message", "")
	if v.start == nil {
		v.put(s.path, key+"start_type", "manual")
		f.todo = "after shutting down EMQX, run lacewing ctl bridges start for it"
	}
	v.list(inventory.Plugins, s.path, f)
	if len(c.list("static_clientids")) > 0 {
		v.list(inventory.Plugins, s.path+".static_clientids", lostSetting)
	}
	for _, id := range ids {
		bridged[id] = true
	}
	return nil
}
