package config

import (
	"path/filepath"
	"slices"
	"time"
)

// AcceptLossKey is the key with which an operator accepts that a node's configuration file is gone.
const AcceptLossKey = "node.accept_lost_config"

// Restrictions are the stored form of a [Policy]: the part of it that some layers restrict. A node persists them, so that it notices their loss.
type Restrictions struct {
	File    string            // the absolute form of [Config.File]
	HasMain bool              // the file itself has settings; otherwise only EMQ's files around it have any
	Layers  []string          `json:",omitempty"` // the files of EMQX 5 that were translated
	Values  map[string]string // by key, with secrets masked
	Plugins []string          // the authentication plugins that those layers load

	RecordedAt time.Time `json:"-"` // when the stored form was last written, according to the file system
}

// Restrictions returns what the given layers restrict on a node that runs the given authentication plugins.
func (c *Config) Restrictions(authPlugins []string, layers ...Origin) Restrictions {
	r := Restrictions{File: c.file, HasMain: c.hasMain, Layers: c.Translation().Files, Values: map[string]string{}}
	if path, err := filepath.Abs(c.file); err == nil && c.file != "" {
		r.File = path
	}
	for name, e := range c.base {
		isOfCluster := e.key.Plugin == "" && !e.key.Hot // a node without these keys does not reach its cluster
		if slices.Contains(layers, e.origin) && e.key.isGuardWith(authPlugins) && !isOfCluster && !e.key.IsPermissive(e.value.text()) {
			r.Values[name] = e.shown()
		}
	}
	if slices.Contains(layers, c.base["plugins.loaded"].origin) {
		r.Plugins = slices.DeleteFunc(slices.Clone(authPlugins), func(name string) bool { return !c.ListsPlugin(name) })
	}
	return r
}

// HasVanished reports whether c lacks a file of r, and has no other file with settings in its place. A file that still has comments has
// been edited, unless it is older than r. That happens when a missing mount uncovers the packaged file.
func (r Restrictions) HasVanished(c *Config) bool {
	isCommentedOut := c.hasComments && !c.modifiedAt.Before(r.RecordedAt)
	isEdited := c.Restrictions(nil).File == r.File && (isCommentedOut || !r.HasMain)
	return !c.hasMain && !isEdited || len(r.VanishedLayers(c)) > 0
}

// VanishedLayers returns the files of EMQX 5 that r had, and that c lacks.
func (r Restrictions) VanishedLayers(c *Config) []string {
	return slices.DeleteFunc(slices.Clone(r.Layers), func(path string) bool { return slices.Contains(c.Translation().Files, path) })
}

// EndedIn names the restrictions that c does not have on a node that runs the given authentication plugins.
func (r Restrictions) EndedIn(c *Config, authPlugins []string) (names []string) {
	required := Policy{plugins: r.Plugins, guards: map[string]entry{}}
	for name, text := range r.Values {
		if tg, isKnown := c.table.find(name); isKnown {
			required.guards[name] = statedEntry(tg.key, text)
		}
	}
	for _, w := range (Policy{plugins: authPlugins, whole: c}).Weaker(required) {
		if w.HasEnded && !w.IsUnused {
			names = append(names, w.Key)
		}
	}
	return names
}

// IsCommanded reports whether a command has set a key itself at runtime.
func (c *Config) IsCommanded(name string) bool {
	return c.set[name].origin >= OriginCluster && c.set[name].source != InheritedSource
}
