package mosquitto

import (
	"errors"
	"fmt"
	"io/fs"
	"iter"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/cli/migrate/inventory"
	"github.com/lacewing-mqtt/lacewing/config"
)

// File size limits, in bytes.
const (
	maxHead = 256 << 10 // prefix used to detect the format
	maxPEM  = 4 << 20
	maxText = 128 << 20
	maxDB   = 8 << 30
)

func readFile(path string, limit int64) ([]byte, error) {
	info, err := os.Stat(path)
	switch {
	case err != nil:
		return nil, err
	case !info.Mode().IsRegular():
		return nil, errors.New("not a regular file")
	case info.Size() > limit:
		return nil, fmt.Errorf("larger than %d MB", limit>>20)
	}
	return os.ReadFile(path)
}

func readText(path string) (string, error) {
	data, err := readFile(path, maxText)
	if err != nil {
		return "", err
	}
	return config.Text(data)
}

// trim removes the characters that mosquitto treats as whitespace. Other Unicode spaces are part of a name.
func trim(s string) string { return strings.Trim(s, " \t\n\v\f") }

// lines yields the lines that are neither empty nor comments, with their line numbers.
func lines(text string) iter.Seq2[int, string] {
	return func(yield func(int, string) bool) {
		n := 0
		for line := range strings.Lines(text) {
			n++
			if line = trim(line); line != "" && line[0] != '#' && !yield(n, line) {
				return
			}
		}
	}
}

func cutWord(s string) (word, rest string) {
	if i := strings.IndexAny(s, " \t"); i >= 0 {
		return s[:i], trim(s[i:])
	}
	return s, ""
}

// locate resolves a path from the configuration, even if the directory tree was copied from another machine. For a start, a
// relative path begins at the working directory, as in mosquitto.
func (r *reader) locate(name string) string {
	if r.start != nil {
		if dir, err := os.Getwd(); err == nil && !filepath.IsAbs(name) {
			return strings.TrimSuffix(dir, "/") + string(filepath.Separator) + name // Join would resolve .. without regard to links
		}
		return name
	}
	places := candidatePaths(r.dir, strings.ReplaceAll(name, `\`, "/"))
	for _, path := range places {
		if _, err := os.Stat(path); err != nil && !errors.Is(err, fs.ErrPermission) {
			continue
		}
		if path != filepath.Clean(name) && path != filepath.Join(r.dir, name) {
			r.changed(inventory.Other, name, 1, "read from "+path, "")
		}
		return path
	}
	return places[0]
}

// candidatePaths returns the possible locations of a path from a configuration in dir, the most likely first.
func candidatePaths(dir, name string) []string {
	var near []string
	parts := strings.Split(strings.Trim(name, "/"), "/")
	for i := range parts {
		tail := filepath.Join(parts[i:]...)
		near = append(near, filepath.Join(dir, tail))
		if i < len(parts)-1 { // data/ may be next to config/, but a bare file name is not looked up there
			near = append(near, filepath.Join(dir, "..", tail))
		}
	}
	if !filepath.IsAbs(name) {
		return near
	}
	name = filepath.Clean(name)
	// A mosquitto installed on this machine has different files at the same paths, so prefer the copy.
	packaged := strings.HasPrefix(name, "/etc/mosquitto/") || strings.HasPrefix(name, "/var/lib/mosquitto/")
	root, rooted := strings.CutSuffix(dir, "/etc/mosquitto")
	switch {
	case rooted && root == "":
		return append([]string{name}, near...)
	case rooted && packaged:
		return append([]string{root + name}, near...)
	case rooted:
		return append([]string{root + name, name}, near...)
	case packaged:
		return append(near, name)
	}
	return append([]string{name}, near...)
}

// include reads the files of an include_dir.
func (r *reader) include(name string) {
	dir := r.locate(name)
	files, err := os.ReadDir(dir)
	if err != nil {
		r.conf.partial = true
		r.unreadable(inventory.Settings, "include_dir "+name, err)
		return
	}
	if r.start != nil {
		r.start.sources.AddDirectory(dir, files)
	}
	slices.SortStableFunc(files, func(a, b fs.DirEntry) int {
		return strings.Compare(strings.ToLower(a.Name()), strings.ToLower(b.Name()))
	})
	r.whole(inventory.Settings, "include_dir "+name, 1, "")
	for _, f := range files {
		if !strings.HasSuffix(f.Name(), ".conf") {
			continue
		}
		path, shown := dir+string(filepath.Separator)+f.Name(), f.Name()
		if r.start != nil {
			shown = filepath.Join(name, shown)
		}
		text, err := r.readConf(path)
		if err != nil {
			r.conf.partial = true
			r.unreadable(inventory.Settings, shown, err)
			continue
		}
		r.conf.parse(shown, text, nil)
	}
}
