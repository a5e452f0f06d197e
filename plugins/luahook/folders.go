package luahook

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/config"
)

const (
	extension = ".lua"
	disabled  = ".x" // appended to the extension of a disabled script
)

// ErrNoFile means that none of the folders contains the file.
var ErrNoFile = errors.New("cannot find")

// folders lists the directories that contain scripts. If two files have the same name, the earlier directory wins.
type folders []string

// openFolders returns the script folders, and creates the default one. A lua_hook.dir that does not exist is an error,
// because with a mistyped path no script would run.
func openFolders(cfg *config.Config, log *slog.Logger) (folders, error) {
	all := configuredFolders(cfg)
	if cfg.String("lua_hook.dir") == "" {
		// The other folders may still hold scripts, so a failure does not stop the plugin.
		if err := os.Mkdir(all[len(all)-1], 0o750); err != nil && !errors.Is(err, fs.ErrExist) {
			log.Warn("cannot create the script directory", "err", err)
		}
	} else if _, err := os.Stat(all[0]); err != nil {
		return nil, fmt.Errorf("lua_hook.dir: %w", err)
	}
	return all, nil
}

// DefaultFolder is the folder of the scripts within the data directory.
const DefaultFolder = "scripts"

func configuredFolders(cfg *config.Config) folders {
	if dir := cfg.Path("lua_hook.dir"); dir != "" {
		return folders{dir}
	}
	data := cfg.String("node.data_dir")
	return folders{"hook_lua", filepath.Join(data, "hook_lua"), filepath.Join(data, DefaultFolder)}
}

// Files returns the paths of all scripts and modules, including the disabled ones. Its keys are their slash-separated names within
// their folders. The plugin need not be running.
func Files(cfg *config.Config) (map[string]string, error) { return configuredFolders(cfg).listAll() }

// listAll is [Files] for the folders f.
func (f folders) listAll() (map[string]string, error) {
	paths := map[string]string{}
	for _, dir := range slices.Backward(f) {
		err := fs.WalkDir(os.DirFS(dir), ".", func(name string, e fs.DirEntry, err error) error {
			switch {
			case errors.Is(err, fs.ErrNotExist), errors.Is(err, fs.ErrPermission): // the plugin cannot run scripts from there either
			case err != nil:
				return err
			case e.IsDir() && name != "." && !isPlainName(e.Name()):
				return fs.SkipDir
			case !e.IsDir() && isPlainName(e.Name()) && strings.HasSuffix(EnabledName(name), extension):
				paths[name] = filepath.Join(dir, name)
			}
			return nil
		})
		if err != nil {
			return nil, fmt.Errorf("read the script directory %s: %w", dir, err)
		}
	}
	return paths, nil
}

// EnabledName returns the name that the file of a script has while the script is not disabled.
func EnabledName(file string) string { return strings.TrimSuffix(file, disabled) }

// fileName returns the file name of a script. It rejects a name that could refer to a file outside the folders.
func fileName(name string) (string, error) {
	file := strings.TrimSuffix(strings.TrimSuffix(name, extension+disabled), extension) + extension
	if !isPlainName(file) {
		return "", fmt.Errorf("%.100q is not a script name: use the file name without a directory", name)
	}
	return file, nil
}

// isPlainName reports whether file is a name without a directory. It excludes the hidden files that editors and macOS
// create next to scripts.
func isPlainName(file string) bool {
	return filepath.IsLocal(file) && file[0] != '.' && !strings.ContainsAny(file, "/\\\x00")
}

// list returns a map from file name to path for the files whose names end in suffix.
func (f folders) list(suffix string) (map[string]string, error) {
	paths := map[string]string{}
	for _, dir := range slices.Backward(f) {
		entries, err := os.ReadDir(dir)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, fmt.Errorf("read the script directory: %w", err)
		}
		for _, e := range entries {
			if file := e.Name(); strings.HasSuffix(file, suffix) && isPlainName(file) && !e.IsDir() {
				paths[file] = filepath.Join(dir, file)
			}
		}
	}
	return paths, nil
}

// paths returns the paths of all files that have one of the given names.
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

// renamePaths returns the paths of a file before and after a rename. They are equal if the file already has the new
// name. A second file with either name is an error, because it would be overwritten or would run after the next start.
func (f folders) renamePaths(file, renamed string) (from, to string, err error) {
	if found := f.paths(file, renamed); len(found) > 1 {
		return "", "", fmt.Errorf("both %s and %s exist: remove one of them", found[0], found[1])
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
