package manifest

import (
	"cmp"
	"context"
	"io"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/getkin/kin-openapi/openapi3"
	"go.yaml.in/yaml/v3"

	"github.com/lacewing-mqtt/lacewing/cli/ctl/apiclient"
	"github.com/lacewing-mqtt/lacewing/config"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
)

const jsonType = "application/json"

// object is a rule, a sink or the like, as decoded JSON.
type object = map[string]any

// collection is a section of named objects. Their fields are those of a request body in the OpenAPI document, so a new
// field needs no code here.
type collection struct {
	section, kind string // such as "sinks" and "sink"
	spec          string // the schema of the request body
	// defaults has the values of omitted fields. Any other omitted field keeps its stored value, so that a file cannot
	// change how a stored statement is interpreted by not knowing an option.
	defaults object
	plugin   string   // the plugin that must be loaded, if any
	usedBy   []string // the sections that the fields of the same names in a stored object refer to
	// exclusive means that a new object may conflict with one that is deleted, so deletions come first.
	exclusive bool

	// These are for objects with settings.
	keys      string                            // the prefix that turns the name of a setting into a configuration key
	address   string                            // the setting that must not change while a secret is kept
	implied   map[string]string                 // settings that the node adds by itself
	normalize func(*cluster, string) normalizer // takes the key

	list  func(*api.APIClient, context.Context, ...api.RequestEditorFn) (*http.Response, error)
	check func(context.Context, *planner, *draft) // reports errors with planner.fail
	// arrange, if set, checks the objects against each other, and adds the changes that must precede theirs.
	arrange func(*planner, *collection, []*draft)
	put     func(context.Context, *cluster, *draft) (*http.Response, error)
	remove  func(*api.APIClient, context.Context, string, ...api.RequestEditorFn) (*http.Response, error) // nil if objects are never pruned

	stored   map[string]object // what the API can change
	readOnly map[string]object // what is defined in the configuration of a node
}

// draft is an object as the file wants it.
type draft struct {
	name     string
	source   *value
	stored   object // nil for a new object
	fields   object // the request body
	settings map[string]string
	// incomplete means that a setting has no usable value, so the object as a whole cannot be checked.
	incomplete bool
	changed    bool
	resend     bool
	details    []string
	phase      phase
	condition  condition // for the request that stores it
}

func (d *draft) body() io.Reader { return strings.NewReader(jsonText(d.fields)) }

// lineFor returns the line of the setting or field with which an error message begins, or else the line of the object.
func (d *draft) lineFor(message string) int {
	first, _, _ := strings.Cut(strings.TrimPrefix(message, "unknown key "), " ")
	first = strings.TrimSuffix(first, ":")
	return cmp.Or(d.source.fields[settingsField].fields[first], d.source.fields[first], d.source).line
}

func (c *collection) name() string { return c.section }

func (c *collection) schema(schemas openapi3.Schemas) *openapi3.Schema {
	return mapOf(withoutName(schemas[c.spec].Value), "The "+c.section+", by name.")
}

func (c *collection) read(ctx context.Context, from *cluster) error {
	c.stored, c.readOnly = map[string]object{}, map[string]object{}
	if c.plugin != "" && !from.loaded[c.plugin] {
		from.warn("the plugin %s%s is not loaded on all nodes, so stored %s may be missing", pluginPrefix, c.plugin, c.section)
	}
	all, err := list[object](ctx, func(ctx context.Context, _ ...api.RequestEditorFn) (*http.Response, error) {
		return c.list(from.Lacewing, ctx)
	})
	for _, o := range all {
		name, _ := o["name"].(string)
		switch o["source"] {
		case "api", nil:
			c.stored[name] = o
			c.addUnits(from, o)
		case "none": // a stream that has messages and no definition
		default:
			c.readOnly[name] = o
		}
	}
	return err
}

// addUnits gives a unit to the durations that the API has accepted as plain milliseconds, which a file does not.
func (c *collection) addUnits(from *cluster, o object) {
	for name, text := range settingsOf(o) {
		key, _, _ := from.defaults.Table().Lookup(c.keys + name)
		if n, err := strconv.ParseFloat(text, 64); key.Type == config.Duration && err == nil && n != 0 {
			o[settingsField].(object)[name] = text + "ms"
		}
	}
}

// definition returns the fields of a stored object that a request can set.
func (c *collection) definition(schemas openapi3.Schemas, stored object) object {
	out := object{}
	for field, v := range stored {
		if field != "name" && schemas[c.spec].Value.Properties[field] != nil {
			out[field] = v
		}
	}
	return out
}

func settingsOf(o object) map[string]string {
	out := map[string]string{}
	all, _ := o[settingsField].(object)
	for key, v := range all {
		out[key], _ = v.(string)
	}
	return out
}

func (c *collection) export(e *exporter) *yaml.Node {
	out := mapping()
	if names := slices.Sorted(maps.Keys(c.readOnly)); len(names) > 0 {
		e.warn("these %s are not exported, because the configuration of a node defines them: %s", c.section, strings.Join(names, ", "))
	}
	for _, name := range slices.Sorted(maps.Keys(c.stored)) {
		if c.stored[name]["deleting"] == true {
			e.warn("%s %s is not exported, because it is being deleted", c.kind, name)
			continue
		}
		fields, n := c.definition(e.schemas, c.stored[name]), mapping()
		if hasSecretInAction(fields) {
			e.warn("%s %s: an action seems to have a secret in its template, and the file contains it; move it to the settings of a sink", c.kind, name)
		}
		for _, field := range fieldOrder(fields) {
			if field == settingsField {
				add(n, field, e.settings(c.kind+" "+name, settingsOf(fields)))
			} else if standard, has := c.defaults[field]; !has || jsonText(standard) != jsonText(fields[field]) {
				add(n, field, plainNode(fields[field]))
			}
		}
		add(out, name, n)
	}
	return out
}

// hasSecretInAction reports whether the template of a rule's action has a secret inside. It cannot be a reference.
func hasSecretInAction(o object) bool {
	actions, _ := o["actions"].([]any)
	return slices.ContainsFunc(actions, func(a any) bool {
		action, _ := a.(object)
		template := showField(action["body"]) + "&" + showField(action["payload"])
		return config.BodyTokens.Mask(template) != template
	})
}

func (c *collection) plan(ctx context.Context, p *planner, want *value) {
	remain := map[string]bool{}
	for name := range c.readOnly {
		remain[name] = true
	}
	p.remain[c.section] = remain
	deletion := phaseDelete
	if c.exclusive {
		deletion = phaseMakeRoom
	}
	for _, name := range slices.Backward(slices.Sorted(maps.Keys(c.stored))) {
		if want != nil && want.fields[name] == nil && c.remove == nil {
			p.warn("the file does not list %s %s, which only this command deletes: lacewing ctl %s delete %[2]s", c.kind, name, c.section)
		} else if want != nil && want.fields[name] == nil {
			for _, section := range c.usedBy {
				users, _ := c.stored[name][section].([]any)
				if p.Prune && len(users) > 0 && p.root.fields[section] == nil {
					p.fail(want.line, "%s %s cannot be deleted, because these %s use it: %s", c.kind, name, section, jsonText(users))
				}
			}
			if p.Prune && hasQueued(c.stored[name]) {
				p.warn("%s %s has queued messages, which remain unsent until a %[1]s has that name again", c.kind, name)
			}
			p.prune(Change{Kind: c.kind, Name: name, phase: deletion, run: func(ctx context.Context) error {
				return apiclient.Do(c.remove(p.Lacewing, ctx, name, ifMatch(showField(c.stored[name]["etag"]))))
			}})
		}
		if want == nil || !p.Prune {
			remain[name] = true
		}
	}
	if want == nil {
		return
	}
	var drafts []*draft
	for _, name := range want.keys {
		remain[name] = true
		if d := c.compareObject(p, name, want.fields[name]); d != nil {
			c.check(ctx, p, d)
			drafts = append(drafts, d)
		}
	}
	if c.arrange != nil {
		c.arrange(p, c, drafts)
	}
	for _, d := range drafts {
		c.planPut(p, d)
	}
}

// hasQueued reports whether a node has queued messages for a stored object.
func hasQueued(o object) bool {
	nodes, _ := o["nodes"].([]any)
	return slices.ContainsFunc(nodes, func(n any) bool {
		state, _ := n.(object)
		return state["queue"] != nil && jsonText(state["queue"]) != "0"
	})
}

// compareObject compares an object of the file with the stored one. It returns nil if the object cannot be stored.
func (c *collection) compareObject(p *planner, name string, v *value) *draft {
	switch {
	case c.readOnly[name] != nil:
		p.fail(v.line, "%s %s is defined in the configuration of a node; remove it there or here", c.kind, name)
		return nil
	case c.plugin != "" && !p.willLoad[c.plugin]:
		p.fail(v.line, "%s %s needs the plugin %s%s; set it to true under plugins", c.kind, name, pluginPrefix, c.plugin)
		return nil
	}
	d := &draft{name: name, source: v, stored: c.stored[name], phase: phasePut, condition: ifAbsent}
	if d.stored != nil || c.plugin != "" && !p.loaded[c.plugin] { // without its plugin, an object that exists is not listed
		d.condition = ifMatch(showField(d.stored["etag"]))
	}
	before := c.definition(p.schemas, d.stored)
	d.fields = maps.Clone(before)
	maps.Copy(d.fields, c.defaults)
	maps.Copy(d.fields, v.plain().(object))
	if text, ok := d.fields["type"].(string); ok { // a choice, as in a configuration file
		d.fields["type"] = strings.ToLower(text)
	}
	for _, field := range fieldOrder(d.fields) {
		if field == settingsField {
			c.compareSettings(p, d)
		} else if was, now := showField(before[field]), showField(d.fields[field]); was != now {
			d.changed = true
			d.details = append(d.details, diffLines(field, was, now)...)
		}
	}
	return d
}

// planPut adds the change that stores an object, unless it is stored already.
func (c *collection) planPut(p *planner, d *draft) {
	change := Change{Kind: c.kind, Name: d.name, Details: d.details, line: d.source.line, phase: d.phase}
	switch {
	case d.stored == nil:
		change.Action = Create
	case d.changed:
		change.Action = Update
	case d.resend:
		change.Action = Resend
	default:
		return
	}
	change.run = func(ctx context.Context) error {
		a, err := apiclient.Fetch[struct{ Warnings []string }](c.put(ctx, p.cluster, d))
		for _, w := range a.Value.Warnings {
			p.warn("%s %s: %s", c.kind, d.name, w)
		}
		return err
	}
	p.changes = append(p.changes, change)
}

// compareSettings completes the settings of d with the stored secrets that the file leaves out.
func (c *collection) compareSettings(p *planner, d *draft) {
	want, stored := d.source.fields[settingsField], settingsOf(d.stored)
	d.settings = map[string]string{}
	d.fields[settingsField] = d.settings
	moved := false
	for _, key := range want.keys {
		s := p.compare(c.kind+" "+d.name+": "+key, c.keys+key, want.fields[key], stored[key], c.normalize(p.cluster, key))
		if s.text != "" {
			d.settings[key] = s.text
		}
		d.incomplete = d.incomplete || s.unresolved
		d.resend = d.resend || s.outcome == hidden
		if s.outcome == differs {
			d.changed, moved = true, moved || key == c.address
			d.details = append(d.details, s.details(key, stored[key])...)
		}
	}
	// Headers are a list, so a file that has some of them has all. A stale one could override a renumbered one.
	pruneHeaders := p.Prune && slices.ContainsFunc(want.keys, isHeader)
	for _, key := range slices.Sorted(maps.Keys(stored)) {
		switch text := stored[key]; {
		case want.fields[key] != nil, text == "":
		case isHeader(key) && (pruneHeaders || slices.ContainsFunc(want.keys, func(k string) bool { return strings.EqualFold(k, key) })):
			d.changed = true
			d.details = append(d.details, diffLines(key, text, "")...)
		case isHeader(key):
			d.settings[key] = text
			p.warn(`%s %s keeps sending %s, which the file does not list; to remove it, set it to ""`, c.kind, d.name, key)
		case isMasked(text) && !isTemplate(key), text == c.implied[key]:
			d.settings[key] = text
		default:
			d.changed = true
			d.details = append(d.details, diffLines(key, text, "")...)
		}
		// The node refuses to send a stored secret to another server. A preview may lack a secret that apply will have.
		if moved && isMasked(d.settings[key]) && (!p.Preview || want.fields[key] == nil) {
			d.incomplete = true
			p.fail(want.fields[c.address].line, `%s %s: the %s changes, so %s must be given again, or set to "" to remove it`, c.kind, d.name, c.address, key)
		}
	}
}

// isTemplate reports whether a setting of a sink is a template that may have a secret inside.
func isTemplate(key string) bool {
	return slices.Contains([]string{"path", "body", "payload", "value"}, key)
}

func isHeader(key string) bool {
	return strings.HasPrefix(key, "header.") || strings.HasPrefix(key, "headers.")
}

// showField returns the value of a field in a form that is equal for values that mean the same. A list has a line for
// each item.
func showField(v any) string {
	switch v := v.(type) {
	case nil:
		return ""
	case string:
		return v
	case []any:
		var lines []string
		for _, item := range v {
			lines = append(lines, showField(item))
		}
		return strings.Join(lines, "\n")
	case object: // the node omits the empty fields of nested objects
		set := maps.Clone(v)
		maps.DeleteFunc(set, func(_ string, field any) bool {
			return slices.Contains([]string{`""`, "false", "{}", "[]"}, jsonText(field))
		})
		return jsonText(set)
	}
	return jsonText(v)
}
