package node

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
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// importedDir has the files of the imported setup in the data directory. Each node writes them from the metadata.
const importedDir = "imported"

const aclKey = "mqtt.acl_file"

// neverImported begin the keys that say who the node is, where it keeps things and how its operator reaches it.
var neverImported = []string{
	"node.", "cluster.", "store.", "adopt.", "plugins.", "dashboard.", "management.listener.", "management.bootstrap_app.",
}

// ownConfig is the configuration of a node without what was imported.
type ownConfig struct {
	*config.Config
	stored  config.Overrides
	bridges []string
}

func newOwnConfig(base *config.Config, o config.Overrides) ownConfig {
	cfg, _ := base.With(o) // faults are told where it is put into effect
	own := ownConfig{Config: cfg, stored: o}
	for _, name := range cfg.Instances("bridge.$name.address") {
		if cfg.String("bridge."+name+".address") != "" {
			own.bridges = append(own.bridges, name)
		}
	}
	return own
}

func (n *Node) ownConfig() ownConfig { return newOwnConfig(n.base.Load(), n.overrides()) }

// keeps says why an imported value of a key does not hold; "" where it does.
func (c ownConfig) keeps(key string) string {
	k, _, ok := c.Table().Lookup(key)
	if !ok {
		return "the node has no such key"
	}
	switch origin, _ := c.Origin(key); {
	case slices.ContainsFunc(neverImported, func(p string) bool { return strings.HasPrefix(key, p) }):
		return "it says who the node is or how it is reached"
	case origin != config.OriginDefault:
		return "the node has its own value (" + origin.String() + ")"
	case slices.Contains(c.stored.Replaced, k.Plugin):
		return "the node has its own configuration of the plugin"
	case k.Type == config.Address && k.Plugin == "" && c.String(key) != "":
		return "a listener of the node is neither moved nor closed"
	case slices.Contains(c.bridges, bridgeOf(key)):
		return "the node has its own bridge of that name"
	}
	return ""
}

// bridgeOf is the name of the bridge that a key is about; "" for none.
func bridgeOf(key string) string {
	if levels := strings.SplitN(key, ".", 3); len(levels) == 3 && levels[0] == "bridge" {
		return levels[1]
	}
	return ""
}

// over fills in imported values where the node is told nothing else.
func (c ownConfig) over(values map[string]string) (*config.Config, error) {
	o := c.stored
	o.Cluster = maps.Clone(values)
	maps.DeleteFunc(o.Cluster, func(key, _ string) bool { return c.keeps(key) != "" })
	maps.Copy(o.Cluster, c.stored.Cluster)
	return c.With(o)
}

// layered puts the replicated layers over base, and the imported setup beneath it.
func (n *Node) layered(base *config.Config, o config.Overrides) (*config.Config, error) {
	setup, err1 := n.meta.Setup()
	if isEmpty(setup) {
		return base.With(o)
	}
	own := newOwnConfig(base, o)
	values, err2 := own.unpack(setup, n.data.file(importedDir))
	cfg, err3 := own.over(values)
	return cfg, errors.Join(err1, err2, err3)
}

func isEmpty(s raftstore.Setup) bool {
	return len(s.Settings)+len(s.Files)+len(s.Rules)+len(s.FirstRules) == 0
}

// unpack writes the files of a setup that dir lacks, and returns all its values. A file that could not be written is
// named all the same: what it protects must not go on without it.
func (c ownConfig) unpack(s raftstore.Setup, dir string) (map[string]string, error) {
	values := map[string]string{}
	maps.Copy(values, s.Settings)
	dir, err := filepath.Abs(dir)
	write := func(key string, brought []byte, text func() ([]byte, error)) {
		// Named by what was brought: an operator's edits stay until something else is.
		sum := sha256.Sum256(brought)
		name := filepath.Join(dir, fmt.Sprintf("%s-%x", key[strings.LastIndexByte(key, '.')+1:], sum[:8]))
		if values[key] = name; readable(name) == nil {
			return
		}
		b, fault := text()
		if fault == nil {
			fault = errors.Join(os.MkdirAll(dir, 0o700), writeFile(name, b, 0o600))
		}
		err = errors.Join(err, fault)
	}
	for key, file := range s.Files {
		write(key, file, func() ([]byte, error) { return file, nil })
	}
	if s.Rules != "" || s.FirstRules != "" {
		write(aclKey, []byte(s.FirstRules+s.Rules), func() ([]byte, error) { return c.rules(s) })
	}
	return values, err
}

// rules is the ACL file of a setup.
func (c ownConfig) rules(s raftstore.Setup) ([]byte, error) {
	if s.FirstRules == "" {
		return []byte(s.Rules), nil
	}
	var err error
	if s.Rules == "" {
		s.Rules, _, err = readRules(c.Path(aclKey))
	}
	return []byte(s.FirstRules + "\n" + s.Rules), err
}

// isImported reports whether only the imported setup has a listener.
func (c ownConfig) isImported(l config.Listener) bool { return c.String(listenerKey(l)) == "" }
