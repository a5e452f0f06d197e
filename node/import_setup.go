package node

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/config"
	api "github.com/lacewing-mqtt/lacewing/gen/node"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/control"
	"github.com/lacewing-mqtt/lacewing/internal/certfile"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// settling asks a node to put the stored setup into effect, and to say what has become of these.
type settling struct{ Keys, Plugins []string }

// settled is the answer.
type settled struct {
	Refusal string
	Notes   api.ImportNotes
}

// Setup implements control.Importer. Every node checks it before it is stored, and it is taken back if one of them
// then refuses to run with it.
func (im *importer) Setup(ctx context.Context, in *api.ImportSetup) (api.ImportNotes, error) {
	n := im.n
	im.setting.Lock()
	defer im.setting.Unlock()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), control.Timeout) // never left half done
	defer cancel()
	n.meta.Sync(ctx) // without a leader the node is not changeable
	before, err := n.meta.Setup()
	if err := errors.Join(err, n.changeable(), n.meta.MayImport()); err != nil {
		return nil, err
	}
	next, ask, notes, err := im.add(before, in)
	if err != nil {
		return nil, err
	}
	changes := !reflect.DeepEqual(before, next)
	if changes {
		if err := im.checkAll(ctx, next); err != nil {
			return nil, err
		}
	}
	if in.Check {
		return notes, nil
	}
	if changes {
		if err := n.meta.PutSetup(ctx, next); err != nil {
			return nil, err
		}
	}
	if _, err := im.tellAll(ctx, askImportSettle, settling{}); err != nil {
		return nil, errors.Join(err, n.meta.PutSetup(ctx, before), n.Reconfigure(ctx))
	}
	for _, name := range ask.Plugins { // here first: that settles their order for all
		im.load(ctx, name) // what fails is tried again below, and told then
	}
	all, err := im.tellAll(ctx, askImportSettle, ask)
	return append(notes, all...), err
}

func (im *importer) tellAll(ctx context.Context, question string, args any) (notes api.ImportNotes, err error) {
	ctx, absent := admin.WithAbsent(ctx)
	answers, err := admin.TellAll[settled](ctx, im.n.service, question, args)
	for _, a := range answers {
		if a.Refusal != "" {
			return nil, errors.New(a.Refusal)
		}
		notes = append(notes, a.Notes...)
	}
	for _, name := range absent.Names() {
		notes = append(notes, api.ImportNote{
			Node: name, State: api.ImportFailed, Why: "the node does not answer, and has not loaded the plugins",
			Todo: "run this command again when it is back",
		})
	}
	return notes, err
}

// add returns a setup with what is brought now, and notes on what is not taken as it is.
func (im *importer) add(s raftstore.Setup, in *api.ImportSetup) (_ raftstore.Setup, ask settling, notes api.ImportNotes, err error) {
	n, notes := im.n, api.ImportNotes{}
	s.Settings, s.Files = maps.Clone(s.Settings), maps.Clone(s.Files)
	for _, key := range slices.Concat(sortedKeys(in.Settings), sortedKeys(in.Files)) {
		k, canonical, ok := n.table.Lookup(key)
		file, isFile := in.Files[key]
		value := in.Settings[key]
		_, runs := n.plugins.Running(k.Plugin)
		switch {
		case !ok || canonical != key || isFile && (k.Type != config.String || strings.ContainsAny(key, `/\`)):
			return s, ask, nil, fmt.Errorf("%.100q is no key that can be brought", key)
		case isFile:
			s.Files[key] = file
		case k.Type == config.Address && value != s.Settings[key] && (runs || s.Settings[key] != "" && k.Plugin == ""):
			notes = append(notes, api.ImportNote{Node: n.name, Name: key, State: api.ImportKept, Why: "a listener of the node is neither moved nor closed"})
			continue
		default:
			// A number alone is milliseconds among stored values, and may be something else in a file.
			if count, err := strconv.ParseInt(value, 10, 32); err == nil && k.Bare > 0 {
				value = fmt.Sprint(count*int64(k.Bare/time.Millisecond), "ms")
			}
			s.Settings[key] = value
		}
		ask.Keys = append(ask.Keys, key)
	}
	for _, key := range ask.Keys {
		if name := bridgeOf(key); name != "" { // the old broker runs it still, under the same client id
			s.Settings["bridge."+name+".start_type"] = "manual"
		}
	}
	if in.Rules != "" {
		s.Rules = in.Rules
	}
	if in.FirstRules != "" {
		s.FirstRules = in.FirstRules
	}
	if in.Rules != "" || in.FirstRules != "" {
		ask.Keys = append(ask.Keys, aclKey)
	}
	for _, name := range in.Plugins {
		if !slices.ContainsFunc(n.plugins.List(), func(p plugins.Status) bool { return p.Name == name }) {
			return s, ask, nil, fmt.Errorf("the node has no plugin %.100q", name)
		}
	}
	ask.Plugins = in.Plugins
	return s, ask, notes, nil
}

// checkAll tries a setup here, and on the other nodes without its files: private keys travel sealed only.
func (im *importer) checkAll(ctx context.Context, s raftstore.Setup) error {
	if err := im.try(s, true); err != nil {
		return err
	}
	_, err := im.tellAll(ctx, askImportCheck, raftstore.Setup{Settings: s.Settings})
	return err
}

func (im *importer) check(_ context.Context, s raftstore.Setup) (settled, error) {
	return im.refusal(im.try(s, false)), nil
}

func (im *importer) refusal(err error) settled {
	if err == nil {
		return settled{}
	}
	return settled{Refusal: im.n.name + ": " + im.n.Config().Hide(err.Error())}
}

// try says why the node would not start with a setup.
func (im *importer) try(s raftstore.Setup, withFiles bool) error {
	dir, err := os.MkdirTemp(im.n.data.path, "."+importedDir)
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir) // what stays is as private as the data directory
	own := im.n.ownConfig()
	values, err := own.unpack(s, dir)
	if err != nil {
		return err
	}
	// Also the values that the node's own ones hide: those may go.
	bare, err := own.With(config.Overrides{Cluster: values})
	if err != nil {
		return err
	}
	cfg, _ := own.over(values) // what faults are left are not the setup's
	all := settings(cfg)
	_, err = parseACLFile(bare.Path(aclKey))
	err = errors.Join(all.Validate(), err)
	for _, z := range zones(cfg) {
		err = errors.Join(err, z.Validate())
	}
	if err != nil || !withFiles {
		return err
	}
	return im.tryListeners(cfg, s)
}

func (im *importer) tryListeners(cfg *config.Config, s raftstore.Setup) error {
	for key, cert := range s.Files { // another node may have open what is off here
		if of, ok := strings.CutSuffix(key, ".certfile"); ok && s.Files[of+".keyfile"] != nil {
			if _, err := certfile.ParsePair(cert, s.Files[of+".keyfile"]); err != nil {
				return fmt.Errorf("%s: %w", of, err)
			}
		}
	}
	for _, l := range cfg.Listeners() {
		o, err := im.n.listenOptions(l.Name, listenerKey(l), l)
		if err == nil && o.TLS != nil {
			_, err = o.TLS.Config()
		}
		if err != nil {
			return fmt.Errorf("%s: %w", listenerKey(l), err)
		}
	}
	return nil
}

func (im *importer) settle(ctx context.Context, ask settling) (out settled, err error) {
	n := im.n
	for !n.meta.Sync(ctx) {
		select {
		case <-ctx.Done():
			return out, admin.Away(n.name, raftstore.ErrNoLeader)
		case <-time.After(100 * time.Millisecond):
		}
	}
	setup, err1 := n.meta.Setup()
	own := n.ownConfig()
	values, err2 := own.unpack(setup, n.data.file(importedDir))
	if err := errors.Join(err1, err2, n.Reconfigure(ctx)); err != nil {
		return im.refusal(err), nil
	}
	n.engine.CleanACLAll()
	brought, _ := own.With(config.Overrides{Cluster: values}) // it was tried
	for _, key := range ask.Keys {
		out.Notes = append(out.Notes, im.noteOn(key, own, brought))
	}
	for _, name := range ask.Plugins {
		out.Notes = append(out.Notes, im.load(ctx, name))
	}
	return out, nil
}

// noteOn says what has become of the value that a key has in brought.
func (im *importer) noteOn(key string, own ownConfig, brought *config.Config) api.ImportNote {
	note := api.ImportNote{Node: im.n.name, Name: key, State: api.ImportHolds}
	k, _, known := own.Table().Lookup(key)
	switch why := own.keeps(key); {
	case !known:
		note.State, note.Why = api.ImportFailed, why
	case why != "" && k.Type != config.SecretT && own.Text(key) == brought.Text(key):
	case why != "" && key == aclKey:
		note.State, note.Why = api.ImportKept, "the rules of the source do not hold: "+why
		note.Todo = "take that key out, or copy the rules of " + brought.Path(key) + " into " + own.Path(key)
	case why != "":
		note.State, note.Why = api.ImportKept, why
	case key == aclKey:
		note.Why = "the rules are now those of " + brought.Path(key)
	case key == "bridge."+bridgeOf(key)+".address":
		note.Why = "the bridge does not start by itself: the old broker runs it too"
		note.Todo = "when that is switched off: lacewing ctl bridges start " + bridgeOf(key)
	case !k.Hot && k.Plugin == "" && im.started.Text(key) != brought.Text(key):
		note.State, note.Why, note.Todo = api.ImportWaits, "it is stored, and read at the start", "restart the node"
	case k.Type == config.Address && k.Plugin == "" && brought.String(key) != "off":
		name := strings.Replace(strings.Replace(key, "listener.", "mqtt:", 1), ".", " ", 1)
		if im.n.openAs(name) == nil {
			note.State, note.Why, note.Todo = api.ImportWaits, "the listener is not open", "restart the node when its address is free"
		}
	}
	return note
}

func (im *importer) load(ctx context.Context, name string) api.ImportNote {
	n := im.n
	note := api.ImportNote{Node: n.name, Name: name, State: api.ImportHolds}
	if active, known := (*pluginStates)(n).Active(name); known && !active {
		note.State, note.Why, note.Todo = api.ImportKept, "it was unloaded here", "if it is wanted: lacewing ctl plugins load "+name
	} else if err := n.plugins.Load(ctx, name); err != nil && !errors.Is(err, plugins.ErrAlreadyStarted) {
		note.State, note.Why, note.Todo = api.ImportFailed, n.Config().Hide(err.Error()), "mend that, and run this command again"
	}
	return note
}
