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
	"strings"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/internal/atomicfile"
	"github.com/lacewing-mqtt/lacewing/node/internal/datadir"
	"github.com/lacewing-mqtt/lacewing/node/internal/startup"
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

// findLoss returns an error if the loaded configuration base would end a restriction that dir has recorded, although nobody has
// stated that end, or one that mosquitto's files have gained since their translation.
func (c *configLayers) findLoss(dir datadir.Dir, base *config.Config) error {
	runtime := c.runtimeOf(base)
	cfg, _ := c.layered(base, runtime.Overrides) // applying the configuration logs the invalid values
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
		case base.Restrictions(f.layer, c.authPlugins()).IsEmpty():
			// The record is unreadable, but its existence shows that the layer restricted something, and now it restricts nothing.
			what := fmt.Sprintf("unknown restrictions, because %s cannot be read: %v", startup.Absolute(dir.File(f.name)), config.FileError(err))
			losses = append(losses, config.Loss{What: what, Layer: f.layer})
		default: // the layer still restricts something, so a loss is not certain
			c.always.Warn("cannot read which restrictions the configuration had: check that none is missing", "file", startup.Absolute(dir.File(f.name)), "err", err)
		}
		if f.layer == config.OriginFile {
			ofFile = was.Restrictions
		}
	}
	for _, l := range losses {
		fmt.Fprintln(sum, l.What)
	}
	code := fmt.Sprintf("%.4x", sum.Sum(nil))
	accepts := func(cfg *config.Config) bool { return strings.EqualFold(cfg.String(config.AcceptLossKey), code) }
	if len(losses) == 0 || accepts(cfg) || accepts(base) { // an old runtime value must not hide a flag or a variable
		return checkTranslationIsCurrent(dir, base, ofFile)
	}
	return errors.New(config.DescribeLosses(losses, ofFile, code))
}

// checkLoss prevents a start that would end a restriction. It runs before the store opens, so that no session is touched.
func (c *configLayers) checkLoss(ctx context.Context) error {
	err := c.findLoss(c.data, c.base.Load())
	if err != nil && c.meta.Sync(ctx) { // a command may have stated the end while the node was down
		err = c.findLoss(c.data, c.base.Load())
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
		record := restrictionsRecord{n.LoadedConfig().Restrictions(f.layer, n.layers.authPlugins()), n.conf.loadID}
		if err := record.write(n.data.File(f.name)); err != nil {
			n.log.Error("cannot record what the configuration restricts: the node may not notice if that is lost", "err", err)
		}
	}
	n.takeover.recordTranslation()
	n.takeover.review()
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

// checkRuntimeRestrictions prevents the start if settings of EMQX 5 that nobody has chosen appear on a node that was secured at runtime.
// The translation checks the other restrictions itself, but it cannot see the metadata.
func (c *configLayers) checkRuntimeRestrictions(cfg *config.Config) error {
	t, view := cfg.Translation(), c.meta.View()
	if len(t.Unchosen) == 0 {
		return nil
	}
	var found []string
	for _, w := range cfg.Table().Defaults().Policy(nil).Weaker(cfg.StatedPolicy(nil, config.OriginCluster)) {
		if !w.IsUnused && !w.Row.IsAdminLogin() {
			found = append(found, "the runtime value of "+w.Key)
		}
	}
	plugins := view.PluginStates(c.meta.NodeID())
	for _, name := range sortedKeys(plugins) {
		if plugins[name] && strings.HasPrefix(name, "auth_") {
			found = append(found, "the plugin "+name)
		}
	}
	if _, hasRules := view.AccessRules(); hasRules || view.HasAccessLists() {
		found = append(found, "the stored access rules")
	}
	switch {
	case len(found) == 0:
	case ReadDirectoryState(cfg.String("node.data_dir")) == Untranslated: // in a check, c.data is temporary
		return &StartError{What: "invalid configuration", Err: errors.New(t.DescribeConflict(found)), Code: ExitConfig}
	default: // the restrictions may have been set with the translation in effect, here or on another member
		c.logNotice(t.DescribeConflict(found))
	}
	return nil
}
