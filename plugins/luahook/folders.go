package luahook

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/config"
)

const (
	extension = ".lua"
	disabled  = ".x" // after the extension
)

// ErrNoFile says that no folder has a script.
var ErrNoFile = errors.New("no file")

// folders are where scripts are. Of two files with one name, that of the earlier folder counts.
type folders []string

func foldersOf(cfg *config.Config) (folders, error) {
	if cfg.String("lua_hook.dir") == "" {
		data := cfg.String("node.data_dir")
		return folders{"hook_lua", filepath.Join(data, "hook_lua"), filepath.Join(data, "scripts")}, nil
	}
	dir := cfg.Path("lua_hook.dir")
	if _, err := os.Stat(dir); err != nil {
		return nil, fmt.Errorf("lua_hook.dir: %w", err)
	}
	return folders{dir}, nil
}

// fileName is the file of a script. No name leads out of a folder.
func fileName(name string) (string, error) {
	file := strings.TrimSuffix(strings.TrimSuffix(name, extension+disabled), extension) + extension
	if !isPlainName(file) {
		return "", fmt.Errorf("%.100q is no name of a script: name its file, without a folder", name)
	}
	return file, nil
}

// isPlainName also leaves out the hidden files that editors and macOS put beside scripts.
func isPlainName(file string) bool {
	return filepath.IsLocal(file) && file[0] != '.' && !strings.ContainsAny(file, "/\\\x00")
}

// list gives the paths of the files with a suffix, by name.
func (f folders) list(suffix string) (map[string]string, error) {
	paths := map[string]string{}
	for _, dir := range slices.Backward(f) {
		entries, err := os.ReadDir(dir)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, fmt.Errorf("folder of scripts: %w", err)
		}
		for _, e := range entries {
			if file := e.Name(); strings.HasSuffix(file, suffix) && isPlainName(file) && !e.IsDir() {
				paths[file] = filepath.Join(dir, file)
			}
		}
	}
	return paths, nil
}

// paths are those of all files that have one of the names.
func (f folders) paths(files ...string) (found []string) {
	for _, dir := range f {
		for _, file := range files {
			path := filepath.Join(dir, file)
			if info, err := os.Lstat(path); err == nil && !info.IsDir() {
				found = append(found, path)
			}
		}
	}
	return found
}

func (f folders) find(files ...string) (string, error) {
	if found := f.paths(files...); len(found) > 0 {
		return found[0], nil
	}
	return "", fmt.Errorf("%w %s in %s", ErrNoFile, files[0], strings.Join(f, ", "))
}

// renamePaths gives the paths of a file before and after it gets a new name, which it may have already. It must be the
// only one: another would be overwritten, or run in its place after the next start.
func (f folders) renamePaths(file, renamed string) (from, to string, err error) {
	if found := f.paths(file, renamed); len(found) > 1 {
		return "", "", fmt.Errorf("there are both %s and %s: remove one", found[0], found[1])
	}
	from, err = f.find(file, renamed)
	return from, filepath.Join(filepath.Dir(from), renamed), err
}

func rename(from, to string) error {
	if from == to {
		return nil
	}
	return os.Rename(from, to)
}
