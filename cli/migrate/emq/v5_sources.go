package emq

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/cli/migrate/inventory"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
	"github.com/lacewing-mqtt/lacewing/internal/emqxsink"
	"github.com/lacewing-mqtt/lacewing/internal/lazyregexp"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/rules"
)

// An MQTT source of EMQX 5 subscribes at a remote broker, and hands the messages to rules. It becomes a bridge. If its messages are
// republished unchanged, the bridge publishes them itself. Otherwise its mountpoint makes it pass them to the rules.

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

// localAction returns the action of an ingress that has a local topic.
func (s source5) localAction() (a rules.Action, exists bool) {
	return rules.Action{
		Type: rules.ActionRepublish, Topic: s.local.text("topic"), Payload: cmp.Or(s.local.text("payload"), "${.}"),
		QoS: cmp.Or(s.local.text("qos"), "${qos}"), Retain: cmp.Or(s.local.text("retain"), "${retain}"),
	}, s.local.text("topic") != ""
}

// findReaders returns the IDs of the enabled rules that select the source, and one of those that do so with a wildcard.
func (s source5) findReaders(allRules object) (ids []string, withWildcard string) {
	for _, id := range sorted(allRules) {
		o := asObject(allRules[id])
		filters := slices.DeleteFunc(rules.Rule{SQL: o.text("sql"), Dialect: 5}.Filters(), func(filter string) bool {
			return !topic.Match(filter, plugins.SourcePrefix+s.id) && !topic.Match(filter, "$sources/"+s.id)
		})
		if !o.isEnabled() || len(filters) == 0 {
			continue
		}
		if ids = append(ids, id); slices.ContainsFunc(filters, topic.HasWildcard) {
			withWildcard = id
		}
	}
	return ids, withWildcard
}

// findPrefixes returns the prefixes with which a bridge alone does the work of the source and its rules. ok is false unless the messages
// are republished once and unchanged.
func (s source5) findPrefixes(allRules object, readers []string) (strip, mount string, ok bool) {
	var actions []rules.Action
	if a, exists := s.localAction(); exists {
		actions = append(actions, a)
	}
	for _, id := range readers {
		o := asObject(allRules[id])
		if !selectsOneSource().MatchString(o.text("sql")) {
			return "", "", false
		}
		for _, a := range o.list("actions") {
			action := builtInAction(asObject(a))
			if action.err != nil || action.Type != rules.ActionRepublish {
				return "", "", false
			}
			actions = append(actions, action.Action)
		}
	}
	if len(actions) != 1 {
		return "", "", false
	}
	a, filter := actions[0], s.remote.text("topic")
	mount, keepsTopic := strings.CutSuffix(a.Topic, "${topic}")
	keepsFlags := a.Retain == "${retain}" && a.QoS == "${qos}"
	keepsMessage := keepsFlags && a.Payload == "${payload}" && len(a.Properties) == 0 && !a.DirectDispatch
	hasOneTopic := topic.ValidName(filter) && !strings.HasPrefix(filter, "$")
	if !keepsTopic {
		strip = filter
	}
	return strip, mount, keepsMessage && !strings.Contains(mount, "${") && (keepsTopic || hasOneTopic)
}

func (v *reader5) addSource(s source5, allRules object, bridged map[string]bool) error {
	kind, name, _ := strings.Cut(s.id, ":")
	if kind != "mqtt" || s.connector == nil {
		return errors.New("it has no MQTT connector")
	}
	readers, withWildcard := s.findReaders(allRules)
	local, hasLocal := s.localAction()
	if len(readers) == 0 && !hasLocal {
		v.list(inventory.Plugins, s.path, left("no rule uses the messages of this source", ""))
		return nil
	}
	c, filter := s.connector, s.remote.text("topic")
	strip, mount, isPlain := s.findPrefixes(allRules, readers)
	if !isPlain {
		if withWildcard != "" { // that filter would also match the messages of local clients
			return fmt.Errorf("the rule %s selects it with a wildcard (write %q instead)", withWildcard, plugins.SourcePrefix+s.id)
		}
		strip, mount = "", plugins.SourcePrefix+s.id+"/"
	}
	settings := map[string]string{"url": emqxsink.URL("mqtt", c.at("ssl").is("enable"), c.text("server"))}
	if err := cmp.Or(emqxsink.CheckConnector(c), v.sinkTLS5(settings, c.at("ssl"))); err != nil {
		return err
	}
	if password := c.text("password"); isMasked(password) || v.start == nil && strings.HasPrefix(password, "file://") {
		return errors.New("its password is masked, or is in a file of the old broker")
	}
	key := "bridge.source_" + name5(name) + "."
	for _, pair := range [][2]string{
		{"address", settings["url"]}, {"username", c.text("username")}, {"password", c.text("password")},
		{"client_id", emqxsink.ClientID(c, "source_"+name)},
		{"proto_ver", "mqtt" + cmp.Or(c.text("proto_ver"), "v4")}, {"clean_start", cmp.Or(c.text("clean_start"), "true")},
		{"bridge_mode", cmp.Or(c.text("bridge_mode"), "false")}, {"verify", settings["ssl.verify"]},
		{"server_name_indication", settings["ssl.server_name_indication"]},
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
	if !isPlain {
		f = changed("it becomes a bridge that passes its messages only to rules, and has its own client ID", "")
	}
	if v.start == nil {
		v.put(s.path, key+"start_type", "manual")
		f.todo = "after shutting down EMQX, run lacewing ctl bridges start for it"
	}
	v.list(inventory.Plugins, s.path, f)
	if len(c.list("static_clientids")) > 0 {
		v.list(inventory.Plugins, s.path+".static_clientids", lostSetting)
	}
	if s.remote.is("no_local") { // here, the connector's actions have connections of their own, so the remote broker cannot tell their messages apart
		v.list(inventory.Plugins, s.path+".no_local", lostSetting)
	}
	if isPlain {
		for _, id := range readers {
			bridged[id] = true
		}
	} else if hasLocal {
		v.addImpliedRule(allRules, "source_"+name, plugins.SourcePrefix+s.id, sqlAction{name: "republish", Action: local})
	}
	return nil
}
