package backup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/internal/alarm"
	"github.com/lacewing-mqtt/lacewing/internal/atomicfile"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/bridge"
	"github.com/lacewing-mqtt/lacewing/plugins/luahook"
	"github.com/lacewing-mqtt/lacewing/plugins/rules"
)

// File is a file outside the metadata and the message store that a node uses.
type File struct {
	Use  string `json:"use"`  // the key that names it, or one of the constants below
	Path string `json:"path"` // on the node that used it
	// Name is where a restore puts the ACL file or a script, as a slash-separated path within the data directory.
	Name     string `json:"name,omitempty"`
	Included bool   `json:"included,omitempty"` // Data is its content
	Data     []byte `json:"data,omitempty"`
}

// These values of File.Use are stored in backups.
const (
	useConfig = "configuration file"
	useACL    = "ACL file"
	useScript = "Lua script"
	useSource = "part of the configuration: " // followed by the file's name
)

const (
	// maxIncluded limits the bytes of the files of one node, which travel in one request. Files beyond it are only listed.
	maxIncluded = chunkSize
	// copiesDir is where a restore saves the included files that are not in effect, within the data directory.
	copiesDir = "restored"
)

// hasValidName reports whether a restore of f would write nothing but the ACL file or a script.
func (f File) hasValidName() bool {
	script, isScript := strings.CutPrefix(f.Name, luahook.DefaultFolder+"/")
	return !f.Included || f.Name == config.DefaultACLFile || isScript && filepath.IsLocal(script)
}

// correspondsTo reports whether two files have the same purpose on their nodes.
func (f File) correspondsTo(other File) bool {
	return f.Use == other.Use && luahook.EnabledName(f.Name) == luahook.EnabledName(other.Name)
}

// listFiles returns the files that this node uses.
func (s *Service) listFiles() (files []File, err error) {
	cfg, room := s.o.Cluster.Config(), maxIncluded
	add := func(f File) {
		if abs, err := filepath.Abs(f.Path); err == nil {
			f.Path = abs
		}
		if !f.Included || len(f.Data) > room {
			f.Included, f.Data = false, nil
		}
		room -= len(f.Data)
		files = append(files, f)
	}
	if path, text := s.o.ACLFile(); path != "" {
		add(File{Use: useACL, Path: path, Name: config.DefaultACLFile, Included: true, Data: text})
	}
	var scripts map[string]string
	if cfg.Has("lua_hook.dir") { // an embedding program can replace the plugin
		if scripts, err = luahook.Files(cfg); err != nil {
			return nil, err
		}
	}
	for _, name := range slices.Sorted(maps.Keys(scripts)) {
		data, err := os.ReadFile(scripts[name])
		add(File{Use: useScript, Path: scripts[name], Name: luahook.DefaultFolder + "/" + name, Included: err == nil, Data: data})
	}
	named := s.listNamedFiles(cfg)
	for _, use := range slices.Sorted(maps.Keys(named)) {
		if exists(named[use]) {
			add(File{Use: use, Path: named[use]})
		}
	}
	return files, nil
}

// noteLostFiles returns a note if this node lacks the ACL file that it has used.
func (s *Service) noteLostFiles() []string {
	for _, a := range s.o.Cluster.Engine.Alarms().List() {
		if a.ID == alarm.ACLFileMissing.ID() {
			return []string{"the backup lacks the ACL file of node " + s.o.Cluster.NodeName() +
				", because the file was missing; a restored node rejects clients until it has access rules"}
		}
	}
	return nil
}

// listNamedFiles returns the paths that the configuration, the bridges and the sinks name, by their use.
func (s *Service) listNamedFiles(cfg *config.Config) map[string]string {
	paths := map[string]string{useConfig: cfg.File()}
	addSettings := func(prefix string, settings map[string]string) {
		for key, value := range settings {
			if config.NamesInputFile(key) {
				paths[prefix+key] = value
			}
		}
	}
	if bridges, err := s.o.Cluster.Plugins.Bridging(); err == nil {
		for _, b := range bridges.Bridges() {
			addSettings("bridge."+b.Name+".", b.Settings)
		}
	}
	if e := rules.Of(s.o.Cluster.Plugins); e != nil {
		for _, sink := range e.Sinks() {
			addSettings("sink."+sink.Name+".", sink.Settings)
		}
	}
	maps.Copy(paths, cfg.InputFiles())
	delete(paths, config.ACLFileKey)
	isListed := map[string]bool{}
	for _, path := range paths {
		isListed[path] = true
	}
	for _, path := range listSources(cfg) {
		if !isListed[path] {
			use := useSource + filepath.Base(path)
			for paths[use] != "" {
				use += "'"
			}
			paths[use], isListed[path] = path, true
		}
	}
	return paths
}

// listSources returns the files that the configuration was made from: those of a translation, and those beside a main file of EMQ.
func listSources(cfg *config.Config) []string {
	t := cfg.Translation()
	paths := slices.Concat(t.Files, t.Inputs)
	loaded, _ := cfg.With(config.Overrides{}) // only an override can be invalid
	for _, v := range loaded.Values() {
		if v.Origin == config.OriginFile && t.Main == "" {
			path, _, hasLine := strings.CutLast(v.Source, ":")
			if !hasLine {
				path = v.Source
			}
			paths = append(paths, path)
		}
	}
	return slices.Compact(slices.Sorted(slices.Values(paths)))
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// installFiles puts the included files that this node lacks into the data directory, where the node looks for them by default. It
// overwrites nothing, because the operator may have brought a newer version.
func (s *Service) installFiles(ctx context.Context, files []File) error {
	own, err := s.listFiles()
	if err != nil {
		return err
	}
	written := map[string]bool{}
	for _, f := range files {
		path := filepath.Join(s.o.Dir, f.Name)
		if !f.Included || slices.ContainsFunc(own, f.correspondsTo) {
			continue
		}
		written[f.Use] = true
		if exists(path) { // an interrupted restore may have left it
			continue
		}
		if err := writeFile(path, f.Data); err != nil {
			return err
		}
	}
	if written[useACL] {
		err = s.o.ReloadACLFile()
	}
	if written[useScript] { // the restored metadata may have started the plugin already
		if reloadErr := s.o.Cluster.Plugins.Reload(ctx, luahook.Name); !errors.Is(reloadErr, plugins.ErrNotStarted) {
			err = errors.Join(err, reloadErr)
		}
	}
	return err
}

func writeFile(path string, data []byte) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o750); err != nil {
		return err
	}
	return atomicfile.WriteFile(path, data, 0o600)
}

// compareFiles returns a note for each file of a backup that this node lacks, or uses with other content.
func (s *Service) compareFiles(files []File) (notes []string, err error) {
	own, err := s.listFiles()
	if err != nil {
		return nil, err
	}
	for _, f := range files {
		note := fmt.Sprintf("node %s lacks or does not use %s (%s)", s.o.Cluster.NodeName(), f.Path, f.Use)
		if i := slices.IndexFunc(own, f.correspondsTo); i >= 0 {
			if !f.Included || f.Name == own[i].Name && bytes.Equal(f.Data, own[i].Data) {
				continue
			}
			note = fmt.Sprintf("node %s keeps its own %s %s, which differs from the backup", s.o.Cluster.NodeName(), f.Use, own[i].Path)
		} else if strings.HasPrefix(f.Use, "sink.") && exists(f.Path) { // the restored sinks are loaded in the background
			continue
		}
		if f.Included {
			path := filepath.Join(s.o.Dir, copiesDir, f.Name)
			if err := writeFile(path, f.Data); err != nil {
				return nil, err
			}
			note += "; the backup's version is saved as " + path
		}
		notes = append(notes, note)
	}
	return notes, nil
}

// nodeFiles are the files of one node of a backup.
type nodeFiles struct {
	Node     string            `json:"node"`
	Files    []File            `json:"files"`
	Settings map[string]string `json:"settings,omitempty"` // see Options.UpgradeSettings
	Notes    []string          `json:"notes,omitempty"`    // about the files that the node had lost

	BridgeVersions bridge.Versions `json:"bridge_versions,omitempty"`
}

// collectFiles returns the files of the nodes, beginning with this node.
func (c *coordinator) collectFiles(ctx context.Context) (all []nodeFiles, err error) {
	for _, h := range c.homes {
		if h.guest {
			continue
		}
		r, err := c.call(ctx, h, request{Step: stepFiles}, callTimeout)
		if err != nil {
			return nil, err
		}
		at := len(all)
		if h.node == c.s.o.Cluster.NodeName() {
			at = 0
		}
		all = slices.Insert(all, at, nodeFiles{h.node, r.Files, r.Settings, r.Notes, r.BridgeVersions})
	}
	return all, nil
}

// filesFor returns the files of the backup's node with the given name, or else of the node that made the backup. The settings of
// single nodes are assigned in the same way.
func (s Summary) filesFor(node string) nodeFiles {
	if len(s.files) == 0 {
		return nodeFiles{}
	}
	return s.files[max(0, slices.IndexFunc(s.files, func(n nodeFiles) bool { return n.Node == node }))]
}

// listPaths returns the sorted paths of the files that the backup includes, or of those that it only lists.
func (s Summary) listPaths(included bool) (paths []string) {
	for _, n := range s.files {
		for _, f := range n.Files {
			if f.Included == included {
				paths = append(paths, f.Path)
			}
		}
	}
	slices.Sort(paths)
	return slices.Compact(paths)
}
