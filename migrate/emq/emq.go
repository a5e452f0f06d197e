// Package emq reads the configuration, data directory, export file or REST API of EMQ 2, EMQ X 3 and EMQX 4 into an
// inventory. It never modifies the source.
//
// Anything that cannot be read becomes a row of the inventory. If it may have restricted clients, the inventory fails
// closed: it refuses anonymous clients, denies all topics, or leaves a listener off.
package emq

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/migrate/emq/internal/mnesia"
	"github.com/lacewing-mqtt/lacewing/migrate/inventory"
)

var (
	errNoEMQ = errors.New("no configuration, data directory or export of EMQ 2, EMQ X 3 or EMQX 4 found")
	errEMQX5 = errors.New("EMQX 5 and later are not supported; the source must be EMQ 2, EMQ X 3 or EMQX 4")
)

// Read reads the source at path, which is one of: a configuration directory or file, an ACL file, a data directory
// (data, data/mnesia or data/mnesia/NODE), an installation directory with etc and data, or an EMQX 4 export. table
// lists Lacewing's configuration keys. Read fails only if nothing can be read.
func Read(path string, table *config.Table) (*inventory.Inventory, error) {
	r := newReader(table)
	whole, err := filepath.Abs(path)
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", path, err)
	}
	if isDir(whole) {
		err = r.readDirectory(whole)
	} else {
		err = r.readPath(whole)
	}
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", path, err)
	}
	return r.finish(), nil
}

var looksLikeRules = regexp.MustCompile(`(?m)\A\s*%|^[ \t]*\{\s*(allow|deny)\b`)

func (r *reader) readPath(path string) error {
	switch name := filepath.Base(path); {
	case mnesia.IsDataFile(name):
		return errors.New("this is a single file of a Mnesia database; specify its directory instead")
	case strings.HasPrefix(name, "emqx-export") && strings.HasSuffix(name, ".tar.gz"):
		return errEMQX5
	}
	text, err := readText(path, maxExport)
	switch start := strings.TrimSpace(text); {
	case err != nil:
		return err
	case looksLikeRules.MatchString(text[:min(len(text), sniffSize)]):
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
