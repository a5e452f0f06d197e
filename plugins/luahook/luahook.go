// Package luahook is the plugin that calls scripts in Lua when clients come, go, subscribe and publish. The functions,
// their arguments and their results are those of EMQ's lua_hook. A script that fails is logged, and the event goes on
// as if it were not there.
package luahook

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/luahook/internal/sandbox"
)

// Name is that of the plugin, without prefix.
const Name = "lua_hook"

// Descriptor describes the plugin. The document of 3.0 does not list it.
func Descriptor() plugins.Descriptor {
	return plugins.Descriptor{
		Name: Name,
		V2:   plugins.Listing{Version: "2.3", Description: "EMQ hooks in lua"},
		Keys: keys,
		New:  func() plugins.Plugin { return new(Scripts) },
	}
}

var keys = []config.Key{
	{
		Name: "lua_hook.dir", Type: config.String, Plugin: Name,
		Doc: "The folder of the scripts. Unset, they are looked for in hook_lua of the working directory, " +
			"then in hook_lua and scripts of the data directory.",
	},
	{
		Name: "lua_hook.max_instructions", Type: config.Integer, Default: "1000000", Min: 1000, Max: 1e9, Plugin: Name,
		Doc: "Instructions after which a call of a script is stopped. The work of library functions counts too.",
	},
	{
		Name: "lua_hook.max_time", Type: config.Duration, Default: "250ms", Min: 10, Max: 60_000, Plugin: Name,
		Doc: "Processor time after which a call is stopped. Waiting for a processor does not count.",
	},
	{
		Name: "lua_hook.max_memory", Type: config.Bytesize, Default: "32MB", Min: 1 << 16, Max: 1 << 27, Plugin: Name,
		Doc: "What one call may make of texts, tables and functions, whether it keeps them or not.",
	},
	{
		Name: "lua_hook.env", Type: config.List, Plugin: Name,
		Doc: "The variables of the environment that os.getenv shows to scripts. All others are nil.",
	},
}

// Scripts is the plugin while it runs. Its methods take the name of a script with or without ".lua".
type Scripts struct {
	engine  *engine.Engine
	log     *slog.Logger
	folders folders
	limits  sandbox.Limits
	env     []string

	bound    [events]atomic.Pointer[[]*script] // in the order of the file names
	problems atomic.Pointer[[]plugins.Away]

	mu     sync.Mutex         // no hook takes it
	loaded map[string]*script // by file name; nil when the plugin has stopped
	broken map[string]error   // why a file that should run does not
	remove [events]func()     // takes the hook of an event back; nil: it has none
}

// Start loads all scripts. One that is broken keeps neither the others nor the node from running.
func (p *Scripts) Start(_ context.Context, env plugins.Env) error {
	cfg := env.Config
	p.engine, p.log, p.env = env.Engine, env.Logger, cfg.List("lua_hook.env")
	p.limits = sandbox.Limits{
		Instructions: int64(cfg.Int("lua_hook.max_instructions")),
		Time:         cfg.Duration("lua_hook.max_time"),
		Memory:       cfg.Bytes("lua_hook.max_memory"),
	}
	var err error
	if p.folders, err = foldersOf(cfg); err != nil {
		return err
	}
	files, err := p.folders.list(extension)
	if err != nil {
		return err
	}
	p.loaded, p.broken = map[string]*script{}, map[string]error{}
	for _, file := range slices.Sorted(maps.Keys(files)) {
		if err := p.load(file, files[file]); err != nil {
			p.log.Error("script is not loaded", "script", file, "err", err)
		}
	}
	p.bind()
	return nil
}

// Stop unloads them.
func (p *Scripts) Stop(context.Context) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.loaded, p.broken = nil, nil
	p.bind()
	return nil
}

// Health names the scripts that could not be loaded: what they would have stopped gets through.
func (p *Scripts) Health() []plugins.Away { return *p.problems.Load() }

// Load reads a script. It takes the place of one that runs under that name, which goes on if the new one is broken.
func (p *Scripts) Load(name string) error {
	return p.change(name, func(file string) error {
		path, err := p.folders.find(file)
		if err == nil {
			return p.load(file, path)
		}
		if _, off := p.folders.find(file + disabled); off == nil {
			return fmt.Errorf("%s is disabled: enable it", file)
		}
		return err
	})
}

// Unload stops calling a script until it is loaded or the plugin starts again. It need not be loaded, but must exist.
func (p *Scripts) Unload(name string) error {
	return p.change(name, func(file string) error {
		if p.unload(file) {
			return nil
		}
		_, err := p.folders.find(file, file+disabled)
		return err
	})
}

// Enable renames name.lua.x to name.lua and loads it. A broken script stays disabled.
func (p *Scripts) Enable(name string) error {
	return p.change(name, func(file string) error {
		from, to, err := p.folders.renamePaths(file+disabled, file)
		if err != nil {
			return err
		}
		s, err := p.open(file, from)
		if err != nil {
			return err
		}
		if err := rename(from, to); err != nil {
			return err
		}
		s.path = to
		p.put(s)
		return nil
	})
}

// Disable renames name.lua to name.lua.x, which no start loads, and unloads it.
func (p *Scripts) Disable(name string) error {
	return p.change(name, func(file string) error {
		from, to, err := p.folders.renamePaths(file, file+disabled)
		if err != nil {
			return err
		}
		if err := rename(from, to); err != nil {
			return err
		}
		p.unload(file)
		return nil
	})
}

// change does something to one script with p.mu held, and puts it into effect.
func (p *Scripts) change(name string, do func(file string) error) error {
	file, err := fileName(name)
	if err != nil {
		return err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.loaded == nil {
		return plugins.ErrNotStarted
	}
	defer p.bind()
	return do(file)
}

func (p *Scripts) load(file, path string) error {
	s, err := p.open(file, path)
	if err == nil {
		p.put(s)
	} else if p.loaded[file] != nil {
		return fmt.Errorf("%w; the script runs on as it was", err)
	} else {
		p.broken[file] = err
	}
	return err
}

func (p *Scripts) put(s *script) {
	p.loaded[s.file] = s
	delete(p.broken, s.file)
	s.log.Info("script is loaded", "hooks", s.hooks())
}

func (p *Scripts) unload(file string) (known bool) {
	s, err := p.loaded[file], p.broken[file]
	if s != nil {
		s.log.Info("script is unloaded")
	}
	delete(p.loaded, file)
	delete(p.broken, file)
	return s != nil || err != nil
}

// bind gives the engine a hook for each event that has a script, and none for the others. A hook stays while its
// scripts change, so no event is missed or seen twice.
func (p *Scripts) bind() {
	files := slices.Sorted(maps.Keys(p.loaded))
	for e := range events {
		var list []*script
		for _, file := range files {
			if s := p.loaded[file]; s.wants[e] {
				list = append(list, s)
			}
		}
		p.bound[e].Store(&list)
		if list != nil && p.remove[e] == nil {
			p.remove[e] = p.engine.AddHooks(Name, p.hooks(e))
		} else if list == nil && p.remove[e] != nil {
			p.remove[e]()
			p.remove[e] = nil
		}
	}
	var absent []plugins.Away
	for _, file := range slices.Sorted(maps.Keys(p.broken)) {
		if err := p.broken[file]; !errors.Is(err, sandbox.ErrNoFunction) { // else it may be a module of the others
			absent = append(absent, plugins.Away{What: "script " + file, Missing: true, Why: err})
		}
	}
	p.problems.Store(&absent)
}

var (
	_ plugins.Plugin = (*Scripts)(nil)
	_ plugins.Health = (*Scripts)(nil)
)
