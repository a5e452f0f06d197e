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

	"github.com/lacewing-mqtt/lacewing/cli/migrate/inventory"
	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/internal/certfile"
)

// File size limits, in bytes.
const (
	maxExport = 1 << 30
	maxFile   = 16 << 20
	sniffSize = 256 << 10 // prefix used to detect the format
)

func readFile(path string, limit int64) ([]byte, error) {
	switch info, err := os.Stat(path); {
	case err != nil:
		return nil, cause(err)
	case info.IsDir():
		return nil, errors.New("not a regular file but a directory, which Docker creates if the file of a mount is missing on the host")
	case !info.Mode().IsRegular():
		return nil, errors.New("not a regular file")
	case info.Size() > limit:
		return nil, fmt.Errorf("larger than %d bytes", limit)
	}
	b, err := os.ReadFile(path)
	return b, cause(err)
}

func readText(path string, limit int64) (string, error) {
	b, err := readFile(path, limit)
	if err != nil {
		return "", err
	}
	return config.Text(b)
}

// cause strips the path or URL from an error.
func cause(err error) error { return cmp.Or(errors.Unwrap(err), err) }

// exists reports whether path exists. It also returns true if permission is denied, so that the read reports that
// error.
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
	all, _ := os.ReadDir(dir) // an unreadable directory stays unused, so listUnusedFiles reports it
	for _, e := range all {
		paths = append(paths, filepath.Join(dir, e.Name()))
	}
	return paths
}

// locate resolves a path from the configuration, and returns "" if the file is not found. The configuration directory
// may be a copy, so a path under EMQ's usual etc directories is tried there first.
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

// markUsed records that a row accounts for a file or a whole directory, and returns the path.
func (r *reader) markUsed(path string) string {
	r.used[path] = true
	for dir := filepath.Dir(path); !r.entered[dir]; dir = filepath.Dir(dir) {
		r.entered[dir] = true
	}
	return path
}

// listUnusedFiles adds rows for the files in dir that no row accounts for yet.
func (r *reader) listUnusedFiles(dir string) {
	if dir == "" || r.used[dir] {
		return
	}
	for _, path := range entries(r.markUsed(dir)) {
		switch name := filepath.Base(path); {
		case r.used[path]:
		case r.entered[path]:
			r.listUnusedFiles(path)
		case name == "configs" && !r.anySource(isAPI):
			r.list(inventory.Other, name, left("EMQ's generated configuration, which includes changes made in the dashboard or through the API", "to migrate such changes, "+withAPI))
		default:
			r.list(inventory.Other, name, unused)
		}
	}
}

var unused = left("files that the migration does not use", "")

func (r *reader) reportUnreadable(name string, err error) {
	r.list(inventory.Other, name, missing("cannot be read: "+err.Error(), "fix the problem and run the plan again"))
}

func isFileKey(key string) bool {
	return slices.Contains([]string{"certfile", "keyfile", "cacertfile", "pubkey", "psk_file"}, lastLevel(key))
}

// importKeyFile imports the file that a key such as certfile refers to.
func (r *reader) importKeyFile(key, name string) {
	if r.etc == "" && r.anySource(func(o *reader) bool {
		return o.etc != "" && (o.Settings[key] != "" || o.Files[key] != nil || slices.Contains(o.lostChecks, key))
	}) {
		return
	} else if r.etc == "" {
		r.list(inventory.Certificates, key, elsewhere("this source contains only the file name", withEtc))
		r.lostChecks = append(r.lostChecks, key)
		return
	}
	path := r.locate(name)
	b, err := readFile(r.markUsed(path), maxFile)
	r.addKeyFile(key, filepath.Base(path), b, err)
	r.followFile(key, path)
}

// followFile makes the nodes read an imported certificate or private key at its path, so that it can be renewed.
func (r *reader) followFile(key, path string) {
	if r.Files[key] == nil || lastLevel(key) == "pubkey" || lastLevel(key) == "psk_file" {
		return
	}
	if r.Paths == nil {
		r.Paths = map[string]string{}
	}
	r.Paths[key] = absolute(path)
}

// addKeyFile imports the content of a key's file, or reports the error in reading it.
func (r *reader) addKeyFile(key, name string, b []byte, err error) {
	if err == nil && lastLevel(key) != "psk_file" {
		err = checkPEM(b)
	}
	if err != nil {
		r.list(inventory.Certificates, key, missing("cannot use the file: "+err.Error(), "put a readable file at the configured path and run the plan again"))
		r.lostChecks = append(r.lostChecks, key)
		return
	}
	r.Files[key] = b
	f := whole
	if certs, err := certfile.ParseCertificates(b); err == nil && certs[0].NotAfter.Before(r.now) {
		f.why, f.todo = "the certificate expired on "+certs[0].NotAfter.Format(time.DateOnly), "renew the certificate"
	}
	r.list(inventory.Certificates, name, f)
}

func checkPEM(b []byte) error {
	switch blocks, err := certfile.Blocks(b); {
	case err != nil:
		return err
	case len(blocks) == 0:
		return errors.New("not in PEM format")
	case strings.Contains(blocks[0].Type+blocks[0].Headers["Proc-Type"], "ENCRYPTED"):
		return errors.New("the key is encrypted; decrypt it with openssl pkey")
	}
	return nil
}
