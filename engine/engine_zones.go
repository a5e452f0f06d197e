package engine

import (
	"fmt"
	"maps"
	"sync"
	"sync/atomic"

	"github.com/lacewing-mqtt/lacewing/internal/clientattr"
)

// zoneRef is the handle through which listeners and sessions refer to a zone. Its value may be replaced at any time.
type zoneRef struct {
	name  string
	value atomic.Pointer[Zone]
}

func (r *zoneRef) load() *Zone { return r.value.Load() }

// connZone is the zone of a connection, which its timer may read while the login changes it.
type connZone struct{ atomic.Pointer[zoneRef] }

func (z *connZone) load() *Zone { return z.Load().load() }

// zoneTable holds all zones by name.
type zoneTable struct {
	mu sync.Mutex
	m  map[string]*zoneRef

	refusing atomic.Bool // some zone has RefuseWhenFull
	binding  atomic.Bool // some zone has UseUsernameAsID
}

// SetZone adds or replaces a zone. If any value is invalid, it changes nothing.
func (e *Engine) SetZone(name string, z Zone) error {
	if err := z.Validate(); err != nil {
		return fmt.Errorf("zone %s: %w", name, err)
	}
	z.attributes, _ = clientattr.Parse(z.ClientAttributes) // it has been validated
	z.QueuePriorities = maps.Clone(z.QueuePriorities)
	e.zones.put(name, z, e.noteLimitsChanged)
	return nil
}

// put stores a valid zone, and then calls changed.
func (t *zoneTable) put(name string, z Zone, changed func()) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.m == nil {
		t.m = map[string]*zoneRef{}
	}
	set := func(name string) {
		r := t.m[name]
		if r == nil {
			r = &zoneRef{name: name}
			t.m[name] = r
		}
		r.value.Store(&z)
	}
	set(name)
	if name == DefaultZoneName {
		set(importedZone)
	}
	refusing, binding := false, false
	for _, r := range t.m {
		refusing = refusing || r.load().RefuseWhenFull
		binding = binding || r.load().UseUsernameAsID
	}
	t.binding.Store(binding)
	t.refusing.Store(refusing)
	changed()
}

// Zone returns a copy of the named zone, and whether it exists.
func (e *Engine) Zone(name string) (Zone, bool) {
	r := e.zones.get(name)
	if r == nil {
		return Zone{}, false
	}
	z := *r.load()
	z.QueuePriorities = maps.Clone(z.QueuePriorities)
	return z, true
}

// has reports whether any zone matches.
func (t *zoneTable) has(matches func(*Zone) bool) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, r := range t.m {
		if matches(r.load()) {
			return true
		}
	}
	return false
}

func (t *zoneTable) get(name string) *zoneRef {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.m[name]
}

// storedZone returns the zone of a restored session, or the default zone if that zone no longer exists.
func (e *Engine) storedZone(stored string) *zoneRef {
	name, _ := cutProof(stored)
	if z := e.zones.get(name); z != nil {
		return z
	}
	return e.zones.get(DefaultZoneName)
}

// noteLimitsChanged follows each change of a zone, a listener or a tenant.
func (e *Engine) noteLimitsChanged() {
	e.limitsVersion.Add(1)
	e.scheduler.Wake()
}
