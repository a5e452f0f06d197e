package connectors

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/internal/emqxsink"
	"github.com/lacewing-mqtt/lacewing/internal/lazyregexp"
	"github.com/lacewing-mqtt/lacewing/plugins/rules"
)

// Document is a connector or an action of EMQX 5.
type Document = emqxsink.Document

// DocumentID returns the TYPE:NAME of a connector or an action.
func DocumentID(d Document) string { return d.Text("type") + ":" + d.Text("name") }

var documentName = lazyregexp.New(`^[A-Za-z0-9][\w-]{0,99}$`)

// checkDocument refuses what a sink cannot do, and what decides where messages go. Fields that only tune EMQX are stored and ignored.
func checkDocument(d Document) error {
	if !documentName().MatchString(d.Text("name")) {
		return errors.New("name must have up to 100 letters, digits, hyphens and underscores, and start with a letter or a digit")
	}
	params, _ := d["parameters"].(map[string]any)
	isSet := func(v any) bool { return v != nil && !slices.Contains([]string{"", "[]"}, fmt.Sprint(v)) }
	switch {
	case d.Text("enable") == "false":
		return errors.New("enable must be true; to send nothing, disable the rule")
	case isSet(d["local_topic"]):
		return errors.New("local_topic is not supported; create a rule that selects the topic")
	case isSet(d["fallback_actions"]), isSet(d["static_clientids"]), isSet(params["kafka_headers"]), isSet(params["kafka_ext_headers"]):
		return errors.New("fallback_actions, static_clientids and Kafka's headers are not supported")
	}
	return nil
}

// sinkOf translates an action with its connector, and checks the result.
func sinkOf(connector, action Document) (rules.Sink, error) {
	settings, err := emqxsink.Settings(action.Text("type"), action.Text("name"), connector, action.At("parameters"))
	if ssl := connector.At("ssl"); err == nil {
		err = emqxsink.AddTLS(settings, ssl, ssl.Text("verify") == "verify_peer")
	}
	if err != nil {
		return rules.Sink{}, err
	}
	emqxsink.Finish(settings)
	sink := rules.Sink{Name: DocumentID(action), Description: action.Text("description"), Settings: settings, EMQXAction: action}
	return sink, rules.CheckSink(sink)
}

// exampleSink translates a connector with an action that is valid for every type.
func exampleSink(connector Document) (rules.Sink, error) {
	if connector.Text("url")+connector.Text("server")+connector.Text("bootstrap_hosts") == "" { // PostgreSQL would use a Unix socket
		return rules.Sink{}, errors.New("the connector needs the field url, server or bootstrap_hosts")
	}
	params := map[string]any{"topic": "t", "sql": "INSERT INTO t (a) VALUES (${a})", "write_syntax": "m a=${a}"}
	return sinkOf(connector, Document{"type": connector["type"], "name": connector["name"], "parameters": params})
}

// publicHeaders are the headers that EMQX's dashboard adds. Any other may be a secret.
var publicHeaders = []string{"content-type", "accept", "cache-control", "connection", "keep-alive"}

// maskField masks a field as the setting of a sink with the same name.
func maskField(path []string, text string) string {
	key := path[len(path)-1]
	if slices.Contains(path[:len(path)-1], "headers") {
		if slices.Contains(publicHeaders, strings.ToLower(key)) {
			return text
		}
		key = "password"
	} else if key == "keyfile" {
		key = "password"
	}
	return rules.Sink{Settings: map[string]string{key: text}}.Redacted().Settings[key]
}

func masked(d Document) Document { return d.MapStrings(maskField) }

func hasSecrets(d Document) bool { return !reflect.DeepEqual(masked(d), d) }

// withSecretsOf returns d with the secrets of stored in place of their masks. stored is nil if the secrets were given for another server.
func withSecretsOf(d, stored Document) (_ Document, err error) {
	d = d.MapStrings(func(path []string, text string) string {
		if !strings.Contains(text, config.Stars) {
			return text
		}
		old := stored.Lookup(path)
		if maskField(path, old) != text {
			err = fmt.Errorf("%.100s is masked, and no value is stored for this server; enter it in place of %s", strings.Join(path, "."), config.Stars)
		}
		return old
	})
	return d, err
}

// isSameServer reports whether the secrets of one connector may be sent with another. Either may be masked.
func isSameServer(a, b Document) bool {
	server := func(d Document) [3]string {
		address := maskField([]string{"url"}, d.Text("url")) + " " + d.Text("server") + " " + d.Text("bootstrap_hosts")
		return [3]string{address, cmp.Or(d.At("ssl").Text("enable"), "false"), cmp.Or(d.At("ssl").Text("verify"), "verify_none")}
	}
	return server(a) == server(b)
}

// identified returns d under an ID, without the fields that only a response has.
func identified(d Document, id string) Document {
	out := Document{"enable": true}
	maps.Copy(out, d)
	for _, name := range []string{"status", "status_reason", "node_status", "actions", "rules"} {
		delete(out, name)
	}
	kind, name, _ := strings.Cut(id, ":")
	out["type"], out["name"] = kind, name
	return out
}
