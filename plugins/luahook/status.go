package luahook

import (
	"maps"
	"slices"
	"strings"
	"sync"
	"time"
)

// State tells whether a script is running, or why it is not.
type State string

// The states of a script.
const (
	Loaded   State = "loaded"
	Unloaded State = "unloaded"
	Disabled State = "disabled"
	Broken   State = "broken"
)

// Status is one row of the list of scripts.
type Status struct {
	Name, Path      string
	State           State
	Hooks           []string
	Calls, Failures int64     // since the script was loaded
	Error           string    // the latest error
	Latest          []Failure // newest first
}

// MaxFailures is the number of recent failures that a script keeps.
const MaxFailures = 20

// A Failure describes a failed call. Its texts may be shortened, and Reason may quote a payload.
type Failure struct {
	At                            time.Time
	Hook, ClientID, Topic, Reason string
}

type latestFailures struct {
	mu   sync.Mutex
	list []Failure // guarded by mu: newest first
}

func (l *latestFailures) add(f Failure) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.list = slices.Insert(l.list[:min(len(l.list), MaxFailures-1)], 0, f)
}

func (l *latestFailures) get() []Failure {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.list)
}

// List returns the loaded scripts and those in the folders, in the order in which they are called.
func (p *Scripts) List() ([]Status, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	on, err := p.folders.list(extension)
	if err != nil {
		return nil, err
	}
	off, err := p.folders.list(extension + disabled)
	if err != nil {
		return nil, err
	}
	rows := map[string]Status{}
	for file, path := range off {
		rows[strings.TrimSuffix(file, disabled)] = Status{Path: path, State: Disabled}
	}
	for file, path := range on {
		rows[file] = Status{Path: path, State: Unloaded}
	}
	for file, err := range p.broken {
		state := Broken
		if isModule(err) {
			state = Unloaded
		}
		rows[file] = Status{Path: on[file], State: state, Error: err.Error()}
	}
	for file, s := range p.loaded {
		row := Status{Path: s.path, State: Loaded, Hooks: s.hooks(), Calls: s.calls.Load(), Failures: s.failures.Load(), Latest: s.latest.get()}
		row.Error, _ = s.lastError.Load().(string)
		rows[file] = row
	}
	var list []Status
	for _, file := range slices.Sorted(maps.Keys(rows)) {
		row := rows[file]
		row.Name = strings.TrimSuffix(file, extension)
		list = append(list, row)
	}
	return list, nil
}

// Failures returns the failed calls of each loaded script, by file name.
func (p *Scripts) Failures() map[string]int64 {
	all := map[string]int64{}
	for e := range events {
		for _, s := range *p.bound[e].Load() {
			all[s.file] = s.failures.Load()
		}
	}
	return all
}
