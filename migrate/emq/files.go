package emq

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/internal/certfile"
	"github.com/lacewing-mqtt/lacewing/migrate/inventory"
)

// Bounds of files, in bytes.
const (
	maxExport = 1 << 30
	maxFile   = 16 << 20
	head      = 256 << 10 // what tells the format
)

func readFile(path string, most int64) ([]byte, error) {
	switch info, err := os.Stat(path); {
	case err != nil:
		return nil, cause(err)
	case !info.Mode().IsRegular():
		return nil, errors.New("is no regular file")
	case info.Size() > most:
		return nil, fmt.Errorf("is larger than %d bytes", most)
	}
	b, err := os.ReadFile(path)
	return b, cause(err)
}

func readText(path string, most int64) (string, error) {
	b, err := readFile(path, most)
	if err != nil {
		return "", err
	}
	return config.Text(b)
}

// cause takes the path or URL off an error.
func cause(err error) error { return cmp.Or(errors.Unwrap(err), err) }

// exists is also true of what may not be looked at: reading it will say so.
func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil || errors.Is(err, fs.ErrPermission)
}

func isDir(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.IsDir()
}

// entries returns the paths in a directory.
func entries(dir string) (paths []string) {
	all, _ := os.ReadDir(dir) // one that cannot be listed stays unused, and rest names it
	for _, e := range all {
		paths = append(paths, filepath.Join(dir, e.Name()))
	}
	return paths
}

// locate finds what the configuration names, "" for nowhere. The directory may be a copy, so what is named as a part of
// it is looked for there first.
func (r *reader) locate(name string) string {
	if name == "" {
		return ""
	}
	var places []string
	for _, etc := range []string{"{{ platform_etc_dir }}/", "etc/", "/etc/emqx/", "/etc/emqttd/", "/opt/emqx/etc/", "/opt/emqttd/etc/"} {
		if rest, ok := strings.CutPrefix(name, etc); ok {
			places = append(places, filepath.Join(r.etc, rest))
		}
	}
	if filepath.IsAbs(name) {
		places = append(places, filepath.Clean(name))
	} else {
		places = append(places, filepath.Join(r.etc, "..", name), filepath.Join(r.etc, name))
	}
	if i := slices.IndexFunc(places, exists); i >= 0 {
		return places[i]
	}
	return ""
}

// use notes that a row accounts for a file or a whole directory.
func (r *reader) use(path string) string {
	r.used[path] = true
	for dir := filepath.Dir(path); !r.entered[dir]; dir = filepath.Dir(dir) {
		r.entered[dir] = true
	}
	return path
}

// rest names what is in a directory and in no row yet.
func (r *reader) rest(dir string) {
	if dir == "" || r.used[dir] {
		return
	}
	for _, path := range entries(r.use(dir)) {
		switch name := filepath.Base(path); {
		case r.used[path]:
		case r.entered[path]:
			r.rest(path)
		case name == "configs":
			r.list(inventory.Other, name, left("what EMQ made of its files, with the changes by console and API", "for such changes, "+withAPI))
		default:
			r.list(inventory.Other, name, unused)
		}
	}
}

var unused = left("files that nothing is made of", "")

func (r *reader) unread(name string, err error) {
	r.list(inventory.Other, name, left("cannot be read: "+err.Error(), "mend that, and plan again"))
}

func namesFile(key string) bool {
	return slices.Contains([]string{"certfile", "keyfile", "cacertfile", "pubkey", "psk_file"}, lastLevel(key))
}

// namedFile brings the file of a key.
func (r *reader) namedFile(key, name string) {
	if r.etc == "" {
		r.list(inventory.Certificates, key, elsewhere("only the name of the file is shown", withEtc))
		r.lostChecks = append(r.lostChecks, key)
		return
	}
	path := r.locate(name)
	b, err := readFile(r.use(path), maxFile)
	if err == nil && lastLevel(key) != "psk_file" {
		err = checkPEM(b)
	}
	if err != nil {
		r.list(inventory.Certificates, key, left("its file: "+err.Error(), "put a readable file where the key says, and plan again"))
		r.lostChecks = append(r.lostChecks, key)
		return
	}
	r.Files[key] = b
	f := whole
	if certs, err := certfile.ParseCertificates(b); err == nil && certs[0].NotAfter.Before(r.now) {
		f.why, f.todo = "it ended on "+certs[0].NotAfter.Format(time.DateOnly), "get a new certificate"
	}
	r.list(inventory.Certificates, filepath.Base(path), f)
}

func checkPEM(b []byte) error {
	switch blocks, err := certfile.Blocks(b); {
	case err != nil:
		return err
	case len(blocks) == 0:
		return errors.New("is not PEM")
	case strings.Contains(blocks[0].Type+blocks[0].Headers["Proc-Type"], "ENCRYPTED"):
		return errors.New("has a password, which openssl pkey takes off")
	}
	return nil
}
