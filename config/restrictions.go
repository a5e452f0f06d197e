package config

import (
	"path/filepath"
	"slices"
)

// AcceptLossKey is the key with which an operator accepts that a node's configuration file is gone.
const AcceptLossKey = "node.accept_lost_config"

// Restrictions are the values with which a configuration file restricts access. A node persists them, so that it notices their loss.
type Restrictions struct {
	File    string            // as given by [Config.File]
	HasMain bool              // the file itself has settings; otherwise only EMQ's files around it have any
	Layers  []string          `json:",omitempty"` // the files of EMQX 5 that were translated
	Values  map[string]string // by key, with secrets masked

	hasComments bool
}

// Restrictions returns what the files restrict on a node that runs the given authentication plugins.
func (c *Config) Restrictions(authPlugins []string) Restrictions {
	r := Restrictions{File: c.file, HasMain: c.hasMain, Layers: c.Translation().Files, Values: map[string]string{}, hasComments: c.hasComments}
	if path, err := filepath.Abs(c.file); err == nil && c.file != "" {
		r.File = path
	}
	for name, e := range c.base {
		isOfCluster := e.key.Plugin == "" && !e.key.Hot // a node without these keys does not reach its cluster
		if e.origin == OriginFile && e.key.isGuardWith(authPlugins) && !isOfCluster && !e.key.IsPermissive(e.value.text()) {
			r.Values[name] = e.shown()
		}
	}
	return r
}

// HasVanished reports whether now lacks the file that r came from, and has no other file with settings in its place. A file that still has comments has been edited.
func (r Restrictions) HasVanished(now Restrictions) bool {
	isEdited := now.hasComments && now.File == r.File
	return !now.HasMain && !isEdited && (r.HasMain || now.File != r.File) || len(r.VanishedLayers(now)) > 0
}

// VanishedLayers returns the files of EMQX 5 that r had, and that now lacks.
func (r Restrictions) VanishedLayers(now Restrictions) []string {
	return slices.DeleteFunc(slices.Clone(r.Layers), func(path string) bool { return slices.Contains(now.Layers, path) })
}

// Lost returns the keys, sorted, for which c restricts less than r did. own is c without imported values. A runtime value in own has
// taken precedence over the file all along, or has been chosen since, so its key loses nothing.
func (r Restrictions) Lost(c, own *Config) (keys []string) {
	for name, was := range r.Values {
		now, isKnown := c.lookup(name)
		commanded := own.set[name]
		listener := ListenerOf(name)
		switch {
		case !isKnown, commanded.origin >= OriginCluster && commanded.source != InheritedSource:
		case listener != "" && c.String(listener) == "off":
		case now.key.Type == Address:
			if now.key.Widens(was, now.value.text()) {
				keys = append(keys, name)
			}
		case now.origin == OriginDefault && (now.shown() != was || now.key.Type == SecretT), now.key.IsPermissive(now.value.text()):
			keys = append(keys, name)
		}
	}
	slices.Sort(keys)
	return keys
}
