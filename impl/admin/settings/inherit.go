package settings

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

const askMemberState admin.Query[struct{}, memberState] = "settings.member"

// MemberQuery is the query that [Service.Inherit] sends. A node can answer it as soon as its plugins have started.
const MemberQuery = string(askMemberState)

const auto = "auto"

// memberState is what a new node needs to know about a member. It is small, because it must arrive in time on a slow link.
type memberState struct {
	IsJoining bool              // the member is new itself, and so says nothing about the cluster
	Running   []string          // its plugins
	Set       map[string]string // the values that any layer sets
	Defaults  map[string]string // the other values, if they are samples or decide access
	// Auto lists the guards whose value is auto. Set and Defaults have the nearest explicit value for them. Release 0.13.0 sends and
	// reads this form.
	Auto  []string
	Notes []byte // the joinNotes of a member that is new itself
	id    string
}

func (m memberState) runs(plugin string) bool { return slices.Contains(m.Running, plugin) }

func (m memberState) isSet(key string) bool {
	_, has := m.Set[key]
	return has
}

func (m memberState) lookup(key string) (value string, has bool) {
	if slices.Contains(m.Auto, key) {
		return auto, true
	}
	if value, has = m.Set[key]; !has {
		value, has = m.Defaults[key]
	}
	return value, has
}

// summarize reads the whole state of this node, and keeps what a new node needs.
func (s *Service) summarize(ctx context.Context) (memberState, error) {
	state, err := readState(ctx, s.cluster.Local)
	m := memberState{Set: map[string]string{}, Defaults: map[string]string{}}
	for _, p := range state.plugins {
		if p.Active {
			m.Running = append(m.Running, p.Name)
		}
	}
	table := s.cluster.Config().Table()
	for _, key := range slices.Sorted(maps.Keys(state.settings)) {
		row := state.settings[key]
		k, _, known := table.Lookup(key)
		if k.Order != nil && row.Value == auto {
			m.Auto, row.Value = append(m.Auto, key), k.Auto
		}
		if state.settings.isSet(key) {
			m.Set[key] = row.Value
		} else if known && (k.IsSample() || k.DecidesAccess(m.Running)) {
			m.Defaults[key] = row.Value
		}
	}
	return m, err
}

func (s *Service) reportMemberState(ctx context.Context, _ struct{}) (memberState, error) {
	isJoining := s.host.IsJoining() // first, so that a state from before the end of a join is never passed on
	m, err := s.summarize(ctx)
	m.IsJoining = isJoining
	m.Notes = s.host.JoinNotes()
	return m, err
}

// ErrNoMember means that a new node has not reached a member that it could inherit from.
var ErrNoMember = errors.New("no other member has reported its plugins and settings yet")

// inheritance is what a new node takes over from the members of its cluster.
type inheritance struct {
	*Service
	self    string
	view    raftstore.View
	members []memberState
	names   []string // of the members
	silent  []string // the IDs of the nodes that did not respond
	// postponed has the authentication plugins that are loaded last, because they would otherwise run with their default server or secret.
	postponed []pluginChoice
}

// A pluginChoice is the state that a new node takes for a plugin.
type pluginChoice struct {
	name              string
	load, isInherited bool
}

// Inherit gives a new node the plugin states and settings that all members have in common. The error says why the node must not admit
// clients yet. Nodes that have founded a cluster together may differ, so a founder takes only the plugins.
func (s *Service) Inherit(ctx context.Context, isFounder bool) error {
	in := inheritance{Service: s, self: s.cluster.Local.ID(), view: s.cluster.Store.View()}
	if !isFounder {
		if err := in.requireACLFile(ctx); err != nil {
			return err
		}
	}
	if err := in.findMembers(ctx, isFounder); err != nil {
		return err
	}
	authPlugins, disputed, err := in.copyStates(ctx)
	switch {
	case err != nil:
		return err
	case isFounder:
		return in.storeStates(ctx, in.postponed...)
	case len(in.members) == 0:
		return in.checkOwnAccess()
	case disputed != "":
		return fmt.Errorf("only some members run the plugin %s; first give all nodes its secrets and other keys with lacewing ctl config set, "+
			"and then run lacewing ctl plugins load %[1]s --all-nodes; or unload it in the same way", disputed)
	}
	if err := in.copyValues(ctx); err != nil {
		return err
	}
	if err := in.matchAccessKeys(ctx, authPlugins); err != nil {
		return err
	}
	return in.storeStates(ctx, in.postponed...)
}

// requireACLFile records that this node needs an ACL file if a member uses one. Without it, the node is then closed.
func (in *inheritance) requireACLFile(ctx context.Context) error {
	usesFile := func(m raftstore.Member) bool { return in.view.UsesACLFile(m.ID, m.Name) }
	if _, hasRules := in.view.AccessRules(); hasRules || !slices.ContainsFunc(in.cluster.Store.Members(), usesFile) {
		return nil
	}
	return in.cluster.Store.SetUsesACLFile(ctx, in.self, in.cluster.NodeName(), true)
}

// checkOwnAccess decides about a node whose cluster has lost all members that it could have inherited from. The node may serve only if
// somebody has chosen its access settings.
func (in *inheritance) checkOwnAccess() error {
	const lost = "the members have gone before this node could take over their access settings; "
	cfg := in.host.StoredConfig()
	set := in.cluster.Plugins
	if set.IsActive(jwtPlugin) && !hasJWTKey(cfg) {
		return errors.New(lost + "set " + strings.Join(jwtKeys, " or ") + " with lacewing ctl config set")
	}
	origin, _ := cfg.Origin("mqtt.allow_anonymous")
	checksClients := slices.ContainsFunc(set.List(), func(p plugins.Status) bool { return set.Protects(p.Name) && set.IsActive(p.Name) })
	if origin == config.OriginDefault && !checksClients {
		return errors.New(lost + `load an authentication plugin, or run "lacewing ctl config set mqtt.allow_anonymous false" (or true)`)
	}
	return nil
}

// copyStates records or postpones the plugin states of this node. It returns the authentication plugins that the node shares with a member, and
// one on which the members disagree, if the node cannot decide it.
func (in *inheritance) copyStates(ctx context.Context) (authPlugins []string, disputed string, err error) {
	set := in.cluster.Plugins
	_, hasOwnList := in.cluster.Config().LoadedPlugins()
	for _, p := range set.List() {
		load, isKnown := in.storedState(p.Name)
		_, hasOwnState := in.view.PluginStates(in.self)[p.Name]
		with, without := in.findRunning(p.Name)
		isInherited := false
		if set.Protects(p.Name) {
			isKnown = load // a node never inherits the absence of such a plugin
			isInherited = with && !load && !hasOwnList
		}
		choice := pluginChoice{p.Name, load, isInherited}
		// A load can wait only if a later attempt would repeat it, even after the members and their stored states have gone.
		isLoadedByCluster := load && in.view.PluginStates(raftstore.Cluster)[p.Name]
		isReported := slices.ContainsFunc(in.members, func(m memberState) bool { return m.runs(p.Name) })
		canWait := set.Protects(p.Name) && isReported && (!hasOwnList || isLoadedByCluster)
		switch {
		case hasOwnState:
		case isInherited && without:
			disputed = p.Name
		case canWait:
			in.postponed = append(in.postponed, choice)
			authPlugins = append(authPlugins, p.Name)
			continue
		case isKnown, isInherited:
			if err := in.storeStates(ctx, choice); err != nil {
				return nil, "", err
			}
		}
		if with && set.Protects(p.Name) && set.IsActive(p.Name) {
			authPlugins = append(authPlugins, p.Name)
		}
	}
	return authPlugins, disputed, nil
}

func (in *inheritance) storeStates(ctx context.Context, choices ...pluginChoice) (err error) {
	for _, c := range choices {
		if c.isInherited {
			err = in.cluster.Store.InheritPlugin(ctx, in.self, c.name)
		} else {
			err = in.cluster.Store.SetPluginState(ctx, in.self, c.name, c.load)
		}
		if err != nil {
			return fmt.Errorf("record the state of plugin %s: %w", c.name, err)
		}
	}
	return nil
}

// storedState returns the state of a plugin that commands have stored for every member, or else the one for the cluster.
func (in *inheritance) storedState(plugin string) (load, isKnown bool) {
	var states []bool
	for _, m := range in.members {
		if state, has := in.view.PluginStates(m.id)[plugin]; has && !in.view.IsPluginInherited(m.id, plugin) {
			states = append(states, state)
		}
	}
	if len(states) == len(in.members) && len(slices.Compact(states)) == 1 {
		return states[0], true
	}
	load, isKnown = in.view.PluginStates(raftstore.Cluster)[plugin]
	return load, isKnown
}

// findRunning reports whether there are members with and without a plugin.
func (in *inheritance) findRunning(plugin string) (with, without bool) {
	var states []bool
	for _, m := range in.members {
		states = append(states, m.runs(plugin) || in.view.PluginStates(m.id)[plugin]) // it may have failed to start
	}
	for _, id := range in.silent {
		if state, has := in.view.PluginStates(id)[plugin]; has {
			states = append(states, state)
		}
	}
	return slices.Contains(states, true), slices.Contains(states, false)
}

// valuesOf returns the values that commands have stored for one node alone.
func (in *inheritance) valuesOf(id string) map[string]string {
	_, o := StoredOverrides(in.view, id).SplitInherited()
	values := in.cluster.Config().WithoutDefaultSecrets(o.Plugin)
	maps.Copy(values, o.Node)
	return values
}

// copyValues stores the values that are stored alike for every member. An address in the node's own file stays in effect.
func (in *inheritance) copyValues(ctx context.Context) error {
	common, own, cfg := in.valuesOf(in.members[0].id), in.valuesOf(in.self), in.host.StoredConfig()
	for _, m := range in.members[1:] {
		theirs := in.valuesOf(m.id)
		maps.DeleteFunc(common, func(key, value string) bool {
			other, has := theirs[key]
			return !has || other != value
		})
	}
	for _, v := range cfg.Values() { // the file may have a secret that the members have withdrawn
		isInFile := v.Origin != config.OriginDefault && v.Origin < config.OriginCluster
		if _, has := common[v.Key]; isInFile && !has && in.ignoreFile(v) {
			common[v.Key] = v.Row.Reset()
		}
	}
	maps.DeleteFunc(common, func(key, value string) bool {
		k, _, known := cfg.Table().Lookup(key)
		if _, has := own[key]; has || !known || isAddressOfOneNode(key, value) {
			return true
		}
		origin, _ := cfg.Origin(key)
		return k.Type == config.Address && origin != config.OriginDefault
	})
	return in.storeOwn(ctx, common)
}

// ignoreFile reports whether all members have reset a key, through the whole configuration of its plugin that an earlier release stored.
func (in *inheritance) ignoreFile(v config.Value) bool {
	return !slices.ContainsFunc(in.members, func(m memberState) bool {
		o := StoredOverrides(in.view, m.id)
		hasValue := m.isSet(v.Key) || (v.Row.IsSample() && m.Defaults[v.Key] != "")
		return hasValue || !slices.Contains(o.Replaced, v.Row.Plugin) || slices.Contains(o.FromFile, v.Key)
	})
}

func (in *inheritance) storeOwn(ctx context.Context, values map[string]string) error {
	view := in.cluster.Store.View()
	next := view.Settings(in.self)
	for key, value := range values {
		next.Set(in.self, key, value)
	}
	return in.cluster.Store.ChangeSettings(ctx, view.Settings(in.self), next)
}

// matchAccessKeys handles the keys that decide access, and that members set but this node does not. If they agree, it takes their
// value below its own file. It cannot take a secret from their files.
func (in *inheritance) matchAccessKeys(ctx context.Context, authPlugins []string) error {
	cfg, values := in.host.StoredConfig(), map[string]string{}
	own := in.configWithoutInherited()
	var missing []string
	for _, key := range in.listAccessKeys(cfg.Table(), authPlugins) {
		k, _, _ := cfg.Table().Lookup(key)
		var theirs []string
		for _, m := range in.members {
			value, has := m.lookup(key)
			if (k.Plugin == "" && has) || m.runs(k.Plugin) {
				theirs = append(theirs, value)
			}
		}
		origin, _ := cfg.Origin(key)
		isDecided := origin != config.OriginDefault && !in.isStricterThanParent(key, &k)
		switch theirs = withoutDisputedGrant(own, key, slices.Compact(theirs)); {
		case isDecided, len(theirs) == 0:
		case slices.Contains(jwtKeys, key) && hasJWTKey(own) && !canCopyJWTKey(cfg, key, theirs):
		case !canCopy(theirs) && isUnusedDetail(cfg, values, key):
		case len(theirs) > 1 && k.Plugin == "" && k.Guards == config.Topics: // nodes may differ on purpose, and an alert says that they do
		case len(theirs) > 1:
			missing = append(missing, key+" (the members' values differ)")
		case !canCopy(theirs):
			missing = append(missing, key+" (a secret in the members' files)")
		case k.IsSample() && k.Type == config.Enum && theirs[0] == "": // the plugin's other keys have the same effect here
		case theirs[0] != cfg.Text(key) || (k.IsSample() && theirs[0] != ""):
			values[key] = config.Inherited(theirs[0])
		}
	}
	if len(missing) > 0 {
		return fmt.Errorf("this node lacks %s, which it cannot copy from %s; "+
			"run lacewing ctl config set KEY VALUE, or add the key to this node's file", strings.Join(missing, ", "), strings.Join(in.names, ", "))
	}
	return in.storeOwn(ctx, values)
}

// isStricterThanParent reports whether a member sets a zone's flag to a stricter value than its parent, such as mqtt.allow_anonymous. A node
// that sets only the parent has not decided against that exception, even though the flag has the parent's origin there.
func (in *inheritance) isStricterThanParent(key string, k *config.Key) bool {
	return k.Type == config.Flag && slices.ContainsFunc(in.members, func(m memberState) bool {
		general, hasParent := m.lookup(k.Inherit)
		own, _ := m.lookup(key)
		return hasParent && m.isSet(key) && own != general && k.Widens(own, general)
	})
}

// withoutDisputedGrant removes the grants from the members' values of a key, if those values differ. A node without a grant is safe, so it
// need not wait until the members agree.
func withoutDisputedGrant(own *config.Config, key string, theirs []string) []string {
	if len(theirs) < 2 || slices.Contains(jwtKeys, key) {
		return theirs
	}
	if k, _, _ := own.Table().Lookup(key); k.Order != nil && k.Guards != config.Topics {
		return []string{slices.MinFunc(theirs, func(a, b string) int { return slices.Index(k.Order, a) - slices.Index(k.Order, b) })}
	}
	isGrant := func(value string) bool { return inheritedItem{Key: key, Value: value}.isGrant(own) }
	if rest := slices.Compact(slices.DeleteFunc(theirs, isGrant)); len(rest) > 0 {
		return rest
	}
	return []string{""} // each member has a different superuser lookup
}

// isUnusedDetail reports whether a key, such as auth.http.super_req.method, belongs to a lookup that is off on this node. taken has the
// values that the node is about to inherit.
func isUnusedDetail(cfg *config.Config, taken map[string]string, key string) bool {
	parent := key[:max(strings.LastIndexByte(key, '.'), 0)]
	if k, _, isKnown := cfg.Table().Lookup(parent); !isKnown || !k.IsSample() {
		return false
	}
	return isOff(strings.TrimSpace(cmp.Or(taken[parent], cfg.Text(parent))))
}

// canCopy reports whether the distinct values of the members are one value without a secret.
func canCopy(theirs []string) bool {
	return len(theirs) == 1 && !strings.Contains(theirs[0], config.Stars)
}

// canCopyJWTKey is canCopy for a JWT key, whose file must also exist on this node.
func canCopyJWTKey(cfg *config.Config, key string, theirs []string) bool {
	if !canCopy(theirs) || key != jwtKeyFile {
		return canCopy(theirs)
	}
	next, _ := cfg.With(config.Overrides{Node: map[string]string{key: theirs[0]}}) // any text is valid
	_, err := os.ReadFile(next.Path(key))
	return err == nil
}

// listAccessKeys returns the keys that decide access and that a member sets. The keys of listeners belong to each node's file.
func (in *inheritance) listAccessKeys(table *config.Table, authPlugins []string) []string {
	keys := map[string]bool{}
	for _, m := range in.members {
		for _, key := range slices.AppendSeq(slices.Collect(maps.Keys(m.Set)), maps.Keys(m.Defaults)) {
			k, _, known := table.Lookup(key)
			if known && (m.isSet(key) || k.IsSample()) && k.DecidesAccess(authPlugins) && !strings.HasPrefix(key, "listener.") {
				keys[key] = true
			}
		}
	}
	return slices.Sorted(maps.Keys(keys))
}
