package node

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/internal/atomicfile"
	"github.com/lacewing-mqtt/lacewing/node/internal/datadir"
	"github.com/lacewing-mqtt/lacewing/node/internal/startup"
	"github.com/lacewing-mqtt/lacewing/plugins"
)

// A configuration file or an environment variable can go missing, and the defaults would then admit more clients than the operator
// intended. The node therefore records what each of these two layers restricts, and refuses a configuration that ends such a
// restriction by omission. The error has a short code. The operator either states the new value, or accepts the loss by setting
// config.AcceptLossKey to that code.

// restrictionsFiles, in the data directory, each hold a restrictionsRecord. No default can stand in for a mountpoint, a client CA or a
// port that was off, so a node must remember them. A layer that restricts nothing has no file.
var restrictionsFiles = []struct {
	name  string
	layer config.Origin
}{{datadir.RestrictionsFile, config.OriginFile}, {datadir.VariableRestrictionsFile, config.OriginEnvironment}}

// restrictionsRecord is what one layer of the configuration restricted when it was last loaded.
type restrictionsRecord struct {
	config.Restrictions
	// LoadID differs for each start and reload. It changes the code of a loss, so that a code that was left behind accepts no later one.
	LoadID string
}

// authPlugins returns the authentication plugins of this build, sorted.
func (n *Node) authPlugins() (names []string) {
	for _, d := range n.pluginDescriptors() {
		if !d.NoAccessControl {
			names = append(names, d.Name)
		}
	}
	slices.Sort(names)
	return names
}

// runtimeOf returns what the metadata adds to the loaded configuration base.
func (n *Node) runtimeOf(base *config.Config) config.Runtime {
	r := config.Runtime{Overrides: n.overrides()}
	_, r.HasClusterRules = n.meta.View().AccessRules()
	for _, t := range n.meta.View().Tenants() {
		r.TenantZones = append(r.TenantZones, t.Zone)
	}
	for _, d := range n.pluginDescriptors() {
		// A stored state takes precedence over the list of plugins in the configuration.
		switch isLoaded, isStored := (*pluginStates)(n).Active(d.Name); {
		case isLoaded, !isStored && d.IsListedIn(base):
			r.Running = append(r.Running, d.Name)
		case isStored:
			r.Unloaded = append(r.Unloaded, d.Name)
		}
	}
	return r
}

// findConfigLoss returns an error if the loaded configuration base would end a restriction that dir has recorded, although nobody has
// stated that end, or one that mosquitto's files have gained since their translation.
func (n *Node) findConfigLoss(dir datadir.Dir, base *config.Config) error {
	runtime := n.runtimeOf(base)
	cfg, _ := n.layered(base, runtime.Overrides) // applying the configuration logs the invalid values
	var losses []config.Loss
	var ofFile config.Restrictions // what the configuration file restricted
	// The code is a hash of the records and the losses, so it accepts exactly these losses, and only until the next load.
	sum := sha256.New()
	for _, f := range restrictionsFiles {
		text, err := os.ReadFile(dir.File(f.name))
		was := restrictionsRecord{Layer: f.layer}
		if err == nil {
			err = json.Unmarshal(text, &was)
		}
		sum.Write(text)
		switch {
		case errors.Is(err, fs.ErrNotExist): // the layer restricted nothing
		case err == nil:
			losses = append(losses, was.LostIn(cfg, runtime)...)
		case base.Restrictions(f.layer, n.authPlugins()).IsEmpty():
			// The record is unreadable, but its existence shows that the layer restricted something, and now it restricts nothing.
			what := fmt.Sprintf("unknown restrictions, because %s cannot be read: %v", startup.Absolute(dir.File(f.name)), config.FileError(err))
			losses = append(losses, config.Loss{What: what, Layer: f.layer})
		default: // the layer still restricts something, so a loss is not certain
			n.logging.Always.Warn("cannot read which restrictions the configuration had: check that none is missing", "file", startup.Absolute(dir.File(f.name)), "err", err)
		}
		if f.layer == config.OriginFile {
			ofFile = was.Restrictions
		}
	}
	for _, l := range losses {
		fmt.Fprintln(sum, l.What)
	}
	code := fmt.Sprintf("%.4x", sum.Sum(nil))
	accepts := func(c *config.Config) bool { return strings.EqualFold(c.String(config.AcceptLossKey), code) }
	if len(losses) == 0 || accepts(cfg) || accepts(base) { // an old runtime value must not hide a flag or a variable
		return checkTranslationIsCurrent(dir, base, ofFile)
	}
	return errors.New(config.DescribeLosses(losses, ofFile, code))
}

// checkConfigLoss prevents a start that would end a restriction. It runs before the store opens, so that no session is touched.
func (n *Node) checkConfigLoss(ctx context.Context) error {
	err := n.findConfigLoss(n.data, n.LoadedConfig())
	if err != nil && n.meta.Sync(ctx) { // a command may have stated the end while the node was down
		err = n.findConfigLoss(n.data, n.LoadedConfig())
	}
	if err != nil {
		return &StartError{What: "invalid configuration", Err: err, Code: ExitConfig}
	}
	return nil
}

// confirmLoad lets the configuration of a successful start or reload replace the records. It must be called within
// plugins.Set.Reconfigure.
func (n *Node) confirmLoad() {
	n.conf.loadID = rand.Text()
	for _, f := range restrictionsFiles {
		record := restrictionsRecord{n.LoadedConfig().Restrictions(f.layer, n.authPlugins()), n.conf.loadID}
		if err := record.write(n.data.File(f.name)); err != nil {
			n.log.Error("cannot record what the configuration restricts: the node may not notice if that is lost", "err", err)
		}
	}
	n.recordTranslation()
	n.checkEMQX5()
}

func (r restrictionsRecord) write(path string) error {
	if r.IsEmpty() {
		return os.RemoveAll(path)
	}
	text, err := json.Marshal(r)
	if err != nil {
		return err
	}
	return atomicfile.WriteFile(path, text, 0o600)
}

// confirmStart is called when the start can no longer fail.
func (n *Node) confirmStart(ctx context.Context) {
	if n.leavesMosquitto() && !n.awaitsUsers() { // an import reports them itself
		n.reportDifferingUsers()
	}
	_ = n.plugins.Reconfigure(ctx, func(plugins.Refresh) error { // it fails only when the node stops
		n.confirmLoad()
		return nil
	})
	n.finishTranslation(ctx)
}
