package node

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/admin/imports"
	"github.com/lacewing-mqtt/lacewing/impl/admin/settings"
	"github.com/lacewing-mqtt/lacewing/internal/alarm"
	"github.com/lacewing-mqtt/lacewing/internal/atomicfile"
	"github.com/lacewing-mqtt/lacewing/internal/gate"
	"github.com/lacewing-mqtt/lacewing/internal/lazyregexp"
	"github.com/lacewing-mqtt/lacewing/plugins"
)

// These files of the data directory each hold a restrictionsRecord. The defaults admit everybody, so a node must remember that its
// configuration said otherwise.
const (
	restrictionsFile = "restrictions"           // for the configuration files; its damage closes a node that has none
	variablesFile    = "restrictions.variables" // for the variables and flags; it only causes warnings
)

// restrictionsRecord is what the configuration restricted when it was last loaded.
type restrictionsRecord struct {
	config.Restrictions
	// LoadID differs for each start and reload. It changes the record's code, so that a code that was left behind does not accept a
	// later loss.
	LoadID string
}

// A configLoss says what a vanished file restricted, and the configuration in its place does not.
type configLoss struct {
	reason     error // nil if nothing is lost
	exposesAPI bool
	acceptsACL bool // the operator has accepted the loss of the file together with that of the ACL file
	isMasked   bool // only runtime values make up for the file, and a command could remove those
}

// selectAuthPlugins returns the authentication plugins of this build for which isWanted is true, sorted.
func (n *Node) selectAuthPlugins(isWanted func(name string) bool) (names []string) {
	for _, p := range n.plugins.List() {
		if n.plugins.Protects(p.Name) && isWanted(p.Name) {
			names = append(names, p.Name)
		}
	}
	slices.Sort(names)
	return names
}

// readRestrictions returns a record of a data directory and its text. Without a record, the error is [fs.ErrNotExist].
func (d dataDir) readRestrictions(name string) (was restrictionsRecord, text []byte, err error) {
	info, err := os.Stat(d.file(name))
	if err != nil {
		return was, nil, err
	}
	was.RecordedAt = info.ModTime()
	if text, err = os.ReadFile(d.file(name)); err == nil {
		err = json.Unmarshal(text, &was)
	}
	return was, text, err
}

// lossCode returns the code that accepts the loss of the file that a record describes, alone or with the ACL file.
func lossCode(record []byte, withACL bool) string {
	if withACL {
		record = slices.Concat(record, []byte("acl"))
	}
	return fmt.Sprintf("%.4x", sha256.Sum256(record))
}

// hasLossCode reports whether one of the configurations has that code.
func hasLossCode(record []byte, withACL bool, all ...*config.Config) bool {
	return slices.ContainsFunc(all, func(cfg *config.Config) bool {
		return strings.EqualFold(cfg.String(config.AcceptLossKey), lossCode(record, withACL))
	})
}

// findEnded names the restrictions of was that have ended in cfg, which is base with the replicated layers. What a command has set has
// taken precedence all along, or has been chosen since, so it loses nothing.
func (n *Node) findEnded(was config.Restrictions, base, cfg *config.Config) []string {
	remaining := slices.DeleteFunc(slices.Clone(was.Plugins), func(name string) bool {
		_, isStored := (*pluginStates)(n).Active(name)
		return !isStored && !cfg.ListsPlugin(name)
	})
	return slices.DeleteFunc(was.EndedIn(cfg, remaining), imports.NewOwnConfig(base, n.overrides()).IsCommanded)
}

// findConfigLoss compares the record with cfg, which is base with the replicated layers.
func (n *Node) findConfigLoss(base, cfg *config.Config) (loss configLoss) {
	was, text, err := n.data.readRestrictions(restrictionsFile)
	if errors.Is(err, fs.ErrNotExist) {
		return loss
	}
	if err != nil { // it may have restricted anything
		was = restrictionsRecord{Restrictions: config.Restrictions{HasMain: true}}
	}
	if !was.HasVanished(cfg) {
		return loss
	}
	loss.acceptsACL = hasLossCode(text, true, cfg, base) // an old runtime value must not hide a flag or a variable
	if loss.acceptsACL || hasLossCode(text, false, cfg, base) {
		return loss
	}
	layers := was.VanishedLayers(cfg)
	restore, then := "restart the node with that file in --config", ""
	if len(layers) > 0 {
		was.File = strings.Join(layers, " or ")
	}
	if len(layers) > 0 || was.File == cfg.File() {
		restore = "restore the file and restart the node"
	}
	if isReload := base != n.LoadedConfig(); isReload && cfg.File() != "" {
		restore, then = "restore the file and reload it", " and reload again"
	}
	missing, lacksACL := "it", n.lacksACLFile(cfg)
	if lacksACL {
		missing = "it and without the ACL file, which is missing or empty too"
	}
	accept := fmt.Sprintf(`to continue without %s, run "lacewing ctl config set --node %s %s %s"%s, or start the node with --set %[3]s=%[4]s`,
		missing, n.name, config.AcceptLossKey, lossCode(text, lacksACL), then)
	if standIn := n.acl.lost.Load(); standIn != nil && !lacksACL {
		accept += "; in addition, " + standIn.invalid.Error()
	}
	if err != nil {
		loss.reason = fmt.Errorf("the node had a configuration file that restricted access, and its record %s cannot be read (%v); "+
			"restore the configuration file and restart the node with it; %s", absolute(n.data.file(restrictionsFile)), config.FileError(err), accept)
		return loss
	}
	var lost []string
	for _, name := range n.findEnded(was.Restrictions, base, cfg) {
		k, _, _ := cfg.Table().Lookup(name)
		if (k.Plugin == "" || n.plugins.IsActive(k.Plugin)) && (name != config.ACLFileKey || !n.hasRules(cfg)) {
			lost = append(lost, name)
			loss.exposesAPI = loss.exposesAPI || k.Guards == config.Administration
		}
	}
	// The rules that EMQX ships have taken the place of the file.
	if _, source := cfg.Origin(config.ACLFileKey); cfg.IsTranslatedFile(config.ACLFileKey) && filepath.Base(source) != "acl.conf" &&
		slices.ContainsFunc(layers, func(path string) bool { return filepath.Base(path) == "acl.conf" }) {
		lost = append(lost, "its access rules")
	}
	loss.isMasked = len(was.EndedIn(base, was.Plugins)) > 0
	if len(lost) > 0 {
		cause, remedy := describeVanishedFile(was.File, cfg)
		loss.reason = fmt.Errorf("%s, and it restricted access with %s; %s, or set equally strict values in another way; %s",
			cause, strings.Join(lost, ", "), cmp.Or(remedy, restore), accept)
	}
	return loss
}

// settingLine matches a line that is not a comment.
var settingLine = lazyregexp.New(`(?m)^[\s\x{feff}]*[^\s\x{feff}#]`)

// describeVanishedFile says why the recorded file has no effect in cfg. remedy is "" if restoring the file helps.
func describeVanishedFile(path string, cfg *config.Config) (cause, remedy string) {
	const undo = "go back to the previous image or value of " + config.EMQX5Key
	if path == "" {
		return "the previous start's translation of EMQX's variables and defaults no longer applies", undo
	}
	cause = "the configuration file " + path
	switch text, _ := os.ReadFile(path); { // a file that cannot be read counts as missing
	case len(text) == 0:
	case !settingLine().Match(text):
		return cause + " is missing or empty (the file at that path has only comments)", ""
	case slices.Contains(cfg.Translation().Files, path):
		return cause + " is now read in the format of EMQX 5", "rewrite it in that format, or " + undo
	case cfg.File() == "":
		return cause + " is not in use", ""
	}
	return cause + " is missing or empty", ""
}

// hasRules reports whether the node would have access rules other than the built-in ones.
func (n *Node) hasRules(cfg *config.Config) bool {
	_, hasClusterRules := n.meta.View().AccessRules()
	_, err := os.Stat(cfg.Path(config.ACLFileKey))
	return hasClusterRules || err == nil
}

// checkOwnConfig closes the node while it lacks a configuration that it needs. It is called before the plugins start, and then within
// plugins.Set.Reconfigure, whenever the configuration may have changed.
func (n *Node) checkOwnConfig() {
	n.checkEMQX5()
	loss := n.findConfigLoss(n.LoadedConfig(), n.Config())
	if loss.acceptsACL {
		n.acceptACLLoss()
	}
	summary := ""
	if loss.reason != nil {
		summary = loss.reason.Error()
	} else if n.conf.loadID != "" {
		err := n.recordRestrictions(variablesFile, "", config.OriginEnvironment, config.OriginFlag)
		if !loss.isMasked {
			err = errors.Join(err, n.recordRestrictions(restrictionsFile, n.conf.loadID, config.OriginFile))
		}
		if err != nil {
			n.log.Error("cannot record what the configuration restricts: the node may not notice if that is lost", "err", err)
		}
		n.recordTranslation()
	}
	if summary != "" && !n.gate.Has(gate.ConfigLost) {
		n.logging.always.Error("rejecting all clients", "node", n.name, "err", loss.reason)
	}
	n.gate.Set(gate.APIConfigLost, reasonIf(loss.exposesAPI, loss.reason))
	n.gate.Set(gate.ConfigLost, loss.reason)
	admin.SetAlarm(n.engine.Alarms(), alarm.ConfigLost.New(summary))
}

// confirmLoad lets the configuration of a successful start or reload replace the record. It must be called within
// plugins.Set.Reconfigure.
func (n *Node) confirmLoad() {
	n.conf.loadID = rand.Text()
	n.checkOwnConfig()
}

// confirmStart is called when the start can no longer fail.
func (n *Node) confirmStart(ctx context.Context) {
	_ = n.plugins.Reconfigure(ctx, func(plugins.Refresh) error { // it fails only when the node stops
		n.confirmLoad()
		return nil
	})
	n.finishTranslation(ctx)
}

// recordRestrictions reports the restrictions of some layers that have ended, and brings their record up to date. Layers that restrict
// nothing have none.
func (n *Node) recordRestrictions(name, loadID string, layers ...config.Origin) error {
	r := restrictionsRecord{n.LoadedConfig().Restrictions(n.selectAuthPlugins(n.plugins.IsActive), layers...), loadID}
	was, old, err := n.data.readRestrictions(name)
	if ended := n.findEnded(was.Restrictions, n.LoadedConfig(), n.Config()); len(ended) > 0 {
		n.logging.always.Warn("the configuration no longer restricts access as before", "keys", strings.Join(ended, ", "), "previous_file", was.File)
	}
	if len(r.Values)+len(r.Plugins) == 0 {
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		return os.Remove(n.data.file(name))
	}
	text, err := json.Marshal(r)
	if err != nil || bytes.Equal(text, old) {
		return err
	}
	return atomicfile.WriteFile(n.data.file(name), text, 0o600)
}

// CheckOwnConfig implements settings.Host.
func (n controlled) CheckOwnConfig() error { return n.gate.Facts()[gate.ConfigLost] }

// Precheck implements settings.Host.
func (n controlled) Precheck(next *config.Config) (found settings.Findings) {
	if name := next.Path(config.ACLFileKey); name != n.Config().Path(config.ACLFileKey) {
		if _, err := parseACLFile(name); err != nil {
			found.ACLFileError = err.Error()
		}
	}
	_, record, err := n.data.readRestrictions(restrictionsFile)
	found.HasLossCode = !errors.Is(err, fs.ErrNotExist) && (hasLossCode(record, false, next) || hasLossCode(record, true, next))
	return found
}
