// Package emq reads the configuration, data directory, export file or REST API of EMQ 2, EMQ X 3, EMQX 4 and
// EMQX 5 into an inventory. It modifies the source only if [Options.Export] is set.
//
// Anything that cannot be read becomes a row of the inventory. If it may have restricted clients, the inventory fails
// closed: it refuses anonymous clients, denies all topics, or leaves a listener off.
package emq

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/cli/migrate/emq/internal/mnesia"
	"github.com/lacewing-mqtt/lacewing/internal/lazyregexp"
)

var (
	errNoEMQ = errors.New("no configuration, data directory or export of EMQ 2, EMQ X 3, EMQX 4 or EMQX 5 found")
	// errEMQX5 tells the caller to give the source to a reader5.
	errEMQX5 = errors.New("the source belongs to EMQX 5")
)

var looksLikeRules = lazyregexp.New(`(?m)\A\s*%|^[ \t]*\{\s*(allow|deny)\b`)

func (r *reader) readPath(path string) error {
	switch name := filepath.Base(path); {
	case mnesia.IsDataFile(name):
		return errors.New("this is a single file of a Mnesia database; specify its directory instead")
	case isArchive(path) || filepath.Ext(name) == ".hocon" || strings.HasSuffix(name, "-override.conf"):
		return errEMQX5
	}
	text, err := readText(path, maxExport)
	switch start := strings.TrimSpace(text); {
	case err != nil:
		return err
	case looksLikeRules().MatchString(text[:min(len(text), sniffSize)]):
		if emqx5Rules().MatchString(text) {
			return errEMQX5
		}
		r.loneRules = text
		r.addACLFile(filepath.Base(path), text)
		return nil
	case strings.HasPrefix(start, "{") && !strings.HasPrefix(start, "{{"):
		return r.readExport(text)
	}
	return r.readConfiguration(filepath.Dir(path), path, "")
}

func (r *reader) readDirectory(dir string) error {
	if _, err := os.ReadDir(dir); err != nil {
		return cause(err)
	}
	if hasFilesOf5(dir) {
		return errEMQX5
	}
	etc := firstDir(dir, isEtc, "etc", "etc/emqx", "etc/emqttd", ".")
	data := firstDir(dir, isData, "data", "var/lib/emqx", "var/lib/emqttd", ".")
	if etc == "" && data == "" {
		return errNoEMQ
	}
	if etc != "" {
		if err := r.readConfiguration(etc, mainFile(etc), data); err != nil {
			if data == "" || errors.Is(err, errEMQX5) {
				return err
			}
			r.reportUnreadable(filepath.Base(etc), err)
			r.noteLostAuth(filepath.Base(etc))
		}
	}
	if data != "" {
		if err := r.readDataDir(data); err != nil {
			return err
		}
	}
	r.dirs = []string{etc, data, dir}
	return nil
}

func mainFile(dir string) string {
	for _, name := range []string{"emqx.conf", "emq.conf", "emqttd.conf"} {
		if path := filepath.Join(dir, name); exists(path) {
			return path
		}
	}
	return ""
}

func isEtc(dir string) bool {
	return mainFile(dir) != "" || exists(filepath.Join(dir, "acl.conf")) || slices.ContainsFunc(entries(filepath.Join(dir, "plugins")), isPluginFile)
}

func isPluginFile(path string) bool { return filepath.Ext(path) == ".conf" }

func isData(dir string) bool {
	return len(databases(dir)) > 0 || exists(filepath.Join(dir, "loaded_plugins"))
}

func firstDir(root string, is func(string) bool, names ...string) string {
	for _, name := range names {
		if dir := filepath.Join(root, name); is(dir) {
			return dir
		}
	}
	return ""
}
