package luahook

import (
	"errors"
	"path"
	"regexp"
	"strings"
	"sync"

	"github.com/lacewing-mqtt/lacewing/plugins/luahook/internal/sandbox"
)

// maxMisses bounds what is remembered of modules that are not there: a script may make names of payloads.
const maxMisses = 256

var moduleName = regexp.MustCompile(`^[\w-]+([./][\w-]+)*$`)

// modules are the files that one script requires. Each is read once, even where a hook asks for it in each call.
type modules struct {
	folders folders

	mu    sync.Mutex
	known map[string]module
}

type module struct {
	chunk *sandbox.Chunk
	err   error
}

// get finds a.b as a/b.lua or lib/a/b.lua in the folders of the scripts.
func (m *modules) get(name string) (*sandbox.Chunk, error) {
	if len(name) > 200 || !moduleName.MatchString(name) {
		return nil, errors.New("no name of a module")
	}
	// EMQ looked in its working directory, so scripts name their own folder.
	file := strings.TrimPrefix(strings.ReplaceAll(name, ".", "/"), "hook_lua/") + extension
	m.mu.Lock()
	defer m.mu.Unlock()
	found, ok := m.known[file]
	if !ok {
		at, err := m.folders.find(file, path.Join("lib", file))
		if found.err = err; err == nil {
			found.chunk, found.err = compile(file, at)
		}
		if err == nil || len(m.known) < maxMisses {
			m.known[file] = found
		}
	}
	return found.chunk, found.err
}
