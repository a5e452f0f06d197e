package connectors

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

const (
	askBridges      admin.Query[struct{}, []plugins.BridgeDefinition] = "bridges"
	askForgetBridge admin.Query[string, bool]                         = "bridge.forget"
	askSyncBridges  admin.Query[struct{}, bool]                       = "bridges.sync"
)

// sourceOrder ranks the sources of a bridge that nodes define in different ways. The one that is hardest to change is shown.
var sourceOrder = []api.BridgeSource{api.BridgeFromFile, api.BridgeFromPlugin, api.BridgeFromAPI}

// Bridges returns the bridges of all nodes with their settings, sorted by name.
func (s *Service) Bridges(ctx context.Context) (api.Bridges, error) {
	all, err := askBridges.Ask(ctx, s.cluster, "", struct{}{})
	items := []api.Bridge{}
	for _, of := range all {
		for _, d := range of.Value {
			items = append(items, api.Bridge{Name: d.Name, Source: api.BridgeSource(d.Source), Settings: d.Settings})
		}
	}
	slices.SortStableFunc(items, func(a, b api.Bridge) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), slices.Index(sourceOrder, a.Source)-slices.Index(sourceOrder, b.Source))
	})
	items = slices.CompactFunc(items, func(a, b api.Bridge) bool { return a.Name == b.Name })
	for i, b := range items {
		items[i].Etag = bridgeETag(s.cluster.Store.View(), b)
	}
	return api.Bridges{Items: items}, err
}

// Bridge returns one bridge. Errors: ObjectNotFound.
func (s *Service) Bridge(ctx context.Context, name string) (api.Bridge, error) {
	all, err := s.Bridges(ctx)
	if i := slices.IndexFunc(all.Items, func(b api.Bridge) bool { return b.Name == name }); i >= 0 {
		return all.Items[i], nil
	}
	return api.Bridge{}, cmp.Or(err, noConnector(plugins.KindBridge, name))
}

// PutBridge creates a bridge for the whole cluster, or replaces the settings of one that was created in that way. A
// precondition decides by itself whether the bridge may be new. Errors: BadParam, ObjectNotFound, Conflict, Retryable.
func (s *Service) PutBridge(ctx context.Context, name string, settings map[string]string, create bool) (api.Bridge, error) {
	read := func(v raftstore.View) string { return storedBridge(v, name) }
	err := raftstore.Update(ctx, s.cluster.Store, read, func(write context.Context, stored string) error {
		own, err := s.cluster.Plugins.Bridging()
		if err == nil {
			own.SyncBridges(ctx) // masked secrets are taken from the running bridge
		}
		if err := cmp.Or(s.checkBridgeWrite(ctx, name, stored != "", create), err); err != nil {
			return err
		}
		return own.PutBridge(write, name, settings)
	})
	if err != nil {
		return api.Bridge{}, bridgeError(err)
	}
	if _, err := askSyncBridges.TellAll(ctx, s.cluster, struct{}{}); err != nil {
		return api.Bridge{}, err
	}
	return s.Bridge(ctx, name)
}

// checkBridgeWrite returns an error unless the request may store a definition of the bridge.
func (s *Service) checkBridgeWrite(ctx context.Context, name string, isStored, create bool) error {
	old, err := s.Bridge(ctx, name)
	precondition := admin.PreconditionOf(ctx)
	switch {
	case err != nil && admin.KindOf(err) != admin.ObjectNotFound:
		return err
	case create && (err == nil || isStored):
		return admin.Refuse(admin.AlreadyExists, "bridge %q already exists", name)
	case old.Source == api.BridgeFromFile:
		return admin.Refuse(admin.ReadOnly, "bridge %q is defined in a configuration file; change it there", name)
	case old.Source == api.BridgeFromPlugin:
		return admin.Refuse(admin.ReadOnly, "bridge %q is part of the configuration of plugin %s; change it there, or delete it and create it again", name, plugins.BridgePlugin)
	case isStored:
		return precondition.Check("bridge "+name, bridgeETag(s.cluster.Store.View(), old))
	case !create && precondition.IsZero():
		return noConnector(plugins.KindBridge, name)
	}
	return precondition.Check("bridge "+name, "")
}

// DeleteBridge deletes a bridge that is not from a configuration file. Errors: ObjectNotFound, Conflict, Retryable.
func (s *Service) DeleteBridge(ctx context.Context, name string) error {
	old, err := s.Bridge(ctx, name)
	if err != nil {
		return err
	}
	if old.Source == api.BridgeFromFile {
		return admin.Refuse(admin.ReadOnly, "bridge %q is defined in a configuration file; remove it there", name)
	}
	own, err := s.cluster.Plugins.Bridging()
	if err != nil {
		return bridgeError(err)
	}
	write := ifBridgeMatches(ctx, name, old)
	if old.Source == api.BridgeFromPlugin { // each node has its own definition, so there is no single write to check
		write = ctx
		if err := admin.PreconditionOf(ctx).Check("bridge "+name, old.Etag); err != nil {
			return err
		}
		if _, err := askForgetBridge.TellAll(ctx, s.cluster, name); err != nil {
			return err
		}
	}
	if err := own.DeleteBridge(write, name); err != nil {
		return bridgeError(err)
	}
	_, err = askSyncBridges.TellAll(ctx, s.cluster, struct{}{})
	return err
}

// endSession stops a bridge, which would otherwise begin another session at once, and ends its session at the remote broker.
func (s *Service) endSession(ctx context.Context, kind, name string) error {
	if kind != plugins.KindBridge {
		return admin.Fail(admin.Conflict, "only a bridge has a session to end")
	}
	own, err := s.cluster.Plugins.Bridging()
	if err != nil {
		return bridgeError(err)
	}
	b, err := s.Bridge(ctx, name)
	if err != nil {
		return err
	}
	if err := s.ControlConnector(ctx, kind, name, api.ConnectorAction{Action: api.ActionStop}); err != nil {
		return err
	}
	if err := own.EndSession(ctx, name); err != nil {
		return admin.Fail(admin.Conflict, fmt.Sprintf("bridge %s is stopped, but its session at the remote broker could not be ended: %v", name, err))
	}
	if strings.Contains(b.Settings["client_id"], "${node}") && len(s.cluster.Nodes()) > 1 {
		admin.Warn(ctx, "client_id contains ${node}, so only the session of node %s has ended", s.cluster.NodeName())
	}
	return nil
}

// TestBridge connects to a remote broker from this node. Errors: BadParam, Conflict.
func (s *Service) TestBridge(ctx context.Context, name string, settings map[string]string) (api.BridgeTestResult, error) {
	own, err := s.cluster.Plugins.Bridging()
	if err != nil {
		return api.BridgeTestResult{}, bridgeError(err)
	}
	notes, err := own.TestBridge(ctx, name, settings)
	result := api.BridgeTestResult{Ok: err == nil, Notes: append([]string{}, notes...)}
	if errors.Is(err, plugins.ErrBadConfig) {
		return result, bridgeError(err)
	} else if err != nil {
		result.Error = new(err.Error())
	}
	return result, nil
}

func bridgeError(err error) error {
	if e, ok := errors.AsType[*admin.Error](err); ok { // from a condition
		return e
	}
	e := &admin.Error{Kind: admin.Conflict, Message: err.Error()}
	switch {
	case errors.Is(err, raftstore.ErrOlderNode), errors.Is(err, raftstore.ErrUnknownLevel):
		return admin.FeatureError(err)
	case errors.Is(err, plugins.ErrBadConfig), errors.Is(err, raftstore.ErrInvalid):
		text := strings.TrimPrefix(e.Message, plugins.ErrBadConfig.Error()+": ")
		e.Kind, e.Message = admin.BadParam, strings.ReplaceAll(text, "\n", "; ")
	case errors.Is(err, raftstore.ErrNoLeader):
		e.Kind = admin.Retryable
	}
	return e
}

func (s *Service) answerBridges(q admin.Queries) {
	askBridges.Answer(q, func(context.Context, struct{}) (all []plugins.BridgeDefinition, _ error) {
		if own, err := s.cluster.Plugins.Bridging(); err == nil {
			all = own.Bridges()
		}
		return all, nil
	})
	askSyncBridges.Answer(q, func(ctx context.Context, _ struct{}) (bool, error) {
		own, err := s.cluster.Plugins.Bridging()
		if err == nil {
			own.SyncBridges(ctx)
		}
		return err == nil, nil
	})
	askForgetBridge.Answer(q, func(ctx context.Context, name string) (bool, error) {
		if err := s.forgetBridge(ctx, name); err != nil {
			return false, bridgeError(err)
		}
		return true, nil
	})
}

// forgetBridge deletes the runtime settings that define a bridge on this node.
func (s *Service) forgetBridge(ctx context.Context, name string) error {
	store := s.cluster.Store
	view := store.View()
	next := view.Settings(store.NodeID())
	for _, o := range s.cluster.Config().Overrides() {
		if strings.HasPrefix(o.Key, "bridge."+name+".") {
			next.Delete(raftstore.Cluster, o.Key)
		}
	}
	if err := store.ChangeSettings(ctx, view.Settings(store.NodeID()), next); err != nil {
		return err
	}
	return s.cluster.Local.Reconfigure(ctx)
}
