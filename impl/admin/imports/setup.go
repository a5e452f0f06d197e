package imports

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/config"
	api "github.com/lacewing-mqtt/lacewing/gen/node"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/internal/certfile"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// applyRequest tells a node to apply the stored import and to report on the listed keys and plugins.
type applyRequest struct {
	Keys, Plugins []string
	Open          bool // open the listeners, after loading the plugins that protect them
}

// applyResult is a node's response to a check or an applyRequest. Refusal is its reason for rejecting the import.
type applyResult struct {
	Refusal string
	Notes   api.ImportNotes
}

// Setup imports settings and plugins. Every node validates the imported settings before they are stored, and they are
// rolled back if a node then rejects them.
func (im *Service) Setup(ctx context.Context, in *api.ImportSetup) (api.ImportNotes, error) {
	im.setupMu.Lock()
	defer im.setupMu.Unlock()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), setupTimeout) // a disconnecting caller must not interrupt the import
	defer cancel()
	im.cluster.Store.Sync(ctx) // if there is no leader, checkWritable reports it
	before, err := im.cluster.Store.Setup()
	if err := errors.Join(err, im.host.CheckWritable()); err != nil {
		return nil, err
	}
	next, request, notes, err := im.add(before, in)
	if err != nil {
		return nil, err
	}
	changes := !reflect.DeepEqual(before, next)
	if changes || in.Check {
		if err := im.validate(next, true); err != nil {
			return nil, err
		}
		forecast, err := callAll(ctx, im, askImportCheck, newCheckRequest(next, request, in))
		if err != nil || in.Check {
			return append(notes, forecast...), err
		}
	}
	if changes {
		if err := im.cluster.Store.PutSetup(ctx, next); err != nil {
			return nil, err
		}
	}
	if _, err := callAll(ctx, im, askImportSettle, applyRequest{}); err != nil {
		rollbackErr := im.cluster.Store.PutSetup(ctx, before)
		_, reopenErr := callAll(ctx, im, askImportSettle, applyRequest{Open: true})
		return nil, errors.Join(err, rollbackErr, reopenErr)
	}
	for _, name := range request.Plugins { // this node goes first, which fixes the plugin order for the cluster
		im.load(ctx, name) // a failure is retried and reported below
	}
	request.Open = true
	all, err := callAll(ctx, im, askImportSettle, request)
	return append(notes, all...), err
}

// Remove deletes the selected imported settings on all nodes, and reports whether there were any. A listener that only the import has
// loses all its keys with its address. Error: Conflict.
func (im *Service) Remove(ctx context.Context, isSelected func(key string) bool) (isFound bool, err error) {
	im.setupMu.Lock()
	defer im.setupMu.Unlock()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), setupTimeout) // as in Setup
	defer cancel()
	before, err := im.cluster.Store.Setup()
	own, next := im.host.OwnConfig(), before
	isRemoved := func(key string) bool {
		l := config.ListenerOf(key)
		return isSelected(key) || l != "" && isSelected(l) && before.Settings[l] != "" && own.String(l) == ""
	}
	next.Settings, next.Files = maps.Clone(before.Settings), maps.Clone(before.Files)
	maps.DeleteFunc(next.Settings, func(key, _ string) bool { return isRemoved(key) })
	maps.DeleteFunc(next.Files, func(key string, _ []byte) bool { return isRemoved(key) })
	if isSelected(config.ACLFileKey) {
		next.Rules, next.FirstRules = "", ""
	}
	if reflect.DeepEqual(before, next) {
		return false, nil
	}
	_, hasClusterRules := im.cluster.Store.View().AccessRules()
	endsRules := next.Rules+next.FirstRules != before.Rules+before.FirstRules
	if endsRules && !hasClusterRules && !own.IsSet(config.ACLFileKey) {
		err = fmt.Errorf(`the imported access rules are in use; first set %s in each node's configuration, or store rules with "lacewing ctl acl import FILE"`, config.ACLFileKey)
	}
	if err = cmp.Or(err, im.validate(next, true)); err != nil {
		return true, admin.Fail(admin.Conflict, "nothing was changed: "+im.cluster.Config().Hide(err.Error()))
	}
	if err := im.cluster.Store.PutSetup(ctx, next); err != nil {
		return true, err
	}
	notes, err := callAll(ctx, im, askImportSettle, applyRequest{Open: true})
	if err != nil {
		rollbackErr := im.cluster.Store.PutSetup(ctx, before)
		_, reopenErr := callAll(ctx, im, askImportSettle, applyRequest{Open: true})
		return true, admin.Fail(admin.Conflict, errors.Join(err, rollbackErr, reopenErr).Error())
	}
	for _, note := range notes {
		if note.State == api.ImportFailed {
			admin.Warn(ctx, "node %s has not confirmed the change: %s", note.Node, note.Why)
		}
	}
	return true, nil
}

// callAll makes a call on every node and collects the notes. It fails if a node rejects the import.
func callAll[A any](ctx context.Context, im *Service, call admin.Query[A, applyResult], args A) (notes api.ImportNotes, err error) {
	ctx, absent := admin.WithAbsent(ctx)
	results, err := call.TellAll(ctx, im.cluster, args)
	for _, a := range results {
		if a.Refusal != "" {
			return nil, errors.New(a.Refusal)
		}
		notes = append(notes, a.Notes...)
	}
	for _, name := range absent.Names() {
		notes = append(notes, api.ImportNote{
			Node: name, State: api.ImportFailed, Why: "the node did not respond and has not loaded the plugins",
			Todo: "run this command again when the node is up",
		})
	}
	return notes, err
}

// add merges the request in with the stored import s. It also returns notes about the settings that it skipped.
func (im *Service) add(s raftstore.Setup, in *api.ImportSetup) (_ raftstore.Setup, request applyRequest, notes api.ImportNotes, err error) {
	notes = api.ImportNotes{}
	s.Settings, s.Files = maps.Clone(s.Settings), maps.Clone(s.Files)
	if in.Complete { // a listener or zone key that the source no longer has may have admitted more clients
		isReplaced := func(key string) bool { return strings.HasPrefix(key, "listener.") || strings.HasPrefix(key, "zone.") }
		maps.DeleteFunc(s.Settings, func(key, _ string) bool { return isReplaced(key) })
		maps.DeleteFunc(s.Files, func(key string, _ []byte) bool { return isReplaced(key) })
	}
	for _, key := range slices.Compact(slices.Sorted(slices.Values(slices.AppendSeq(slices.Collect(maps.Keys(in.Settings)), maps.Keys(in.Files))))) {
		k, canonical, ok := im.cluster.Config().Table().Lookup(key)
		file, isFile := in.Files[key]
		value := in.Settings[key]
		_, runs := im.cluster.Plugins.Running(k.Plugin)
		switch {
		case !ok || canonical != key || isFile && (k.Type != config.String || strings.ContainsAny(key, `/\`)):
			return s, request, nil, fmt.Errorf("key %.100q cannot be imported", key)
		case isFile:
			s.Files[key] = file
			if delete(s.Settings, key); filepath.IsAbs(value) {
				s.Settings[key] = value
			}
		case isListenerAddress(key):
			s.Settings[key], s.MovesListeners = value, true
		case k.Type == config.Address && value != s.Settings[key] && runs:
			notes = append(notes, api.ImportNote{Node: im.cluster.NodeName(), Name: key, State: api.ImportKept, Why: listenerUnchanged})
			continue
		default:
			// In stored values a bare number means milliseconds, but in a file it may have another unit.
			if count, err := strconv.ParseInt(value, 10, 32); err == nil && k.Bare > 0 {
				value = fmt.Sprint(count*int64(k.Bare/time.Millisecond), "ms")
			}
			s.Settings[key] = value
		}
		request.Keys = append(request.Keys, key)
	}
	for _, key := range request.Keys {
		if name := bridgeOf(key); name != "" { // the old broker may still run this bridge, with the same client ID
			s.Settings["bridge."+name+".start_type"] = "manual"
		}
	}
	if in.Rules != "" {
		s.Rules = in.Rules
	}
	if in.FirstRules != "" || in.Complete && in.Rules != "" {
		s.FirstRules = in.FirstRules
	}
	if in.Rules != "" || in.FirstRules != "" {
		request.Keys = append(request.Keys, config.ACLFileKey)
	}
	for _, name := range in.Plugins {
		if !slices.ContainsFunc(im.cluster.Plugins.List(), func(p plugins.Status) bool { return p.Name == name }) {
			return s, request, nil, fmt.Errorf("plugin %.100q does not exist on this node", name)
		}
	}
	request.Plugins = in.Plugins
	return s, request, notes, nil
}

// check validates an import, and reports the keys that would not take effect on this node.
func (im *Service) check(_ context.Context, c checkRequest) (out applyResult, err error) {
	if err := im.validate(c.Setup, false); err != nil {
		return im.refusal(err), nil
	}
	if !c.DryRun {
		im.applyingUntil.Store(new(time.Now().Add(setupTimeout)))
	}
	own := im.host.OwnConfig().under(c.Setup)
	imported, _ := own.With(config.Overrides{Cluster: c.Settings}) // already validated
	for _, key := range c.Keys {
		if note := im.describeKey(key, own, imported); note.State == api.ImportKept && key != config.ACLFileKey {
			out.Notes = append(out.Notes, note)
		}
	}
	openings, err := im.findOpenings(c, own)
	out.Notes = append(out.Notes, openings...)
	return out, err
}

func (im *Service) refusal(err error) applyResult {
	if err == nil {
		return applyResult{}
	}
	return applyResult{Refusal: im.cluster.NodeName() + ": " + im.cluster.Config().Hide(err.Error())}
}

// validate returns an error if the node could not start with the import s.
func (im *Service) validate(s raftstore.Setup, withFiles bool) error {
	dir, err := os.MkdirTemp(im.dataDir, "."+importedDir)
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir) // if this fails, the files are still protected by the data directory's permissions
	own := im.host.OwnConfig().under(s)
	values, err := own.unpack(s, dir)
	if err != nil {
		return err
	}
	// Validate also the values that the node's own settings mask, because those settings may be removed later.
	unmasked, err := own.With(config.Overrides{Cluster: values})
	if err != nil {
		return err
	}
	cfg, _ := own.withImported(values) // any remaining errors are not caused by the import
	if err := im.host.CheckConfig(cfg, unmasked.Path(config.ACLFileKey)); err != nil || !withFiles {
		return err
	}
	return im.validateListeners(cfg, s)
}

func (im *Service) validateListeners(cfg *config.Config, s raftstore.Setup) error {
	for key, cert := range s.Files { // a listener that is off here may be enabled on another node
		if of, ok := strings.CutSuffix(key, ".certfile"); ok && s.Files[of+".keyfile"] != nil {
			if _, err := certfile.ParsePairs(cert, s.Files[of+".keyfile"]); err != nil {
				return fmt.Errorf("%s: %w", of, err)
			}
		}
	}
	for _, l := range cfg.Listeners() {
		if err := im.host.CheckListener(l); err != nil {
			return fmt.Errorf("%s: %w", l.Key(), err)
		}
	}
	return nil
}

// apply puts the stored import into effect on this node.
func (im *Service) apply(ctx context.Context, request applyRequest) (out applyResult, err error) {
	if err := im.host.AwaitSync(ctx); err != nil {
		return out, err
	}
	setup, err1 := im.cluster.Store.Setup()
	own := im.host.OwnConfig().under(setup)
	values, err2 := own.unpack(setup, filepath.Join(im.dataDir, importedDir))
	rejected := im.host.ApplyMetadata(ctx) // the plugins of the import are reported below
	if err := errors.Join(err1, err2, rejected); err != nil {
		return im.refusal(err), nil
	}
	im.cluster.Engine.CleanACLAll()
	imported, _ := own.With(config.Overrides{Cluster: values}) // already validated
	for _, name := range request.Plugins {
		out.Notes = append(out.Notes, im.load(ctx, name))
	}
	if !request.Open {
		return out, nil
	}
	im.applyingUntil.Store(nil)
	isRollback := len(request.Keys)+len(request.Plugins) == 0
	if !isRollback && !slices.ContainsFunc(out.Notes, func(n api.ImportNote) bool { return n.State == api.ImportFailed }) {
		im.host.FinishSetup(ctx)
	}
	failures := im.host.OpenListeners()
	for _, l := range im.cluster.Config().Listeners() {
		if err := failures[l.Key()]; err != nil {
			note := describeOpenError(im.host, l, err)
			note.Node = im.cluster.NodeName()
			out.Notes = append(out.Notes, note)
		}
	}
	for _, key := range request.Keys {
		note := im.describeKey(key, own, imported)
		if usesCopy(im.cluster.Config(), setup, key) {
			note.Why = "the node cannot read " + setup.Settings[key] + " or the file that belongs to it, so it uses a copy that renewals do not reach"
			note.Todo = "let the node's user read the files and restart the node, or run: lacewing ctl config set " + key + " PATH"
		}
		out.Notes = append(out.Notes, note)
	}
	if im.retainsInMemory() {
		out.Notes = append(out.Notes, api.ImportNote{
			Node: im.cluster.NodeName(), State: api.ImportHolds, Why: "the node has " + retainerStorageKey + " = ram, so a restart deletes its retained messages",
			Todo: "set the key to disc, or run this command again after each restart",
		})
	}
	return out, nil
}

// describeKey reports whether the imported value of a key is in effect, and what the operator still has to do.
func (im *Service) describeKey(key string, own OwnConfig, imported *config.Config) api.ImportNote {
	note := api.ImportNote{Node: im.cluster.NodeName(), Name: key, State: api.ImportHolds}
	k, _, known := own.Table().Lookup(key)
	_, clusterRules := im.cluster.Store.View().AccessRules()
	switch why := own.whyIgnored(key); {
	case key == config.ACLFileKey && clusterRules:
		note.State, note.Why = api.ImportKept, "the imported access rules are not in effect: the cluster has its own"
		note.Todo = "merge " + imported.Path(key) + " into them"
	case !known:
		note.State, note.Why = api.ImportFailed, why
	case why != "" && k.Type != config.SecretT && own.Text(key) == imported.Text(key):
	case why != "" && key == config.ACLFileKey:
		note.State, note.Why = api.ImportKept, "the imported access rules are not in effect: "+why
		note.Todo = "remove that key, or copy the rules from " + imported.Path(key) + " into " + own.Path(key)
	case why != "" && isListenerAddress(key) && imported.String(key) != "off":
		note.State, note.Why = api.ImportKept, why+", so it does not listen on "+imported.String(key)
		note.Todo = "if clients use that address, remove the key from the node's configuration"
	case why != "":
		note.State, note.Why = api.ImportKept, why
	case key == config.ACLFileKey:
		note.Why = "the ACL file is now " + imported.Path(key)
	case !k.Hot && k.Plugin == "" && !strings.HasPrefix(key, "listener.") && im.host.StartedConfig().Text(key) != imported.Text(key):
		note.State, note.Why, note.Todo = api.ImportWaits, "the value is stored and takes effect after a restart", "restart the node"
	}
	return note
}

func (im *Service) load(ctx context.Context, name string) api.ImportNote {
	note := api.ImportNote{Node: im.cluster.NodeName(), Name: name, State: api.ImportHolds}
	if im.host.WasUnloaded(name) {
		note.State, note.Why, note.Todo = api.ImportKept, "the plugin was unloaded on this node", "to enable it, run: lacewing ctl plugins load "+name
	} else if err := im.cluster.Plugins.Load(ctx, name); err != nil && !errors.Is(err, plugins.ErrAlreadyStarted) {
		note.State, note.Why, note.Todo = api.ImportFailed, im.cluster.Config().Hide(err.Error()), "fix the error and run this command again"
	}
	return note
}
