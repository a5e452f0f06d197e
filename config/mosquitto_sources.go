package config

import (
	"crypto/sha256"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
)

// SourcesFile is where config translate stores a [TranslationRecord], relative to the configuration file that it writes.
const SourcesFile = "private/sources.json"

// A TranslationRecord says from which of mosquitto's files config translate has written a configuration.
type TranslationRecord struct {
	File    string // the absolute path of mosquitto.conf
	Sources Sources
}

// Sources has the digests of mosquitto's configuration, password and rule files, and of its included directories, by their absolute paths.
type Sources map[string]string

// AddFile records the text of a file.
func (s Sources) AddFile(path, text string) { s[path] = fmt.Sprintf("%x", sha256.Sum256([]byte(text))) }

// AddDirectory records which files an include_dir has.
func (s Sources) AddDirectory(path string, entries []fs.DirEntry) {
	var names []string
	for _, e := range entries {
		if filepath.Ext(e.Name()) == ".conf" {
			names = append(names, e.Name())
		}
	}
	s.AddFile(path, strings.Join(names, "/"))
}

// ListChanged returns the paths whose content is different now. For one that cannot be read, it compares the digest in lastLoaded, if
// there is one. The image's default file counts as missing, because it only shows that a new container lacks the real one.
func (s Sources) ListChanged(lastLoaded Sources) (paths []string) {
	now := Sources{}
	for _, path := range sortedKeys(s) {
		now[path] = lastLoaded[path]
		if entries, err := os.ReadDir(path); err == nil {
			now.AddDirectory(path, entries)
		} else if data, err := os.ReadFile(path); err == nil {
			if text, _ := Text(data); !isImageDefault(text) { // an invalid text differs from the recorded one
				now.AddFile(path, text)
			}
		}
		if now[path] != "" && now[path] != s[path] {
			paths = append(paths, path)
		}
	}
	return paths
}

// isImageDefault reports whether text is packaging/mosquitto/mosquitto.conf, of any release: it has that heading, and no option.
func isImageDefault(text string) bool {
	for line := range strings.Lines(text) {
		if line = strings.TrimSpace(line); line != "" && line[0] != '#' {
			return false
		}
	}
	return strings.HasPrefix(text, "# The default configuration of the image.")
}
