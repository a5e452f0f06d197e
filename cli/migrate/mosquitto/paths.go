package mosquitto

import (
	"cmp"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// A Need is a path that a node uses after it has dropped its privileges.
type Need struct {
	Path   string
	Access fs.FileMode // a sum of MayRead, MayWrite and MaySearch
}

// The permissions of a [Need], as the last digit of a file mode has them.
const (
	MaySearch fs.FileMode = 1 << iota
	MayWrite
	MayRead
)

// inputs are the options that name a file which the node reads.
var inputs = strings.Fields(`password_file acl_file certfile keyfile cafile crlfile bridge_certfile bridge_keyfile bridge_cafile
	plugin_opt_config_file plugin_opt_password_file plugin_opt_acl_file`)

// noteInput records a file or directory that a start has read, so that a backup lists it.
func (r *reader) noteInput(path string) {
	if r.start != nil {
		r.start.Inputs = append(r.start.Inputs, path)
	}
}

// nameFiles returns the paths of those names that are not empty, for a message.
func (r *reader) nameFiles(names ...string) string {
	var paths []string
	for _, name := range names {
		if name != "" {
			paths = append(paths, r.locate(name))
		}
	}
	return strings.Join(paths, " or ")
}

// Needs returns the paths that the configuration names, apart from the data directory. They need not exist.
func (d *Deployment) Needs() (all []Need) {
	d.mu.Lock()
	defer d.mu.Unlock()
	r, _ := d.parse(nil) // Prepare reports the error
	add := func(name string, access fs.FileMode) { all = append(all, Need{r.locate(name), access}) }
	for _, name := range r.start.Files {
		add(name, MayRead)
		if name != d.File {
			add(filepath.Dir(name), MayRead|MaySearch)
		}
	}
	for _, o := range r.conf.options {
		switch kind, name := cutWord(o.value); {
		case o.value == "":
		case slices.Contains(inputs, o.name):
			add(o.value, MayRead)
		case o.name == "capath" || o.name == "bridge_capath":
			add(o.value, MayRead|MaySearch)
			files, _ := os.ReadDir(r.locate(o.value)) // Prepare reports the error
			for _, f := range files {
				if isHashName(f.Name()) {
					add(filepath.Join(o.value, f.Name()), MayRead)
				}
			}
		case o.name == "log_dest" && kind == "file":
			add(name, MayWrite)
			add(filepath.Dir(name), MayWrite|MaySearch)
		case o.name == "pid_file":
			add(o.value, MayWrite)
			add(filepath.Dir(o.value), MayWrite|MaySearch)
		}
	}
	if r.conf.global.flag("persistence", false) {
		add(filepath.Join(r.persistenceLocation(), cmp.Or(r.conf.global.value("persistence_file"), "mosquitto.db")), MayRead)
	}
	return all
}
