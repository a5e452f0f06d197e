package imports

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/impl/accesslist"
	"github.com/lacewing-mqtt/lacewing/impl/admin/access"
	"github.com/lacewing-mqtt/lacewing/internal/atomicfile"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// importedDir is the subdirectory of the data directory for imported certificates and ACL files. Each node writes
// them from the replicated metadata.
const importedDir = "imported"

const listenerUnchanged = "an import never moves or closes an existing listener"

// neverImported lists the prefixes of keys that define the node's identity, storage and administrative access.
var neverImported = []string{
	"node.", "cluster.", "store.", "adopt.", "plugins.", "dashboard.", "management.listener.", "management.bootstrap_app.",
	"management.bootstrap_file",
}

// OwnConfig is a node's configuration without the imported settings.
type OwnConfig struct {
	*config.Config
	stored  config.Overrides
	bridges []string
	// movesListeners lets imported addresses replace the default addresses of MQTT listeners.
	movesListeners bool
}

// NewOwnConfig returns base with the replicated layers o.
func NewOwnConfig(base *config.Config, o config.Overrides) OwnConfig {
	cfg, _ := base.With(o) // errors are reported when the configuration is applied
	own := OwnConfig{Config: cfg, stored: o}
	for _, name := range cfg.Instances("bridge.$name.address") {
		if cfg.String("bridge."+name+".address") != "" {
			own.bridges = append(own.bridges, name)
		}
	}
	return own
}

// under returns c prepared for the import s.
func (c OwnConfig) under(s raftstore.Setup) OwnConfig {
	c.movesListeners = s.MovesListeners
	return c
}

// whyIgnored returns the reason why an imported value for key does not apply, or "" if it applies.
func (c OwnConfig) whyIgnored(key string) string {
	k, _, ok := c.Table().Lookup(key)
	if !ok {
		return "the node does not support this key"
	}
	switch origin, _ := c.Origin(key); {
	case slices.ContainsFunc(neverImported, func(p string) bool { return strings.HasPrefix(key, p) }):
		return "the node's identity, storage and administrative access are never imported"
	case origin != config.OriginDefault:
		return "the node has its own value (" + origin.String() + ")"
	case slices.Contains(c.stored.Replaced, k.Plugin):
		return "the node has its own configuration of the plugin"
	case k.Type == config.Address && k.Plugin == "" && c.String(key) != "" && !c.movesListeners:
		return listenerUnchanged
	case slices.Contains(c.bridges, bridgeOf(key)):
		return "the node has its own bridge with this name"
	}
	return ""
}

// bridgeOf returns the name of the bridge that a key belongs to, or "" if it is not a bridge key.
func bridgeOf(key string) string {
	if levels := strings.SplitN(key, ".", 3); len(levels) == 3 && levels[0] == "bridge" {
		return levels[1]
	}
	return ""
}

// withImported returns the configuration with the imported values that apply.
func (c OwnConfig) withImported(values map[string]string) (*config.Config, error) {
	o := c.stored
	o.Cluster = maps.Clone(values)
	maps.DeleteFunc(o.Cluster, func(key, _ string) bool { return c.whyIgnored(key) != "" })
	o.Imported = map[string]bool{}
	for key := range o.Cluster {
		_, isCommanded := c.stored.Cluster[key]
		o.Imported[key] = !isCommanded
	}
	maps.Copy(o.Cluster, c.stored.Cluster)
	return c.With(o)
}

func isEmpty(s raftstore.Setup) bool {
	return len(s.Settings)+len(s.Files)+len(s.Rules)+len(s.FirstRules) == 0
}

// unpack writes the imported files that are missing from dir, and returns all imported values, with paths for the
// files. A file that this node can follow keeps the source's path. It returns the path even if a file could not be written, so that what needs the file fails closed.
func (c OwnConfig) unpack(s raftstore.Setup, dir string) (map[string]string, error) {
	values := map[string]string{}
	maps.Copy(values, s.Settings)
	dir, err := filepath.Abs(dir)
	write := func(key string, imported []byte, text func() ([]byte, error)) {
		name := filepath.Join(dir, copyName(key, imported))
		values[key] = name
		if f, err := os.Open(name); err == nil {
			f.Close() // opened read-only
			return
		}
		b, writeErr := text()
		if writeErr == nil {
			writeErr = errors.Join(os.MkdirAll(dir, 0o700), atomicfile.WriteFile(name, b, 0o600))
		}
		err = errors.Join(err, writeErr)
	}
	for key, file := range s.Files {
		write(key, file, func() ([]byte, error) { return file, nil })
		if canFollow(s, key) {
			values[key] = s.Settings[key]
		}
	}
	if s.Rules != "" || s.FirstRules != "" {
		write(config.ACLFileKey, []byte(s.FirstRules+s.Rules), func() ([]byte, error) { return c.rules(s) })
	}
	return values, err
}

// canFollow reports whether this node can read the source's file of a key, which Settings names beside the copy in Files. A certificate and
// its private key go together, because the copy of one may not match the other.
func canFollow(s raftstore.Setup, key string) bool {
	group := []string{key}
	if i := strings.LastIndexByte(key, '.'); key[i+1:] == "certfile" || key[i+1:] == "keyfile" {
		group = []string{key[:i+1] + "certfile", key[:i+1] + "keyfile"}
	}
	return !slices.ContainsFunc(group, func(key string) bool {
		if s.Files[key] == nil {
			return false
		}
		if info, err := os.Stat(s.Settings[key]); err != nil || !info.Mode().IsRegular() {
			return true
		}
		f, err := os.Open(s.Settings[key])
		return err != nil || f.Close() != nil
	})
}

// ListCopies returns "KEY (PATH)" for each file of the source in place of which cfg uses the imported copy.
func ListCopies(cfg *config.Config, s raftstore.Setup) (all []string) {
	for _, key := range slices.Sorted(maps.Keys(s.Files)) {
		if usesCopy(cfg, s, key) {
			all = append(all, key+" ("+s.Settings[key]+")")
		}
	}
	return all
}

func usesCopy(cfg *config.Config, s raftstore.Setup, key string) bool {
	if s.Files[key] == nil || s.Settings[key] == "" || !cfg.Has(key) {
		return false
	}
	return filepath.Base(cfg.String(key)) == copyName(key, s.Files[key])
}

// copyName returns the name of an imported file. It contains a hash of the content, so an operator's edits survive until other content is imported.
func copyName(key string, content []byte) string {
	return fmt.Sprintf("%s-%.8x", key[strings.LastIndexByte(key, '.')+1:], sha256.Sum256(content))
}

// rules returns the ACL file for an import. FirstRules precede the imported rules, or the node's own if there are none.
func (c OwnConfig) rules(s raftstore.Setup) ([]byte, error) {
	if s.FirstRules == "" {
		return []byte(s.Rules), nil
	}
	var err error
	if s.Rules == "" {
		s.Rules, _, err = access.ReadFile(c.Path(config.ACLFileKey), accesslist.StyleOf(c.Config).BuiltIn)
	}
	return []byte(s.FirstRules + "\n" + s.Rules), err
}

// IsImported reports whether a listener's address comes from the import.
func (c OwnConfig) IsImported(l config.Listener) bool {
	return !sameAddress(c.String(l.Key()), l.Address)
}

// Layer combines the layers of a node's configuration. The replicated layers o take precedence over base, and the
// imported values of setup apply only to keys that neither sets. The imported files are written below dataDir.
func Layer(base *config.Config, o config.Overrides, setup raftstore.Setup, dataDir string) (*config.Config, error) {
	if isEmpty(setup) {
		return base.With(o)
	}
	own := NewOwnConfig(base, o).under(setup)
	values, err1 := own.unpack(setup, filepath.Join(dataDir, importedDir))
	cfg, err2 := own.withImported(values)
	return cfg, errors.Join(err1, err2)
}
