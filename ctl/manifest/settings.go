package manifest

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/getkin/kin-openapi/openapi3"
	"go.yaml.in/yaml/v3"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/ctl/apiclient"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	nodeapi "github.com/lacewing-mqtt/lacewing/gen/node"
	v3 "github.com/lacewing-mqtt/lacewing/gen/v3"
)

// runtimeSettings is the section with the configuration keys that were set at runtime.
//
// The API stores a key either for the cluster, or in the configuration of its plugin on each node. The second way copies
// the plugin's other keys from the node's configuration file. Those copies change nothing, so they are not pruned.
type runtimeSettings struct {
	stored    map[string]override
	effective map[string]string // the values on the responding node
	// inFile has, by plugin, the nodes whose own configuration is known to set one of its keys.
	inFile map[string]map[string]bool
}

// override is the runtime value of a key.
type override struct {
	api.Override        // with its tokens masked
	reported     string // the value as the node shows it
	nodes        int    // that have this value
	perNode      bool   // set for a single node, which takes precedence over the plugin's configuration
	hasValue     bool   // on some node, it is neither empty nor the value that applies without it
	isRedundant  bool   // only some nodes have it, and it changes nothing there
}

func (o override) inPlugin() bool { return o.Scope == config.OriginPlugin.String() }

func (*runtimeSettings) name() string { return settingsField }

func (*runtimeSettings) schema(openapi3.Schemas) *openapi3.Schema {
	return mapOf(openapi3.NewStringSchema(), "Configuration keys that can change at runtime, including the keys of plugins.")
}

func (s *runtimeSettings) read(ctx context.Context, c *cluster) error {
	rows, err := list[api.Override](ctx, c, c.Lacewing.ListOverrides)
	if err != nil {
		return err
	}
	s.stored, s.effective, s.inFile = map[string]override{}, map[string]string{}, map[string]map[string]bool{}
	for _, r := range rows {
		o, seen := s.stored[r.Key]
		if !seen {
			o.Override, o.reported = r, r.Value
			o.Value, o.FileValue = maskTokens(r.Key, r.Value), maskTokens(r.Key, r.FileValue)
		}
		if r.Value == o.reported {
			o.nodes++
		}
		o.perNode = o.perNode || r.Scope == config.OriginNode.String()
		o.hasValue = o.hasValue || r.Value != "" && r.Value != r.FileValue || isMasked(r.Value)
		s.stored[r.Key] = o
		if key, _, _ := c.defaults.Table().Lookup(r.Key); r.FileSource != "" {
			if s.inFile[key.Plugin] == nil {
				s.inFile[key.Plugin] = map[string]bool{}
			}
			s.inFile[key.Plugin][r.Node] = true
		}
	}
	if err := s.markRedundant(ctx, c); err != nil {
		return err
	}
	a, err := apiclient.Fetch[[]nodeapi.EffectiveConfig](c.Control.EffectiveConfigs(ctx))
	for _, r := range a.Value {
		s.effective[r.Key] = r.Value
	}
	return err
}

// markRedundant finds the keys that differ between the nodes only in whether they are stored. Changing one key of a plugin
// on one node can store its defaults there, and drop its empty values.
func (s *runtimeSettings) markRedundant(ctx context.Context, c *cluster) error {
	for name, o := range s.stored {
		if o.nodes == len(c.nodes) || o.hasValue || o.perNode {
			continue
		}
		values := map[string]bool{}
		for _, node := range c.nodes {
			rows, err := c.describe(ctx, node)
			if err != nil {
				return err
			}
			values[findSetting(rows, name).Value] = true
		}
		if len(values) == 1 {
			s.stored[name] = override{Override: api.Override{Scope: o.Scope}, isRedundant: true}
		}
	}
	return nil
}

// findSetting returns the row of a key, or an empty one.
func findSetting(rows []api.DescribedSetting, name string) (row api.DescribedSetting) {
	if i := slices.IndexFunc(rows, func(r api.DescribedSetting) bool { return r.Key == name }); i >= 0 {
		row = rows[i]
	}
	return row
}

func (s *runtimeSettings) export(e *exporter) *yaml.Node {
	values, configured := map[string]string{}, map[string]bool{}
	for _, name := range slices.Sorted(maps.Keys(s.stored)) {
		o := s.stored[name]
		if o.isRedundant {
			continue
		}
		if o.nodes < len(e.nodes) {
			e.warn("setting %s is not exported, because it differs between the nodes", name)
			continue
		}
		values[name] = o.Value
		if key, _, _ := e.defaults.Table().Lookup(name); o.inPlugin() {
			configured[key.Plugin] = true
		}
	}
	// Some defaults, such as an ACL query, are off because the plugin's configuration omits them. The file says so.
	for _, key := range e.defaults.Table().Keys() {
		if o, set := s.stored[key.Name]; key.Sole && configured[key.Plugin] && (!set || o.isRedundant) && !strings.Contains(key.Name, "$") && s.effective[key.Name] == "" {
			values[key.Name] = ""
		}
	}
	return e.settings("", values)
}

// pluginEdit collects the changes to the keys of a plugin, because the plugin must accept them together.
type pluginEdit struct {
	Change
	request api.PluginSettingsChange
}

// settingsPlan is the state of planning the section.
type settingsPlan struct {
	*planner
	*runtimeSettings
	lines map[string]int    // of the keys in the file, by canonical name
	texts map[string]string // the valid values of those keys
	edits map[string]*pluginEdit
	// viaPlugin has the plugins whose keys all go into the plugin's configuration. That would hide a cluster's value, and
	// only that can be set before the plugin is loaded.
	viaPlugin map[string]bool
	// clusterEdits has a changed key of each other plugin.
	clusterEdits map[string]string
	early        map[string]bool // the keys that must change before the others
	reset        map[string]bool // the plugins that lose all their runtime values
}

func (s *runtimeSettings) plan(ctx context.Context, planner *planner, want *value) {
	p := settingsPlan{
		planner: planner, runtimeSettings: s, lines: map[string]int{}, texts: map[string]string{}, edits: map[string]*pluginEdit{},
		viaPlugin: map[string]bool{}, clusterEdits: map[string]string{}, early: map[string]bool{}, reset: map[string]bool{},
	}
	if want != nil {
		p.planKeys(ctx, want)
	}
	p.checkPublicSecrets(ctx)
	p.warnOfIdlePlugins(ctx)
}

func (p settingsPlan) planKeys(ctx context.Context, want *value) {
	for _, written := range want.keys {
		key, name, _ := p.defaults.Table().Lookup(written)
		if key.Plugin != "" && (appOf(key) == "" || !p.loaded[key.Plugin] || !p.willLoad[key.Plugin] || p.stored[name].inPlugin()) {
			p.viaPlugin[key.Plugin] = true
		}
	}
	for _, name := range want.keys {
		p.planKey(name, want.fields[name])
	}
	p.arrangeWatermarks()
	p.planRespelledHeaders()
	p.planUnlisted()
	for i, c := range p.changes {
		if c.Kind == "setting" && p.early[c.Name] {
			p.changes[i].phase = phaseEarlySettings
		}
	}
	for _, plugin := range slices.Sorted(maps.Keys(p.clusterEdits)) {
		var unsent pluginEdit // a value for the cluster turns the samples off by itself
		p.withoutSamples(ctx, plugin, &unsent)
		i := slices.IndexFunc(p.changes, func(c Change) bool { return c.Kind == "setting" && c.Name == p.clusterEdits[plugin] })
		p.changes[i].Details = append(p.changes[i].Details, unsent.Details...)
	}
	for _, plugin := range slices.Sorted(maps.Keys(p.edits)) {
		edit := p.edits[plugin]
		requests := p.withoutSamples(ctx, plugin, edit)
		edit.run = func(ctx context.Context) (err error) {
			for i := 0; i < len(requests) && err == nil; i++ {
				err = apiclient.Do(p.Lacewing.ChangePluginSettings(ctx, edit.Name, requests[i]))
			}
			return err
		}
		p.changes = append(p.changes, edit.Change)
	}
}

// withoutSamples returns the requests for an edit. In a configuration file, any key of a plugin turns off its sample
// requests and queries (see config.Key.Sole), whereas the API keeps them. So the requests turn off those that a node has.
func (p settingsPlan) withoutSamples(ctx context.Context, plugin string, edit *pluginEdit) (requests []api.PluginSettingsChange) {
	if !slices.ContainsFunc(p.defaults.Table().Keys(), func(k config.Key) bool { return k.Sole && k.Plugin == plugin }) {
		return []api.PluginSettingsChange{edit.request}
	}
	for _, node := range p.nodes {
		rows, err := p.describe(ctx, node)
		if err != nil {
			p.fail(edit.line, "%v", err)
		}
		request := api.PluginSettingsChange{Node: node, Set: map[string]string{}, Unset: edit.request.Unset}
		maps.Copy(request.Set, edit.request.Set)
		for _, row := range rows {
			key, _, _ := p.defaults.Table().Lookup(row.Key)
			isOn := row.Value != "" && row.Value != "false"
			if _, given := edit.request.Set[row.Key]; given || !key.Sole || key.Plugin != plugin || row.Origin != config.OriginDefault.String() {
				continue
			}
			if !isOn {
				if key.Type == config.SecretT && len(request.Unset) > 0 { // it would return if no other key were left
					request.Set[row.Key] = ""
				}
				continue
			}
			request.Set[row.Key] = ""
			if line := diffLines(row.Key, row.Value, "")[0]; !slices.Contains(edit.Details, line) {
				edit.Action, edit.Details = Update, append(edit.Details, line)
			}
		}
		requests = append(requests, request)
	}
	// One request for all nodes changes none of them if one is down or rejects the values.
	if !slices.ContainsFunc(requests, func(r api.PluginSettingsChange) bool { return !maps.Equal(r.Set, requests[0].Set) }) {
		requests = requests[:1]
		requests[0].Node = ""
	}
	return requests
}

// arrangeWatermarks checks each pair of watermarks, and orders its changes so that the low one never exceeds the high one.
func (p settingsPlan) arrangeWatermarks() {
	fraction := func(name, text string) float64 {
		with, _ := p.defaults.With(config.Overrides{Cluster: map[string]string{name: text}}) // the values are valid
		return with.Float(name)
	}
	for _, pair := range config.Watermarks {
		var now, next [2]float64
		for i, name := range pair {
			text := cmp.Or(p.texts[name], p.effective[name])
			if o := p.stored[name]; p.Prune && p.lines[name] == 0 && o.nodes == len(p.nodes) {
				text = o.FileValue
			}
			now[i], next[i] = fraction(name, p.effective[name]), fraction(name, text)
		}
		if line := cmp.Or(p.lines[pair[0]], p.lines[pair[1]]); next[0] > next[1] && line > 0 {
			p.fail(line, "%s must not be greater than %s", pair[0], pair[1])
		}
		if next[0] > now[1] {
			p.early[pair[1]] = true
		} else if next[1] < now[0] {
			p.early[pair[0]] = true
		}
	}
}

func (p settingsPlan) edit(plugin string, line int) *pluginEdit {
	if p.edits[plugin] == nil {
		p.edits[plugin] = &pluginEdit{
			Change{Action: Resend, Kind: "settings of plugin", Name: pluginPrefix + plugin, line: line, phase: phaseSettings},
			api.PluginSettingsChange{Set: map[string]string{}},
		}
	}
	return p.edits[plugin]
}

func (p settingsPlan) planKey(written string, v *value) {
	key, name, known := p.defaults.Table().Lookup(written)
	app, o := appOf(key), p.stored[name]
	forCluster := app != "" && !p.viaPlugin[key.Plugin]
	switch {
	case !known:
		p.fail(v.line, "unknown key %q; to see all keys, run: lacewing ctl config list --all", written)
		return
	case p.lines[name] > 0:
		p.fail(v.line, "%s is already set on line %d, under another name", written, p.lines[name])
		return
	case app == "" && key.Plugin == "":
		p.fail(v.line, "%s cannot be set at runtime; set it in the configuration file of each node", written)
		return
	case forCluster && !p.hasInstance(key, name):
		p.fail(v.line, "%s belongs to a zone or listener that the node's configuration does not have", written)
		return
	}
	p.lines[name] = v.line
	s := p.compare(written, written, v, o.Value, func(text string) (string, string, error) {
		if forCluster {
			return p.normalizeSetting(app, written, text)
		}
		return p.normalizePluginSetting(key.Plugin, written, text)
	})
	p.texts[name] = s.text
	// Some node lacks the value. That does not matter for an empty value that would have no effect.
	if o.nodes < len(p.nodes) && (s.text != "" || o.nodes > 0 || p.effective[name] != "" && (forCluster || p.storesEmpty(key.Plugin, name))) {
		s.outcome = differs
	}
	if s.outcome == same {
		return
	}
	if isMasked(s.text) && !s.unresolved && o.nodes < len(p.nodes) && !p.Preview {
		p.fail(v.line, "%s: some nodes lack this secret, as a new node does; give its value, and omit --keep-secrets", written)
	}
	if s.text == o.Value { // the node would not recognize a token that only this package has masked
		s.text = o.reported
	}
	change := Change{Action: Resend, Kind: "setting", Name: name, line: v.line, phase: phaseSettings}
	if s.outcome == differs {
		change.Action, change.Details = Update, s.details(name, o.Value)
		if change.Details == nil {
			change.Details = []string{"~ " + name + ": only some nodes have this value"}
		}
	}
	if forCluster {
		if key.Plugin != "" {
			p.clusterEdits[key.Plugin] = name
		}
		change.run = func(ctx context.Context) error {
			return apiclient.Do(p.V3.UpdateConfig(ctx, app, v3.ConfigChange{Key: name, Value: s.text}))
		}
		p.changes = append(p.changes, change)
		return
	}
	if o.perNode {
		p.fail(v.line, "%s was set for a single node; first run: lacewing ctl config unset %[1]s", name)
	}
	edit := p.edit(key.Plugin, v.line)
	edit.request.Set[name] = s.text
	if s.outcome == differs {
		edit.Action, edit.Details = Update, append(edit.Details, change.Details...)
	}
}

// planUnlisted prunes the runtime values that the file does not list.
func (p settingsPlan) planUnlisted() {
	keptPlugins, listedGroups := map[string]bool{}, map[string]bool{}
	for name := range p.lines {
		key, _, _ := p.defaults.Table().Lookup(name)
		keptPlugins[key.Plugin], listedGroups[groupOf(name)] = true, true
	}
	for name, o := range p.stored {
		if key, _, _ := p.defaults.Table().Lookup(name); o.nodes < len(p.nodes) {
			keptPlugins[key.Plugin] = true // not all of its keys are pruned
		}
	}
	unset := func(kind, name string, params *api.UnsetOverrideParams, details []string) {
		change := Change{Kind: kind, Name: name, Details: details, phase: phaseUnset}
		change.run = func(ctx context.Context) error {
			a, err := apiclient.Fetch[api.OverrideUnset](p.Lacewing.UnsetOverride(ctx, params))
			p.warnIfPending(change, a.Value.PendingNodes)
			return err
		}
		p.prune(change)
	}
	wholePlugins := map[string][]string{}
	for _, name := range slices.Sorted(maps.Keys(p.stored)) {
		o := p.stored[name]
		key, _, _ := p.defaults.Table().Lookup(name)
		details := diffLines(name, o.Value, o.FileValue)
		if details == nil && isMasked(o.Value) {
			details = diffLines(name, o.Value, "")
		}
		switch {
		case p.lines[name] > 0, o.nodes < len(p.nodes): // export omits what differs between nodes
		case p.respelling(name) != "": // see planRespelledHeaders
		case isMasked(o.Value) && listedGroups[groupOf(name)] && !isHeaderKey(key): // an unchanged secret may be left out
			if key.Type != config.SecretT {
				p.warn(`%s has a secret inside and stays, although the file does not list it; to remove it, set it to ""`, name)
			}
		case key.Sole && o.inPlugin() && o.FileSource == "" && !o.perNode && keptPlugins[key.Plugin]: // off, not the sample
			if o.Value != "" && p.Prune {
				edit := p.edit(key.Plugin, 0)
				edit.Action, edit.Details = Update, append(edit.Details, diffLines(name, o.Value, "")...)
				edit.request.Set[name] = ""
			} else if o.Value != "" {
				p.prune(Change{Kind: "setting", Name: name})
			}
		case o.inPlugin() && !o.Conflict && (o.FileSource != "" || o.Value == o.FileValue && !isMasked(o.Value)): // a copy
		case key.Plugin != "" && !keptPlugins[key.Plugin]:
			wholePlugins[key.Plugin] = append(wholePlugins[key.Plugin], details...)
		case p.Prune && o.inPlugin() && o.FileSource == "" && !o.perNode:
			edit := p.edit(key.Plugin, 0)
			edit.Action, edit.Details = Update, append(edit.Details, details...)
			edit.request.Unset = append(edit.request.Unset, name)
		default:
			unset("setting", name, &api.UnsetOverrideParams{Key: &name}, details)
		}
	}
	for _, plugin := range slices.Sorted(maps.Keys(wholePlugins)) {
		p.reset[plugin] = p.Prune
		unset("settings of plugin", pluginPrefix+plugin, &api.UnsetOverrideParams{Plugin: &plugin}, append(wholePlugins[plugin], p.returningSamples(plugin)...))
	}
}

// isHeaderKey reports whether the last level of a key is the name of an HTTP header.
func isHeaderKey(key config.Key) bool {
	return strings.HasSuffix(key.Name, ".header.$name") || strings.HasSuffix(key.Name, ".headers.$name")
}

// respelling returns the key of the file that names the same header as name in another letter case, or "".
func (p settingsPlan) respelling(name string) string {
	if key, _, _ := p.defaults.Table().Lookup(name); isHeaderKey(key) {
		for other := range p.lines {
			if other != name && strings.EqualFold(other, name) {
				return other
			}
		}
	}
	return ""
}

// planRespelledHeaders removes the other spellings of the file's headers, even without Prune, because one could take precedence.
func (p settingsPlan) planRespelledHeaders() {
	values := maps.Clone(p.effective)
	for name, o := range p.stored {
		values[name] = cmp.Or(o.Value, values[name])
	}
	for _, name := range slices.Sorted(maps.Keys(p.lines)) {
		if other := p.respelling(name); other > name && p.texts[name] != "" && p.texts[other] != "" {
			p.fail(p.lines[name], "%s is also set on line %d, in another letter case", name, p.lines[other])
		}
	}
	for _, name := range slices.Sorted(maps.Keys(values)) {
		if other := p.respelling(name); other != "" && p.lines[name] == 0 && values[name] != "" {
			key, _, _ := p.defaults.Table().Lookup(name)
			edit := p.edit(key.Plugin, p.lines[other])
			edit.Action, edit.Details = Update, append(edit.Details, diffLines(name, values[name], "")...)
			edit.request.Unset = append(edit.request.Unset, name)
		}
	}
}

// returningSamples describes the samples of a plugin that are off only because its other keys have runtime values.
func (p settingsPlan) returningSamples(plugin string) (details []string) {
	if len(p.inFile[plugin]) > 0 {
		return nil
	}
	for _, key := range p.defaults.Table().Keys() {
		if _, stored := p.stored[key.Name]; key.Sole && key.Plugin == plugin && !stored {
			details = append(details, diffLines(key.Name, "", p.defaults.Raw(key.Name))...)
		}
	}
	return details
}

// hasInstance reports whether the zone or listener in the name of a key exists. It is true for other keys.
func (p settingsPlan) hasInstance(key config.Key, name string) bool {
	before, _, isPattern := strings.Cut(key.Name, "$")
	if !isPattern {
		return true
	}
	instance, _, _ := strings.Cut(strings.TrimPrefix(name, before), ".")
	for other := range p.effective {
		if strings.HasPrefix(other+".", before+instance+".") {
			return true
		}
	}
	return false
}

// groupOf returns a key without its last level.
func groupOf(name string) string { return name[:strings.LastIndex(name, ".")+1] }

// storesEmpty reports whether the configuration of a plugin stores an empty value for a key, instead of omitting the key.
func (c *cluster) storesEmpty(plugin, name string) bool {
	set, _ := c.defaults.CheckPlugin(plugin, map[string]string{name: ""}) // an empty value is never an error
	return len(set) > 0
}

// appOf returns the application name under which the API sets a key for the cluster, or "" if it cannot.
func appOf(key config.Key) string {
	switch {
	case !key.Hot:
		return ""
	case key.App == "" && len(key.V2) > 0:
		return key.V2[0].App
	}
	return key.App
}

// normalizeSetting is the normalizer of a key that is stored for the cluster.
func (c *cluster) normalizeSetting(app, name, text string) (stored, shown string, err error) {
	with, err := c.defaults.With(config.Overrides{Cluster: map[string]string{name: text}}) // creates the key's zone
	if err == nil {
		name, stored, err = with.Update(app, name, text)
	}
	if err != nil {
		return "", "", reasonOf(err)
	}
	return stored, c.mask(name, stored), nil
}

// normalizePluginSetting is the normalizer of a key that is stored in the configuration of a plugin.
func (c *cluster) normalizePluginSetting(plugin, name, text string) (stored, shown string, err error) {
	set, err := c.defaults.CheckPlugin(plugin, map[string]string{name: text})
	for canonical, stored := range set {
		return stored, c.mask(canonical, stored), nil
	}
	return "", "", reasonOf(err)
}

// mask returns a valid value as the node shows it.
func (c *cluster) mask(name, text string) string {
	if text == "" {
		return ""
	}
	with, err := c.defaults.With(config.Overrides{Plugin: map[string]string{name: text}})
	if err != nil {
		return config.Stars
	}
	return maskTokens(name, with.Raw(name))
}

// reasonOf removes the source and the key from an error of package config.
func reasonOf(err error) error {
	if fault, ok := errors.AsType[*config.Fault](err); ok {
		return errors.New(fault.Reason)
	}
	return err
}
