package manifest

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"net/http"
	"path/filepath"
	"slices"
	"strings"

	"github.com/getkin/kin-openapi/openapi3"
	"go.yaml.in/yaml/v3"

	"github.com/lacewing-mqtt/lacewing/cli/ctl/apiclient"
	"github.com/lacewing-mqtt/lacewing/config"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
)

// runtimeSettings is the section with the configuration keys that were set at runtime.
//
// Earlier releases stored copies of all keys of a plugin on each node. Those copies change nothing, so they are not pruned.
type runtimeSettings struct {
	stored    map[string]override
	imported  map[string]override // the values of lacewing migrate, which are never pruned
	effective map[string]string   // the values on the responding node
	// inFile has, by plugin, the nodes whose own configuration is known to set one of its keys.
	inFile map[string]map[string]bool
}

// override is the runtime value of a key.
type override struct {
	api.Override        // with its tokens masked
	reported     string // the value as the node shows it
	nodes        int    // that have this value
	hasValue     bool   // on some node, it is neither empty nor the value that applies without it
	isRedundant  bool   // only some nodes have it, and it changes nothing there
	isMoved      bool   // it is an address that needs the file which defines its listener
	// exceptions names the nodes whose own value takes the place of the cluster's. They count among nodes.
	exceptions []string
}

func (o override) inPlugin() bool { return o.Scope == config.OriginPlugin.String() }

func (*runtimeSettings) name() string { return settingsField }

func (*runtimeSettings) schema(openapi3.Schemas) *openapi3.Schema {
	return mapOf(openapi3.NewStringSchema(), "Configuration keys that can change at runtime, including the keys of plugins.")
}

func (s *runtimeSettings) read(ctx context.Context, c *cluster) error {
	all, err := apiclient.Fetch[api.Overrides](c.Lacewing.ListOverrides(ctx))
	if err != nil {
		return err
	}
	rows := all.Value.Items
	s.stored, s.effective, s.inFile = map[string]override{}, map[string]string{}, map[string]map[string]bool{}
	s.imported = map[string]override{}
	for _, r := range rows {
		if r.Imported {
			o := override{Override: r, reported: r.Value, nodes: s.imported[r.Key].nodes + 1}
			o.Value = maskTokens(r.Key, r.Value)
			s.imported[r.Key] = o
			continue
		}
		if r.Inherited { // it comes from a file, and apply would turn it into a command
			continue
		}
		o, seen := s.stored[r.Key]
		if !seen {
			o.Override, o.reported = r, r.Value
			o.Value, o.FileValue = maskTokens(r.Key, r.Value), maskTokens(r.Key, r.FileValue)
		}
		if r.Value == o.reported {
			o.nodes++
		}
		o.hasValue = o.hasValue || r.Value != "" && r.Value != r.FileValue || isMasked(r.Value)
		s.stored[r.Key] = o
		if key, _, _ := c.defaults.Table().Lookup(r.Key); r.FileSource != "" {
			if s.inFile[key.Plugin] == nil {
				s.inFile[key.Plugin] = map[string]bool{}
			}
			s.inFile[key.Plugin][r.Node] = true
		}
	}
	if all.Value.Cluster != nil {
		s.separateScopes(c, rows, *all.Value.Cluster)
	}
	if err := s.markRedundant(ctx, c); err != nil {
		return err
	}
	self, err := c.Name(ctx)
	if err != nil {
		return err
	}
	described, err := c.describe(ctx, self)
	for _, r := range described {
		if r.Key != r.Pattern { // otherwise it is a template
			s.effective[r.Key] = r.Value
		}
	}
	return err
}

// markRedundant finds the keys that differ between the nodes only in whether they are stored.
func (s *runtimeSettings) markRedundant(ctx context.Context, c *cluster) error {
	for name, o := range s.stored {
		if o.nodes == len(c.nodes) || o.hasValue {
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
			s.stored[name] = override{Scope: o.Scope, isRedundant: true}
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
			e.warn("setting %s is not exported, because it differs between the nodes, or was set for single nodes", name)
			continue
		}
		values[name] = o.Value
		if len(o.exceptions) > 0 {
			e.warn("setting %s is exported with the cluster's value, and not with that of %s", name, strings.Join(o.exceptions, ", "))
		}
		if key, _, _ := e.defaults.Table().Lookup(name); key.Plugin != "" {
			configured[key.Plugin] = true
		}
	}
	s.exportImported(e, values)
	// Some defaults, such as an ACL query, are off because the plugin's configuration omits them. The file says so.
	for _, key := range e.defaults.Table().Keys() {
		if o, set := s.stored[key.Name]; key.Sole && configured[key.Plugin] && (!set || o.isRedundant) && !strings.Contains(key.Name, "$") && s.effective[key.Name] == "" {
			values[key.Name] = ""
		}
	}
	s.warnOfOmittedGuards(e, values)
	e.moved, e.declared = s.findMoved(e.cluster, values), s.findUndefined(e.cluster, values)
	return e.settings("", values)
}

// exportImported adds the imported settings that apply can set to values.
func (s *runtimeSettings) exportImported(e *exporter, values map[string]string) {
	var omitted []string
	for _, name := range slices.Sorted(maps.Keys(s.imported)) {
		o := s.imported[name]
		key, _, _ := e.defaults.Table().Lookup(name)
		isCopy := config.NamesInputFile(name) && filepath.Base(filepath.Dir(o.Value)) == config.ImportedSource
		if _, isStored := s.stored[name]; isStored || isCopy || o.nodes < len(e.nodes) || !key.Hot && key.Plugin == "" {
			omitted = append(omitted, name)
		} else {
			values[name] = o.Value
		}
	}
	if len(omitted) > 0 {
		e.warn("these imported settings are not exported, because they name a file in the data directory, need a restart, or differ between the nodes: %s; "+
			"to see their values, run: lacewing ctl config overrides", strings.Join(omitted, ", "))
	}
}

// jointEdit collects changes that must be accepted together, such as those to the keys of one plugin.
type jointEdit struct {
	Change
	request api.OverridesChange
}

// settingsPlan is the state of planning the section.
type settingsPlan struct {
	*planner
	*runtimeSettings
	lines map[string]int    // of the keys in the file, by canonical name
	texts map[string]string // the valid values of those keys
	edits map[string]*jointEdit
	// listeners has the keys of MQTT listeners and of their new zones, so that no listener opens with only some of them.
	listeners *jointEdit
	// trial has the changes of the broker's other guards, in whose presence the listeners are tried.
	trial *api.OverridesChange
	given map[string]string // the values of the file, as they are written
	early map[string]bool   // the keys that must change before the others
	reset map[string]bool   // the plugins that lose all their runtime values

	moved, declared []string // the items of those sections
}

func (s *runtimeSettings) plan(ctx context.Context, planner *planner, want *value) {
	p := settingsPlan{
		planner: planner, runtimeSettings: s, lines: map[string]int{}, texts: map[string]string{}, edits: map[string]*jointEdit{},
		early: map[string]bool{}, reset: map[string]bool{}, given: map[string]string{}, trial: &api.OverridesChange{Set: map[string]string{}},
		listeners: &jointEdit{Change{Action: Update, Kind: "listeners", phase: phaseListeners}, api.OverridesChange{Set: map[string]string{}}},
	}
	p.moved, p.declared = p.listed(movedField), p.listed(declaredField)
	if want != nil {
		p.planKeys(ctx, want)
	}
	p.warnOfIdlePlugins(ctx)
}

func (p settingsPlan) planKeys(ctx context.Context, want *value) {
	for _, name := range want.keys {
		p.given[name] = want.fields[name].text()
	}
	for _, name := range want.keys {
		p.planKey(name, want.fields[name])
	}
	p.tryACLFile(ctx)
	p.arrangeWatermarks()
	p.planRespelledHeaders()
	p.planUnlisted()
	for i, c := range p.changes {
		if c.Kind == "setting" && p.early[c.Name] {
			p.changes[i].phase = phaseEarlySettings
		}
	}
	for _, plugin := range slices.Sorted(maps.Keys(p.edits)) {
		edit := p.edits[plugin]
		p.showEndingSamples(ctx, plugin, edit)
		edit.run = p.send(edit.Change, edit.request)
		p.changes = append(p.changes, edit.Change)
	}
	if edit := p.listeners; len(edit.request.Set)+len(edit.request.Unset) > 0 {
		edit.request.Moved, edit.request.Declared = p.moved, p.declared
		p.tryListeners(ctx)
		send := p.send(edit.Change, edit.request)
		edit.run = func(ctx context.Context) error { return send(apiclient.WithWarn(ctx, p.passOnWarning)) }
		p.changes = append(p.changes, edit.Change)
	}
}

// tryACLFile has the nodes read a new ACL file. As for listeners, a preview only warns.
func (p settingsPlan) tryACLFile(ctx context.Context) {
	path, changes := p.trial.Set[config.ACLFileKey]
	if !changes {
		return
	}
	_, err := p.TryOverrides(ctx, api.OverridesChange{Set: map[string]string{config.ACLFileKey: path}})
	if refusal := apiclient.Refused(err); refusal == nil || refusal.Status != http.StatusConflict {
		return // a node that cannot try the change still checks it when it is made
	}
	delete(p.trial.Set, config.ACLFileKey) // the trial of the listeners would repeat the error
	if p.Preview {
		p.warn("%s: apply would fail now: %s", config.ACLFileKey, trialReason(err))
	} else {
		p.fail(p.lines[config.ACLFileKey], "%s: %s", config.ACLFileKey, trialReason(err))
	}
}

// send returns the function that carries out a change.
func (p settingsPlan) send(change Change, request api.OverridesChange) func(context.Context) error {
	request.Force, request.KeepExceptions = p.Force, true
	return func(ctx context.Context) error {
		a, err := apiclient.Fetch[api.OverridesChanged](p.Lacewing.ChangeOverrides(ctx, request))
		p.warnIfPending(change, a.Value.PendingNodes)
		return err
	}
}

// showEndingSamples adds the samples that an edit turns off to its details. The sample queries of a running plugin stay on.
func (p settingsPlan) showEndingSamples(ctx context.Context, plugin string, edit *jointEdit) {
	for _, key := range p.defaults.Table().Keys() {
		_, isNamed := edit.request.Set[key.Name]
		ends := key.IsSample() && !p.loaded[plugin]
		if key.Plugin != plugin || isNamed || !ends {
			continue
		}
		if value := p.findDefault(ctx, key.Name, edit.line); value != "" {
			edit.Action, edit.Details = Update, append(edit.Details, diffLines(key.Name, value, "")...)
		}
	}
}

// findDefault returns the default of a key if it is in effect on some node and is not off, and "" otherwise.
func (p settingsPlan) findDefault(ctx context.Context, name string, line int) string {
	for _, node := range p.nodes {
		rows, err := p.describe(ctx, node)
		if err != nil {
			p.fail(line, "%v", err)
		}
		if row := findSetting(rows, name); row.Origin == config.OriginDefault.String() && row.Value != "" && row.Value != "false" {
			return row.Value
		}
	}
	return ""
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

func (p settingsPlan) edit(plugin string, line int) *jointEdit {
	if p.edits[plugin] == nil {
		p.edits[plugin] = &jointEdit{
			Change{Action: Resend, Kind: "settings of plugin", Name: pluginPrefix + plugin, line: line, phase: phaseSettings},
			api.OverridesChange{Set: map[string]string{}, DropSamples: true},
		}
	}
	return p.edits[plugin]
}

func (p settingsPlan) planKey(written string, v *value) {
	key, name, known := p.defaults.Table().Lookup(written)
	o, isStored := p.stored[name]
	if !isStored {
		o = p.imported[name]
	}
	isCore := key.Plugin == ""
	isNew := isCore && !p.hasInstance(key, name)
	_, hasAddress := p.given[config.ListenerOf(name)]
	switch {
	case !known:
		p.fail(v.line, "unknown key %q; to see all keys, run: lacewing ctl config list --all", written)
		return
	case p.lines[name] > 0:
		p.fail(v.line, "%s is already set on line %d, under another name", written, p.lines[name])
		return
	case isCore && !key.Hot:
		p.fail(v.line, "%s cannot be set at runtime; set it in the configuration file of each node", written)
		return
	case isNew && !hasAddress && !config.AssignsZone(p.given, config.ZoneOf(name)) && !slices.Contains(p.declared, instanceOf(name)):
		p.fail(v.line, "%s belongs to a zone or listener that the node's configuration does not have; "+
			"remove the key, add a listener with its address or with that zone, or list %s under %s", written, instanceOf(name), declaredField)
		return
	}
	p.lines[name] = v.line
	s := p.compare(written, written, v, o.Value, func(text string) (string, string, error) {
		if isCore {
			return p.normalizeSetting(written, text)
		}
		return p.normalizePluginSetting(key.Plugin, written, text)
	})
	p.texts[name] = s.text
	// Some node lacks the value. That does not matter for an empty value that would have no effect.
	if o.nodes < len(p.nodes) && (s.text != "" || o.nodes > 0 || isNew || p.effective[name] != "" && (isCore || (key.IsSample() && p.effective[name] != "false") || p.storesEmpty(key.Plugin, name))) {
		s.outcome = differs
	}
	if len(o.exceptions) > 0 && s.outcome != differs {
		p.warn("setting %s keeps its own value on %s; to remove that, run: lacewing ctl config unset --node %s %[1]s", name, strings.Join(o.exceptions, ", "), o.exceptions[0])
	}
	if s.outcome == same {
		return
	}
	if isNew && !hasAddress && !config.AssignsZone(p.given, config.ZoneOf(name)) {
		p.warn("%s is declared, but its settings have no effect until a listener has that name and an address, or uses that zone", instanceOf(name))
	}
	if isMasked(s.text) && !s.unresolved && o.nodes < len(p.nodes) && !p.Preview {
		p.fail(v.line, "%s: some nodes lack this secret; give its value, and omit --keep-secrets", written)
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
		change.Details = append(change.Details, o.describeLostExceptions()...)
	}
	if isNew || config.ListenerOf(name) != "" {
		p.listeners.line = cmp.Or(p.listeners.line, v.line)
		p.listeners.request.Set[name] = s.text
		p.listeners.Details = append(p.listeners.Details, change.Details...)
		return
	}
	// A plugin that is not running grants nothing yet. A query belongs with the server that answers it.
	isGrant := key.IsPermissive(s.text) && s.outcome == differs && (isCore || (p.running[key.Plugin] > 0 && !key.Sole && key.Permissive != "" && key.Type != config.String))
	if isGrant {
		change.phase = phaseGrants
	}
	if isCore && key.IsGuard() {
		p.trial.Set[name] = s.text
	}
	if isCore || isGrant {
		change.run = p.send(change, api.OverridesChange{Set: map[string]string{name: s.text}})
		p.changes = append(p.changes, change)
		return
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
		// A grant ends before the listeners change, because they may have been what made it safe. A zone must outlast its listeners.
		if key, _, _ := p.defaults.Table().Lookup(name); key.IsPermissive(p.stored[name].Value) && !p.isLastOfZone(name) {
			change.phase = phaseSettings
		}
		params.Force = &p.Force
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
		details = append(details, o.describeLostExceptions()...)
		switch {
		case p.lines[name] > 0, o.nodes < len(p.nodes): // export omits what differs between nodes
		case p.respelling(name) != "": // see planRespelledHeaders
		case isMasked(o.Value) && listedGroups[groupOf(name)] && !isHeaderKey(key): // an unchanged secret may be left out
			if key.Type != config.SecretT {
				p.warn(`%s has a secret inside and stays, although the file does not list it; to remove it, set it to ""`, name)
			}
		case key.Sole && keptPlugins[key.Plugin] && o.FileSource == "" && o.Value == "": // it is off either way
		case key.IsSample() && keptPlugins[key.Plugin] && p.running[key.Plugin] > 0 && isSampleValue(key, o): // only a file that names it turns it off
		case o.inPlugin() && !o.Conflict && (o.FileSource != "" || (o.Value == o.FileValue && !isMasked(o.Value) && !key.Sole)): // a copy
		case key.Plugin != "" && !keptPlugins[key.Plugin]:
			wholePlugins[key.Plugin] = append(wholePlugins[key.Plugin], details...)
		case p.Prune && key.Plugin != "" && (key.Sole || !key.IsPermissive(o.FileValue)): // a returning grant is unset last
			if key.IsSample() && o.FileSource == "" {
				details = diffLines(name, o.Value, "")
			}
			edit := p.edit(key.Plugin, 0)
			edit.Action, edit.Details = Update, append(edit.Details, details...)
			edit.request.Unset = append(edit.request.Unset, name)
		case p.Prune && config.ListenerOf(name) != "":
			p.listeners.request.Unset = append(p.listeners.request.Unset, name)
			p.listeners.Details = append(p.listeners.Details, details...)
		default:
			unset("setting", name, &api.UnsetOverrideParams{Key: &name}, details)
		}
	}
	for _, plugin := range slices.Sorted(maps.Keys(wholePlugins)) {
		p.reset[plugin] = p.Prune
		unset("settings of plugin", pluginPrefix+plugin, &api.UnsetOverrideParams{Plugin: &plugin}, append(wholePlugins[plugin], p.returningSamples(plugin)...))
	}
}

// isSampleValue reports whether a runtime value is the sample of its key.
func isSampleValue(key config.Key, o override) bool {
	return o.FileSource == "" && (o.Value == o.FileValue || o.Value == key.Default || o.Value == "true")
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
			edit.request.Set[name] = ""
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

// normalizeSetting is the normalizer of a key of the broker.
func (c *cluster) normalizeSetting(name, text string) (stored, shown string, err error) {
	with, err := c.defaults.With(config.Overrides{Cluster: map[string]string{name: text}}) // creates the key's zone
	if err == nil {
		name, stored, err = with.CheckHot(name, text)
	}
	if err != nil {
		return "", "", reasonOf(err)
	}
	return stored, c.mask(name, stored), nil
}

// normalizePluginSetting is the normalizer of a key of a plugin.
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
