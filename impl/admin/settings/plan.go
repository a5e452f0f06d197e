package settings

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/internal/conv"
	"github.com/lacewing-mqtt/lacewing/internal/risk"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// plan works out what a [Change] stores. That depends on the values in effect, because each node has its own file.
type plan struct {
	Change
	cfg      *config.Config // of this node
	nodes    []admin.Node   // in scope
	states   []nodeState    // of the nodes that have responded
	silent   []string       // the other nodes
	outside  []nodeState    // of the nodes that are not in scope, if the change gives one node the address of a listener
	isAlone  bool
	imported map[string]string

	before, after raftstore.Settings
	plugins       map[string]bool // whose keys the change stores
	named         map[string]bool // the canonical keys that it stores or removes
	written       []string        // the keys that get a value
	samples       []string        // the sample queries that it keeps on
	warnings      []string        // about values that are valid, but probably not meant

	effects map[string]ListenerEffect // by the name of each node that has checked its listeners
}

// nodeState is what a node has in effect before a change.
type nodeState struct {
	id, name  string
	settings  nodeSettings
	plugins   []admin.Plugin
	overrides []config.Override
}

func (n nodeState) runs(plugin string) bool {
	return slices.ContainsFunc(n.plugins, func(p admin.Plugin) bool { return p.Name == plugin && p.Active })
}

// hasInFile reports whether the node's file, environment or flags set a key.
func (n nodeState) hasInFile(key string) bool {
	if i := slices.IndexFunc(n.overrides, func(o config.Override) bool { return o.Key == key }); i >= 0 {
		return n.overrides[i].FileSource != ""
	}
	return n.settings.isSet(key)
}

// readState asks a node what it has in effect.
func readState(ctx context.Context, n admin.Node) (state nodeState, err error) {
	state.id, state.name = n.ID(), n.Name()
	if state.plugins, err = n.Plugins(ctx); err != nil { // this also waits for earlier changes
		return state, err
	}
	if state.settings, err = describeNode(ctx, n); err != nil {
		return state, err
	}
	state.overrides, err = askOverrides.With(struct{}{})(ctx, n)
	return state, err
}

// newPlan reads the stored settings, and those in effect on the nodes that c concerns.
func (s *Service) newPlan(ctx context.Context, c Change) (*plan, error) {
	p := &plan{Change: c, nodes: s.cluster.Nodes(), plugins: map[string]bool{}, named: map[string]bool{}}
	ids := conv.Map(p.nodes, admin.Node.ID)
	p.isAlone = len(ids) == 1
	if c.Node != "" {
		n, err := s.cluster.Node(c.Node)
		if err != nil {
			return nil, err
		}
		p.nodes = []admin.Node{n}
	}
	if !admin.CatchUp(ctx, s.cluster.Store.Sync) {
		return nil, admin.StoreError(cmp.Or(s.cluster.Store.WriteErr(), raftstore.ErrNoLeader))
	}
	unreported, _ := admin.WithAbsent(ctx) // a node that is too slow here may still apply the change
	var err error
	if p.states, p.silent, err = admin.GatherNamed(unreported, s.cluster, p.nodes, readState); err != nil {
		return nil, err
	}
	switch {
	case len(p.silent) == 0:
	case c.needsAll:
		return nil, p.refuseSilent()
	case c.Node != "" && len(c.Set)+len(c.reset) > 0:
		return nil, admin.NodeDownError(c.Node, errors.New("it did not report its settings"))
	}
	if c.Node != "" && slices.ContainsFunc(slices.Collect(maps.Keys(c.Set)), func(key string) bool { return key == config.ListenerOf(key) }) {
		others := slices.DeleteFunc(s.cluster.Nodes(), func(n admin.Node) bool { return n.Name() == c.Node })
		if p.outside, _, err = admin.GatherNamed(unreported, s.cluster, others, readState); err != nil {
			return nil, err
		}
	}
	setup, _ := s.cluster.Store.Setup() // only its files can be unreadable
	view := s.cluster.Store.View()
	p.cfg, p.imported = s.cluster.Config(), setup.Settings
	p.before, p.after = view.Settings(ids...), view.Settings(ids...)
	return p, nil
}

func (p *plan) respondingNodes() []admin.Node {
	return slices.DeleteFunc(slices.Clone(p.nodes), func(n admin.Node) bool { return slices.Contains(p.silent, n.Name()) })
}

func (p *plan) refuseSilent() error {
	return admin.Fail(admin.Conflict, "nothing was changed, because there was no response from "+strings.Join(p.silent, ", "))
}

// scopeOf returns the scope in which a key is stored. The plugins of a standalone node belong to the cluster that may grow from it,
// but its addresses do not.
func (p *plan) scopeOf(k config.Key) string {
	if p.Node == "" || (p.isAlone && k.Plugin != "" && k.Type != config.Address) {
		return raftstore.Cluster
	}
	return p.nodes[0].ID()
}

// build computes p.after.
func (p *plan) build() error {
	var faults []error
	if p.unsetPlugin != "" {
		p.unsetAll(p.unsetPlugin)
	}
	for _, name := range p.Unset {
		faults = append(faults, p.unset(name))
	}
	p.dropRemovedListeners()
	for _, name := range p.reset {
		p.resetKey(name)
	}
	for _, name := range slices.Sorted(maps.Keys(p.Set)) {
		faults = append(faults, p.set(name, strings.TrimSpace(p.Set[name])))
	}
	if err := errors.Join(faults...); err != nil {
		return admin.FailBy(admin.BadParam, err.Error(), err)
	}
	for _, k := range p.cfg.Table().Keys() {
		if !k.IsSample() || !p.plugins[k.Plugin] || p.named[k.Name] {
			continue
		}
		if len(p.silent) > 0 && !p.hasClusterValue(k.Plugin) { // such a node may be running the sample
			return p.refuseSilent()
		}
		p.keepSample(k)
	}
	return nil
}

// set stores the value of a key, unless it was only sent back.
func (p *plan) set(written, text string) error {
	k, name, known := p.cfg.Table().Lookup(written)
	if !known {
		return fmt.Errorf("%w %s", config.ErrUnknownKey, written)
	}
	isMasked := strings.Contains(text, config.Stars) && slices.ContainsFunc(p.states, func(n nodeState) bool { return n.settings[name].Value == text })
	if isMasked || (k.Type == config.SecretT && text == config.Stars) || (written == name && p.isUnchanged(name, text)) {
		return nil
	}
	var err error
	hasValue := true
	if k.Plugin == "" {
		if _, text, err = p.configFor(name).CheckHot(written, text); err == nil {
			err = p.checkListenerKey(name, text)
		} else if zone := config.ZoneOf(name); zone != "" && errors.Is(err, config.ErrUnknownKey) {
			err = fmt.Errorf("%s belongs to a zone that does not exist; to add it, put a listener into it in the same change, as in listener.tcp.NAME.zone=%s", name, zone)
		}
	} else {
		var values map[string]string
		values, err = p.cfg.CheckPlugin(k.Plugin, map[string]string{written: text})
		text, hasValue = values[name]
	}
	switch {
	case err != nil:
		return err
	case !hasValue:
		p.resetKey(name)
		return nil
	}
	next, err := p.cfg.With(config.Overrides{Node: map[string]string{name: text}})
	if err != nil {
		return err
	}
	if shown := next.Text(name); (next.IsAuto(name) && !p.cfg.IsAuto(name)) || strings.Contains(shown, config.Stars) || !p.isUnchanged(name, shown) {
		if name == config.ListenerOf(name) {
			text, err = p.markAddress(name, text)
		}
		p.store(k, name, text)
		p.written = append(p.written, name)
		p.reviewValue(k, name, strings.TrimSpace(p.Set[written]), next)
	}
	return err
}

// reviewValue records a warning if the text that was given for a key is probably a mistake. next has that value.
func (p *plan) reviewValue(k config.Key, name, given string, next *config.Config) {
	// The APIs of EMQ show durations as numbers of milliseconds, so those must stay valid.
	if ms, err := strconv.ParseInt(given, 10, 64); err == nil && ms != 0 && k.Type == config.Duration && next.Duration(name).Milliseconds() == ms {
		p.warnings = append(p.warnings, fmt.Sprintf("%s: %s has no unit, so it means %[2]s milliseconds; for seconds, write %[2]ss", name, given))
	}
	if k.AtStart {
		p.warnings = append(p.warnings, name+" has no effect until a node starts; to change an account now, use the commands for admin users and API keys")
	}
	if k.Guards == config.Topics {
		for _, r := range risk.OfMountpoint(name, given) {
			p.warnings = append(p.warnings, r.String())
		}
	}
}

// isUnchanged reports whether a form has the value that all nodes show for a key.
func (p *plan) isUnchanged(name, shown string) bool {
	return p.isForm && len(p.silent) == 0 && !slices.ContainsFunc(p.states, func(n nodeState) bool { return n.settings[name].Value != shown })
}

func (p *plan) store(k config.Key, name, text string) {
	scope := p.scopeOf(k)
	if isAddressOfOneNode(name, text) { // even if the node is alone
		scope = p.nodes[0].ID()
	}
	stored, exists := p.before[scope].Values[name]
	if isRepeated := exists && stored == text; !isRepeated || !p.keepsExceptions {
		p.after.Set(scope, name, text)
	}
	p.plugins[k.Plugin], p.named[name] = true, true
}

// resetKey returns a key to its default. It stores something only if a lower layer must be hidden.
func (p *plan) resetKey(written string) {
	k, name, _ := p.cfg.Table().Lookup(written)
	p.after.Delete(p.scopeOf(k), name)
	_, inCluster := p.after[raftstore.Cluster].Values[name]
	_, isImported := p.imported[name]
	inFile := len(p.silent) > 0 || slices.ContainsFunc(p.states, func(n nodeState) bool { return n.hasInFile(name) })
	if inCluster || isImported || inFile || k.IsSample() {
		p.store(k, name, k.Reset())
	}
}

// unset lets a key follow the file again.
func (p *plan) unset(written string) error {
	k, name, known := p.cfg.Table().Lookup(written)
	if !known { // another release may have stored it
		name = written
	}
	scope := p.scopeOf(k)
	p.after.Delete(scope, name)
	p.named[name] = true
	for id, rows := range p.after {
		_, wasStored := p.before[id].Values[name]
		known = known || wasStored
		// The whole configuration that an earlier release has stored hides the file, even for the keys that it omits.
		marker := raftstore.Pair{Key: raftstore.FromFile, Value: name}
		if pairs, hides := rows.Plugins[k.Plugin]; hides && (scope == raftstore.Cluster || scope == id) && !slices.Contains(pairs, marker) {
			rows.Plugins[k.Plugin] = append(pairs, marker)
		}
	}
	if !known {
		return fmt.Errorf("%w %s", config.ErrUnknownKey, written)
	}
	return nil
}

// unsetAll removes the runtime values of a plugin.
func (p *plan) unsetAll(plugin string) {
	for id, rows := range p.after {
		if p.Node == "" || p.isAlone || id == p.nodes[0].ID() {
			delete(rows.Plugins, plugin)
			maps.DeleteFunc(rows.Values, func(name, _ string) bool { return p.pluginOf(name) == plugin })
		}
	}
}

// closesListeners reports whether the change turns off the last HTTP listener of a plugin.
func (p *plan) closesListeners(plugin string) bool {
	isOff := func(name string) bool {
		value := p.cfg.String(name)
		if k, _, _ := p.cfg.Table().Lookup(name); p.named[name] {
			value = strings.TrimSpace(p.after[p.scopeOf(k)].Values[name])
		}
		return value == "" || value == "off"
	}
	return plugin != "" && p.plugins[plugin] && isOff(plugin+".listener.http") && isOff(plugin+".listener.https")
}

func (p *plan) pluginOf(name string) string {
	k, _, _ := p.cfg.Table().Lookup(name)
	return k.Plugin
}

func (p *plan) hasClusterValue(plugin string) bool {
	names := slices.Collect(maps.Keys(p.before[raftstore.Cluster].Values))
	return slices.ContainsFunc(names, func(name string) bool { return p.pluginOf(name) == plugin })
}

// keepSample stores a sample query for the nodes on which it is in effect, because the other keys of its plugin would turn it off.
func (p *plan) keepSample(k config.Key) {
	byNode := map[string]string{}
	for _, n := range p.states {
		value := n.settings[k.Name].Value
		isOn := !n.settings.isSet(k.Name) && value != "" && value != "false"
		_, isSentBack := p.Set[k.Name]
		mayEnd := !n.runs(k.Plugin) && ((p.DropSamples && !isSentBack) || n.pointsAtAPI(k.Name))
		if isOn && !mayEnd {
			byNode[n.id] = config.Fallback(value)
		}
	}
	values := slices.Compact(slices.Sorted(maps.Values(byNode)))
	if len(values) > 0 && k.Type != config.Enum {
		p.samples = append(p.samples, k.Name)
	}
	if len(byNode) == len(p.nodes) && len(values) == 1 {
		p.after.Set(p.scopeOf(k), k.Name, values[0])
		return
	}
	for id, value := range byNode {
		p.after.Set(id, k.Name, value)
	}
}

// pointsAtAPI reports whether a key has a sample URL with the port of the node's own REST API. Its plugin cannot start with that.
func (n nodeState) pointsAtAPI(key string) bool {
	host, port, err := net.SplitHostPort(config.ListenAddress(n.settings["management.listener.http"].Value))
	isLocal := slices.Contains([]string{"", "0.0.0.0", "::", "127.0.0.1", "localhost"}, host)
	return err == nil && isLocal && n.runs("management") && strings.HasPrefix(n.settings[key].Value, "http://127.0.0.1:"+port+"/")
}
