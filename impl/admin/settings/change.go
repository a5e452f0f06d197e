package settings

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/config"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// Change is a change of runtime settings. Keys that it does not name keep following the configuration file.
type Change struct {
	Node  string            // "" means the cluster, including the nodes that join later
	Set   map[string]string // in the syntax of the configuration file
	Unset []string          // keys that follow the configuration file again
	// DropSamples turns off the sample queries of a plugin that does not run, as the same keys would in a file.
	DropSamples bool
	// Force skips the checks of [Service.checkServers].
	Force bool
	// DryRun ends the change after its checks.
	DryRun bool

	baseETags   map[string]string // the ETags that keys must still have
	reset       []string          // keys that return to their defaults, even if the file sets them
	unsetPlugin string            // a plugin that loses all its runtime values
	isForm      bool              // values that are already in effect were only sent back
	offersForce bool              // the API has a way to set Force
	needsAll    bool              // every node in scope must respond

	moved           []string // the listeners in Set whose addresses must be tied to the nodes' files
	declared        []string // zones and listeners, such as "zone.plant", that Set may name although they do not exist
	keepsExceptions bool     // a value that the cluster already has does not replace the values of single nodes
}

// errNothingToUnset is the result of a change that only unsets keys without a runtime value.
var errNothingToUnset = errors.New("there is no runtime value to unset")

// Change is the one way to write settings. It stores the change atomically, and returns when the nodes have applied it. If one of them
// rejects it, the change is rolled back. The result names the nodes that did not respond, which apply it when they return. Errors:
// BadParam, UnknownNode, NodeDown, Retryable, Conflict.
func (s *Service) Change(ctx context.Context, c Change) (out api.OverridesChanged, err error) {
	p, err := s.newPlan(ctx, c)
	if err != nil {
		return out, err
	}
	if err := p.build(); err != nil {
		return out, err
	}
	if caller := plugins.Caller(ctx); slices.Contains(p.nodes, s.cluster.Local) && p.closesListeners(caller) {
		return out, admin.Fail(admin.Conflict, "nothing was changed, because this request arrived on a listener of the plugin "+caller)
	}
	if len(c.Set)+len(c.reset) == 0 && !c.isForm && reflect.DeepEqual(p.before, p.after) {
		return out, admin.FailBy(admin.Conflict, errNothingToUnset.Error(), errNothingToUnset)
	}
	if err := s.checkServers(ctx, p); err != nil {
		return out, err
	}
	if err := p.precheck(ctx); err != nil {
		return out, err
	}
	defer p.releaseListeners(ctx)
	clients, err := s.prepareListeners(ctx, p)
	if err != nil {
		return out, err
	}
	if c.DryRun {
		p.warnOfListeners(ctx)
		s.warnOfValues(ctx, p)
		return api.OverridesChanged{PendingNodes: append([]string{}, p.silent...), DisconnectedClients: clients}, nil
	}
	return s.commit(ctx, p)
}

// commit stores and applies a change that has passed its checks.
func (s *Service) commit(ctx context.Context, p *plan) (out api.OverridesChanged, err error) {
	// A caller that disconnects must not leave a value behind that no node has accepted.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 6*admin.ChangeTimeout)
	defer cancel()
	isCurrent := func(v raftstore.View) error {
		return cmp.Or(s.checkETags(v, p.baseETags), p.checkListenersUnchanged(v))
	}
	if err := s.cluster.Store.ChangeSettingsIf(ctx, p.before, p.after, isCurrent); err != nil {
		return out, admin.FeatureError(err)
	}
	out.PendingNodes, err = s.reconfigure(ctx, p.nodes)
	if err == nil {
		err = s.checkOlderNodes(ctx, p)
	}
	if err == nil {
		err = p.openListeners(ctx, &out)
	}
	if err != nil {
		return out, s.rollBack(ctx, p, err)
	}
	if len(out.PendingNodes) > 0 && (p.needsAll || p.Node != "") && len(p.written) > 0 {
		return out, admin.Fail(admin.NodeDown, "the change is stored, but was not confirmed by "+strings.Join(out.PendingNodes, ", "))
	}
	s.warnOfEffects(ctx, p)
	return out, nil
}

// reconfigure applies the stored settings on the nodes, and returns those that did not respond.
func (s *Service) reconfigure(ctx context.Context, nodes []admin.Node) (pending []string, err error) {
	done, err := admin.Gather(ctx, s.cluster, nodes, admin.ChangeTimeout, func(ctx context.Context, n admin.Node) (string, error) {
		err := n.Reconfigure(ctx)
		if admin.KindOf(err) == admin.Conflict {
			err = refuseFor(n.Name(), err)
		}
		return n.Name(), err
	})
	pending = []string{}
	for _, n := range nodes {
		if !slices.ContainsFunc(done, func(r admin.NodeResult[string]) bool { return r.Value == n.Name() }) {
			pending = append(pending, n.Name())
		}
	}
	return pending, err
}

func refuseFor(node string, cause error) error {
	return admin.Fail(admin.Conflict, fmt.Sprintf("nothing was changed, because node %s rejects the result: %v", node, cause))
}

// rollBack undoes a change, and returns the error for its caller.
func (s *Service) rollBack(ctx context.Context, p *plan, cause error) error {
	if err := s.cluster.Store.ChangeSettings(ctx, p.after, p.before); err != nil {
		return admin.Fail(admin.Conflict, fmt.Sprintf("%v; but the rejected values could not be removed: %v", cause, err))
	}
	_, _ = s.reconfigure(ctx, p.nodes) // the nodes also follow the metadata by themselves
	admin.OnEach(ctx, p.listenerNodes(), askOpenListeners.With(struct{}{}))
	return admin.Fail(admin.Conflict, cause.Error())
}

// checkOlderNodes returns an error if a node runs an older release, and has ignored a stored value because it does not know the key or
// the value.
func (s *Service) checkOlderNodes(ctx context.Context, p *plan) error {
	levels := map[string]int{}
	for _, m := range s.cluster.Store.Members() {
		levels[m.ID] = m.Level
	}
	older := slices.DeleteFunc(slices.Clone(p.nodes), func(n admin.Node) bool { return levels[n.ID()] >= levels[s.cluster.Store.NodeID()] })
	overrides, errs := admin.OnEach(ctx, older, askOverrides.With(struct{}{}))
	for i, n := range older {
		for _, key := range p.written {
			isApplied := func(o config.Override) bool {
				return o.Key == key && !o.Imported && (p.Node == "" || o.Origin == config.OriginNode)
			}
			if errs[i] == nil && !slices.ContainsFunc(overrides[i], isApplied) {
				return fmt.Errorf("node %s %w that does not support this value of %s: upgrade it first", n.Name(), raftstore.ErrOlderNode, key)
			}
		}
	}
	return nil
}

// warnOfEffects tells the caller which samples a change has left on, and where its values do not apply.
func (s *Service) warnOfEffects(ctx context.Context, p *plan) {
	if len(p.samples) > 0 {
		admin.Warn(ctx, "these keys still have EMQ's sample values: %s; set each to your own value, or to an empty value to turn it off", strings.Join(p.samples, ", "))
	}
	s.warnOfValues(ctx, p)
	for _, key := range p.Unset {
		if _, isImported := p.imported[key]; isImported {
			admin.Warn(ctx, "%s has an imported value; to remove that too, run: lacewing ctl config unset %[1]s", key)
		}
	}
	for _, key := range p.written {
		if strings.HasPrefix(strings.TrimSpace(p.Set[key]), config.FileScheme) {
			admin.Warn(ctx, "%s is now that text and not the content of a file; only a node's own file, variables and flags can name a file", key)
		}
		if strings.HasSuffix(key, ".auth_plugins") {
			for name := range strings.FieldsFuncSeq(p.Set[key], func(r rune) bool { return r == ',' || r == ' ' }) {
				if set := s.cluster.Plugins; !set.IsActive(plugins.BareName(name)) || !set.Protects(name) {
					admin.Warn(ctx, "%s names %s, which is no loaded authentication plugin, so it admits nobody", key, name)
				}
			}
		}
		if strings.HasSuffix(key, ".session_user_mismatch") && strings.EqualFold(strings.TrimSpace(p.Set[key]), "reject") {
			admin.Warn(ctx, "a device whose session has no username is now rejected when it sends one; if devices have not yet connected "+
				"with their new logins, set %s to auto, which protects only the sessions of verified users", key)
		}
	}
	if len(p.written) == 0 {
		return
	}
	quick, cancel := peek(ctx)
	defer cancel()
	nodes := s.cluster.Nodes()
	all, _ := admin.OnEach(quick, nodes, describeNode) // a node that does not respond has no rows
	for _, key := range p.written {
		if key == config.ListenerOf(key) || key == config.AcceptLossKey { // these usually differ between nodes
			continue
		}
		var others []string
		heirs := map[string][]string{} // nodes by the setting that overrides key
		target := slices.IndexFunc(nodes, func(n admin.Node) bool { return n.Name() == p.Node })
		for i, rows := range all {
			if target >= 0 && i != target {
				if value := all[target][key].Value; rows[key].Value != value || strings.Contains(value, config.Stars) {
					others = append(others, nodes[i].Name())
				}
				continue
			}
			for _, heir := range rows.overriding(p.cfg.Table(), key) {
				heirs[heir] = append(heirs[heir], nodes[i].Name())
			}
		}
		if len(others) > 0 {
			admin.Warn(ctx, "%s was set only on %s, and can differ on %s; to set it on all nodes, run: lacewing ctl config set %[1]s VALUE",
				key, p.Node, strings.Join(others, ", "))
		}
		for _, heir := range slices.Sorted(maps.Keys(heirs)) {
			admin.Warn(ctx, "%s takes precedence over %s on %s", heir, key, strings.Join(heirs[heir], ", "))
		}
	}
}

// nodeSettings are the values in effect on one node, by key.
type nodeSettings map[string]api.DescribedSetting

func describeNode(ctx context.Context, n admin.Node) (nodeSettings, error) {
	rows, err := askSettings.With(struct{}{})(ctx, n)
	all := nodeSettings{}
	for _, r := range rows {
		if r.Key != r.Pattern {
			all[r.Key] = r
		}
	}
	return all, err
}

// isSet reports whether any layer sets a key.
func (n nodeSettings) isSet(key string) bool {
	return n[key].Origin != "" && n[key].Origin != config.OriginDefault.String()
}

// overriding describes the settings, such as those of zones, that would inherit from key but have another value.
func (n nodeSettings) overriding(table *config.Table, key string) (found []string) {
	for name, row := range n {
		if !n.isSet(name) || row.Value == n[key].Value {
			continue
		}
		if k, _, _ := table.Lookup(name); k.Inherit == key {
			found = append(found, fmt.Sprintf("%s = %s (%s)", name, row.Value, row.Source))
		}
	}
	return found
}
