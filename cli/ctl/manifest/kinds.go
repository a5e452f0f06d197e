package manifest

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"strings"

	"github.com/lacewing-mqtt/lacewing/cli/ctl/apiclient"
	"github.com/lacewing-mqtt/lacewing/config"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/internal/lazyregexp"
	"github.com/lacewing-mqtt/lacewing/internal/rulesql"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/bridge"
	ruleengine "github.com/lacewing-mqtt/lacewing/plugins/rules"
)

// sinkKeys turns the name of a setting of a sink into a configuration key.
const sinkKeys = "sink.s."

func sinks() *collection {
	return &collection{
		section: "sinks", kind: "sink", spec: "SinkSpec", defaults: object{"description": ""}, keys: sinkKeys, address: "url", usedBy: []string{"rules"},
		normalize: func(_ *cluster, key string) normalizer {
			return func(text string) (string, string, error) {
				return text, ruleengine.Sink{Settings: map[string]string{key: text}}.Redacted().Settings[key], nil
			}
		},
		list: (*api.APIClient).ListSinks, remove: (*api.APIClient).DeleteSink, check: checkSink,
		put: func(ctx context.Context, c *cluster, d *draft) (*http.Response, error) {
			return c.Lacewing.PutSinkWithBody(ctx, d.name, jsonType, d.body(), d.condition)
		},
	}
}

// checkSink validates a sink. Only the node can read its certificate files, and the operation that does so also connects
// to the sink's server.
func checkSink(ctx context.Context, p *planner, d *draft) {
	if d.incomplete || !d.changed && !d.resend {
		return
	}
	sink := ruleengine.Sink{Name: d.name, Description: showField(d.fields["description"]), Settings: map[string]string{"type": showField(d.fields["type"])}}
	hasFiles := false
	for key, text := range d.settings {
		switch {
		case key == "type":
			p.fail(d.lineFor(key), "sink %s: type belongs beside the settings, not among them", d.name)
		case strings.HasSuffix(key, "file") && p.defaults.Has(sinkKeys+key):
			hasFiles = true
		case key == "url": // a masked part stands for a stored secret, which the node fills in
			sink.Settings[key] = strings.ReplaceAll(text, config.Stars, "secret")
		case text != config.Stars:
			sink.Settings[key] = text
		}
	}
	err := ruleengine.CheckSink(sink)
	if err == nil && hasFiles && !p.Preview {
		err = apiclient.Do(p.Lacewing.TestSink(ctx, api.SinkSpec{Name: &d.name, Type: sink.Settings["type"], Settings: d.settings}))
	}
	if err != nil {
		p.fail(d.lineFor(err.Error()), "sink %s: %s", d.name, p.hideSecrets(err))
	}
}

func bridges() *collection {
	return &collection{
		section: "bridges", kind: "bridge", spec: "NewBridge", plugin: plugins.BridgePlugin, keys: "bridge.b.", address: "address",
		implied:   map[string]string{"clean_start": "false", "verify": "verify_peer"},
		normalize: normalizeBridgeSetting,
		list:      (*api.APIClient).ListBridges, remove: (*api.APIClient).DeleteBridge, check: checkBridge,
		put: func(ctx context.Context, c *cluster, d *draft) (*http.Response, error) {
			// A bridge that exists was not listed if its plugin has only just been loaded.
			err := apiclient.Do(c.Lacewing.GetBridge(ctx, d.name))
			if r := apiclient.Refused(err); r == nil || r.Status != http.StatusNotFound || d.stored != nil {
				return c.Lacewing.UpdateBridgeWithBody(ctx, d.name, jsonType, d.body(), d.condition)
			}
			named := maps.Clone(d.fields)
			named["name"] = d.name
			return c.Lacewing.CreateBridgeWithBody(ctx, jsonType, strings.NewReader(jsonText(named)))
		},
	}
}

func normalizeBridgeSetting(c *cluster, key string) normalizer {
	return func(text string) (stored, shown string, err error) {
		full := "bridge.b." + key
		if _, canonical, known := c.defaults.Table().Lookup(full); !known {
			return "", "", errors.New("a bridge has no such setting")
		} else if canonical != full {
			return "", "", fmt.Errorf("use the name %s", strings.TrimPrefix(canonical, "bridge.b."))
		}
		stored, shown, err = c.normalizePluginSetting(plugins.BridgePlugin, full, text)
		// The node shows an address without its login and its query.
		if key == "address" && strings.ContainsAny(stored, "@?") {
			shown = bridge.MaskAddress(stored)
		}
		return stored, shown, err
	}
}

var bridgeName = lazyregexp.New(`^[A-Za-z0-9_-]{1,64}$`)

// checkBridge validates a bridge. Only the node can check its certificate files, and the operation that does
// so also connects to the remote broker.
func checkBridge(ctx context.Context, p *planner, d *draft) {
	// A masked address has been accepted before.
	values := maps.Clone(d.settings)
	if isMasked(values["address"]) {
		values["address"] = "stored"
	}
	switch err := bridge.Check(p.defaults, d.name, values); {
	case !bridgeName().MatchString(d.name) || d.name == "test":
		p.fail(d.source.line, "invalid bridge name %q: use up to 64 letters, digits, underscores and hyphens; the name test is reserved", d.name)
	case d.incomplete:
	case d.settings["address"] == "":
		p.fail(d.source.line, "bridge %s needs the setting address", d.name)
	case err != nil:
		p.fail(d.lineFor(strings.TrimPrefix(err.Error(), "bridge."+d.name+".")), "bridge %s: %s", d.name, p.hideSecrets(err))
	case d.changed && !p.Preview && p.loaded[plugins.BridgePlugin]:
		a, err := apiclient.Fetch[api.BridgeTestResult](p.Lacewing.TestBridge(ctx, api.BridgeTest{Name: &d.name, Settings: d.settings}))
		if err != nil {
			p.fail(d.lineFor(err.Error()), "bridge %s: %s", d.name, p.hideSecrets(err))
		} else if a.Value.Error != nil {
			p.warn("bridge %s cannot connect at the moment: %s", d.name, p.hideSecrets(errors.New(*a.Value.Error)))
		}
	}
}

func rules() *collection {
	return &collection{
		section: "rules", kind: "rule", spec: "RuleSpec", defaults: object{"enabled": true, "description": "", "actions": []any{}},
		list: (*api.APIClient).ListRules, remove: (*api.APIClient).DeleteRule, check: checkRule,
		put: func(ctx context.Context, c *cluster, d *draft) (*http.Response, error) {
			return c.Lacewing.PutRuleWithBody(ctx, d.name, jsonType, d.body(), d.condition)
		},
	}
}

// defaultDialect is the dialect of a new rule that names none.
const defaultDialect = 5

func checkRule(_ context.Context, p *planner, d *draft) {
	// The stored form of a rule has the API's names for everything that can be invalid.
	rule := ruleengine.Rule{Name: d.name, Dialect: defaultDialect}
	err := json.NewDecoder(d.body()).Decode(&rule)
	if err == nil && d.changed {
		err = ruleengine.CheckRule(rule)
	}
	if syntax, ok := errors.AsType[*rulesql.SyntaxError](err); ok {
		p.fail(d.source.fields["sql"].lineOf(syntax.Line), "rule %s: %s (line %d, column %d of the statement)", d.name, syntax.Message, syntax.Line, syntax.Column)
	} else if err != nil {
		p.fail(d.source.line, "rule %s: %s", d.name, p.hideSecrets(err))
	}
	for i, a := range rule.Actions {
		if a.Type == ruleengine.ActionSink && a.Sink != "" && !p.remain["sinks"][a.Sink] {
			p.fail(d.source.fields["actions"].items[i].line, "rule %s: sink %s is not defined; add it under sinks", d.name, a.Sink)
		}
	}
}
