package luahook

import (
	"errors"
	"path"
	"regexp"
	"strings"
	"sync"

	"github.com/lacewing-mqtt/lacewing/plugins/luahook/internal/sandbox"
)

// maxMisses limits the number of failed lookups that are cached, because a script may derive module names from
// payloads.
const maxMisses = 256

var moduleName = regexp.MustCompile(`^[\w-]+([./][\w-]+)*$`)

// modules caches the modules that one script requires, so that a require inside a hook does not read the file on each
// call.
type modules struct {
	folders folders

	mu    sync.Mutex
	known map[string]module
}

type module struct {
	chunk *sandbox.Chunk
	err   error
}

// get returns the module a.b from a/b.lua or lib/a/b.lua in the script folders. The built-in json module is used
// only if there is no such file.
func (m *modules) get(name string) (*sandbox.Chunk, error) {
	if len(name) > 200 || !moduleName.MatchString(name) {
		return nil, errors.New("invalid module name")
	}
	// EMQ resolved modules against its working directory, so existing scripts include their folder in the name.
	file := strings.TrimPrefix(strings.ReplaceAll(name, ".", "/"), "hook_lua/") + extension
	m.mu.Lock()
	defer m.mu.Unlock()
	found, ok := m.known[file]
	if !ok {
		at, err := m.folders.find(file, path.Join("lib", file))
		found.err = err
		switch {
		case err == nil:
			found.chunk, found.err = compile(file, at)
		case file == "json"+extension:
			found.chunk, found.err = sandbox.JSON, nil
		}
		if !errors.Is(found.err, ErrNoFile) || len(m.known) < maxMisses {
			m.known[file] = found
		}
	}
	return found.chunk, found.err
}
