package settings

import (
	"context"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/lacewing-mqtt/lacewing/config"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/internal/conv"
	"github.com/lacewing-mqtt/lacewing/internal/audit"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

const (
	askSettings     admin.Query[struct{}, []api.DescribedSetting] = "settings.describe"
	askPluginStates admin.Query[struct{}, []api.PluginState]      = "plugins.states"
)

func (s *Service) answerSettings(q admin.Queries) {
	askSettings.Answer(q, func(context.Context, struct{}) ([]api.DescribedSetting, error) {
		rows := describeSettings(s.cluster.Config())
		pending, sizes := s.host.Pending(), s.host.AutoSizes()
		for i := range rows {
			if bytes, isChosen := sizes[rows[i].Key]; isChosen && rows[i].Auto {
				rows[i].Result = strconv.FormatInt(bytes, 10)
			}
			if c, waits := pending[rows[i].Key]; waits {
				rows[i].Value, rows[i].Pending = c.Old, &c.New
			}
		}
		return rows, nil
	})
	askPluginStates.Answer(q, s.pluginStates)
}

// Describe describes the settings of one node. Errors: UnknownNode, NodeDown.
func (s *Service) Describe(ctx context.Context, node string) (api.DescribedSettings, error) {
	etags := s.etags(s.cluster.Store.View()) // before the values, so that a change in between is detected
	rows, err := askSettings.AskOne(ctx, s.cluster, node, struct{}{})
	return api.DescribedSettings{Items: rows, Etags: etags}, err
}

// etags returns the version of each plugin key that has a runtime value. Unlike a masked value, it shows that a secret has changed.
func (s *Service) etags(view raftstore.View) map[string]string {
	stored := view.Settings(conv.Map(s.cluster.Nodes(), admin.Node.ID)...)
	etags := map[string]string{}
	for _, scope := range slices.Sorted(maps.Keys(stored)) {
		for name, value := range stored[scope].Values {
			if k, _, _ := s.cluster.Config().Table().Lookup(name); k.Plugin != "" {
				etags[name] = admin.ETag(view, etags[name], scope, name, value)
			}
		}
	}
	return etags
}

// checkETags returns an error if one of the keys has another version than its caller has read.
func (s *Service) checkETags(view raftstore.View, read map[string]string) error {
	if len(read) == 0 {
		return nil
	}
	current := s.etags(view)
	for _, name := range slices.Sorted(maps.Keys(read)) {
		if read[name] != current[name] {
			return admin.Refuse(admin.StaleVersion, "%s has changed since it was read: read it again, and repeat the change", name)
		}
	}
	return nil
}

// describeSettings returns the values of cfg, followed by a template for each key of a plugin or listener that has placeholders.
func describeSettings(cfg *config.Config) (rows []api.DescribedSetting) {
	base, _ := cfg.With(config.Overrides{}) // only an override can be invalid
	conflicts := map[string]bool{}
	for _, o := range cfg.Overrides() {
		conflicts[o.Key] = o.Conflict
	}
	for _, v := range cfg.Values() {
		row := describeKey(v.Row)
		row.Key, row.Value, row.Origin, row.Source = v.Key, v.Text, v.Origin.String(), v.Source
		row.Auto, row.Result = isAuto(cfg, v), describeResult(cfg, v)
		if v.Key == config.ACLFileKey {
			row.TranslatedFrom = admin.OriginalACLFile(cfg)
		}
		if cfg.IsSet(v.Key) {
			row.Stated = new(cfg.Raw(v.Key))
		} else { // it has no value of its own to reset
			row.Origin, row.Source, row.Follows = config.OriginDefault.String(), "", cfg.FollowedKey(v.Key)
		}
		if conflicts[v.Key] && isAuto(base, v) {
			row.Overridden = new(auto)
		} else if conflicts[v.Key] {
			row.Overridden = new(base.Text(v.Key))
		}
		if v.Row.Original != "" && v.Origin == config.OriginDefault {
			row.Default = v.Text
		}
		for instance, text := range v.Row.Named {
			if strings.NewReplacer("$name", instance, "$N", instance).Replace(v.Row.Name) == v.Key && v.Row.Type != config.SecretT {
				row.Default = text
			}
		}
		rows = append(rows, row)
	}
	for _, k := range cfg.Table().Keys() {
		if row := describeKey(&k); row.Pattern != "" && (row.Plugin != "" || config.ListenerOf(k.Name) != "") {
			rows = append(rows, row)
		}
	}
	return rows
}

// isAuto reports whether the key of v has the value auto in cfg. For other keys, that word may be a name or a password.
func isAuto(cfg *config.Config, v config.Value) bool { return v.Row.Auto != "" && cfg.IsAuto(v.Key) }

// These are the results that are not a single value.
const (
	resultAdaptive     = "adaptive"
	resultPerClient    = "per_client"
	resultStoreLimited = "store_limited"
)

// describeResult says what the node makes of a key that it decides itself, and returns "" for any other key.
func describeResult(cfg *config.Config, v config.Value) string {
	zone := func() config.Zone { return cfg.Zone(strings.Split(v.Key, ".")[1]) }
	switch name := v.Row.Name; {
	case name == "zone.$name.max_inflight" && zone().AdaptInflight, name == "zone.$name.session_expiry_interval" && zone().ExtendSessions:
		return resultAdaptive
	case !isAuto(cfg, v):
		return ""
	case v.Row.Type != config.Integer && v.Row.Type != config.Bytesize:
		return resultPerClient
	case cfg.Bytes("store.queue_memory") == 0 && v.Row.Plugin == "": // no queue moves to disk
		return v.Text
	}
	return resultStoreLimited
}

// describeKey returns the definition of a key, without a value.
func describeKey(k *config.Key) api.DescribedSetting {
	row := api.DescribedSetting{Key: k.Name, Type: string(k.Type), Choices: k.Enum, Origin: config.OriginDefault.String(), Description: k.Doc}
	if k.Type != config.SecretT {
		row.Default = k.Default
	}
	if k.Type == config.Flag && k.Order != nil { // a switch has only two states
		row.Type, row.Choices = string(config.Enum), k.Order
	}
	if strings.Contains(k.Name, "$") {
		row.Pattern = k.Name
	}
	if k.Hot {
		row.App, row.Hot = k.App, true
	}
	if k.Plugin != "" {
		row.Plugin = "emqx_" + k.Plugin
	}
	return row
}

// PluginStates lists the plugins of all nodes.
func (s *Service) PluginStates(ctx context.Context) (api.PluginStates, error) {
	items, err := admin.Collect(ctx, s.cluster, askPluginStates)
	for _, p := range items {
		for i, problem := range p.Problems {
			p.Problems[i] = audit.TitledError(ctx, problem)
		}
	}
	return api.PluginStates{Items: items}, err
}

// pluginStates handles askPluginStates on this node.
func (s *Service) pluginStates(context.Context, struct{}) (rows []api.PluginState, _ error) {
	for _, p := range s.cluster.Plugins.List() {
		row := api.PluginState{Name: "emqx_" + p.Name, Node: s.cluster.NodeName(), Active: p.Active, AuthOrder: conv.NonZero(p.AuthOrder), Problems: []string{}}
		row.Inherited = p.Inherited
		row.Testable = s.cluster.Plugins.CanProbe(p.Name)
		for _, a := range p.Outages {
			row.Problems = append(row.Problems, s.cluster.Config().Hide(admin.Sentence(a.Title(), a.Why.Error())))
		}
		rows = append(rows, row)
	}
	return rows, nil
}
