// Package configured applies the credentials that a node's configuration states: device users, the admin user and API keys.
//
// A credential follows its configuration until a command changes or deletes it. A node acts only when its own stated value changes, so
// nodes with different values never take turns. For that, it records the stored verifier that last matched each stated secret.
package configured

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"slices"

	"github.com/lacewing-mqtt/lacewing/internal/atomicfile"
	"github.com/lacewing-mqtt/lacewing/internal/longlock"
)

// A Credential is a name and a secret that the configuration states.
type Credential struct {
	Name, Secret string
	Source       string // the key or the file, for messages
	// IsDefault means that the operator has not chosen Secret. It is used to create the credential, and never replaces another.
	IsDefault bool
	// Replaces, if not nil, reports whether the secret replaces a stored one that it has not created.
	Replaces func(verifier string) bool
}

// ErrChanged is returned by a [Store] if the stored credential is not the one that the call expects.
var ErrChanged = errors.New("the credential has been changed meanwhile")

// A Store has the credentials of one kind. A verifier is a text that changes with each new secret, and does not reveal it.
type Store interface {
	// Kind names the credentials in the record and in the log.
	Kind() string
	// Sync waits until Lookup shows all earlier changes.
	Sync(ctx context.Context) error
	// Lookup returns the verifier of a credential, or "" if it does not exist.
	Lookup(name string) (verifier string)
	Matches(verifier string, c Credential) bool
	// Put stores c if its present verifier is was.
	Put(ctx context.Context, c Credential, was string) error
}

// A Deleter is a Store whose credentials end when the configuration no longer states them.
type Deleter interface {
	Delete(ctx context.Context, name, was string) error
}

// A Keeper is a Deleter with exceptions.
type Keeper interface {
	// Keeps reports whether a credential stays, although it is no longer stated. source is its last Credential.Source, or "".
	Keeps(name, source string) bool
}

// A Cluster knows which credentials of a [Deleter] any node has stated. A new member thus tells a deleted credential from a missing one.
type Cluster interface {
	IsConfigured(kind, name string) bool
	NoteConfigured(ctx context.Context, kind string, names []string, isStated bool) error
}

// A Record is what one node knows about the credentials that it has stated. It is safe for concurrent use.
//
// A nil *Record remembers nothing, so each call of Apply creates the credentials that are missing.
type Record struct {
	path    string
	cluster Cluster

	mu longlock.Mutex // held while Apply writes to the metadata
	// unshared has the stated names that the cluster may not know yet, by kind.
	unshared map[string][]string
	// verifiers has an entry for each kind and stated name. It is "" if the stored credential has never matched.
	// The sources of a Keeper follow under its kind and sourcesSuffix.
	verifiers map[string]map[string]string
}

const sourcesSuffix = " sources"

// Open reads the record in a file, which need not exist. After an error, the record is empty and usable.
func Open(path string, cluster Cluster) (*Record, error) {
	r := &Record{path: path, cluster: cluster}
	text, err := os.ReadFile(path)
	if err == nil {
		err = json.Unmarshal(text, &r.verifiers)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return &Record{path: path, cluster: cluster}, err
	}
	return r, nil
}

// Forget empties the record, because the stored credentials have been replaced as a whole.
func (r *Record) Forget() error {
	if r == nil {
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.verifiers, r.unshared = nil, nil
	return os.RemoveAll(r.path)
}

// Apply brings s into line with the stated credentials, and logs those that have no effect. It can be repeated after an error.
func (r *Record) Apply(ctx context.Context, s Store, stated []Credential, log *slog.Logger) error {
	a := &application{Store: s, known: map[string]string{}, log: log.With("kind", s.Kind())}
	if r == nil {
		return a.run(ctx, stated)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	a.cluster, a.sources = r.cluster, map[string]string{}
	maps.Copy(a.known, r.verifiers[s.Kind()])
	maps.Copy(a.sources, r.verifiers[s.Kind()+sourcesSuffix])
	err := a.run(ctx, stated)
	if _, deletes := s.(Deleter); deletes && err == nil {
		r.announce(ctx, s.Kind(), stated)
	}
	if maps.Equal(a.known, r.verifiers[s.Kind()]) && maps.Equal(a.sources, r.verifiers[s.Kind()+sourcesSuffix]) {
		return err
	}
	next := map[string]map[string]string{}
	maps.Copy(next, r.verifiers)
	next[s.Kind()], next[s.Kind()+sourcesSuffix] = a.known, a.sources
	text, _ := json.Marshal(next) // maps of strings have an encoding
	if writeErr := atomicfile.WriteFile(r.path, text, 0o600); writeErr != nil {
		// A node with a full disk must still start. The next start finds the credentials in effect, and records them.
		log.Error("cannot record the configured credentials", "err", writeErr)
	}
	r.verifiers = next
	return err
}

// announce tells the cluster about the stated names, or leaves that to Share. r.mu is held.
func (r *Record) announce(ctx context.Context, kind string, stated []Credential) {
	var names []string
	for _, c := range stated {
		if !c.IsDefault && !r.cluster.IsConfigured(kind, c.Name) {
			names = append(names, c.Name)
		}
	}
	if r.unshared == nil {
		r.unshared = map[string][]string{}
	}
	r.unshared[kind] = names
	r.share(ctx)
}

// Share repeats what Apply could not tell the cluster, which may have had no leader.
func (r *Record) Share(ctx context.Context) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.share(ctx)
}

func (r *Record) share(ctx context.Context) {
	maps.DeleteFunc(r.unshared, func(kind string, names []string) bool {
		for batch := range slices.Chunk(names, 1000) {
			if r.cluster.NoteConfigured(ctx, kind, batch, true) != nil {
				return false
			}
		}
		return true
	})
}

// An application is one call of [Record.Apply].
type application struct {
	Store
	cluster  Cluster // nil without a record
	known    map[string]string
	sources  map[string]string
	log      *slog.Logger
	isSynced bool
}

func (a *application) run(ctx context.Context, stated []Credential) error {
	removed := maps.Clone(a.known)
	isSeen := map[string]bool{}
	for _, c := range stated {
		delete(removed, c.Name)
		if isSeen[c.Name] { // the two would replace each other
			a.log.Warn("configured credential is ignored, because an earlier one has its name", "name", c.Name, "from", c.Source)
			continue
		}
		isSeen[c.Name] = true
		if _, keeps := a.Store.(Keeper); keeps && a.sources != nil {
			a.sources[c.Name] = c.Source
		}
		if err := retryIfChanged(func() error { return a.apply(ctx, c) }); err != nil {
			return fmt.Errorf("store %q of %s: %w", c.Name, c.Source, err)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(removed)) {
		if err := retryIfChanged(func() error { return a.remove(ctx, name) }); err != nil {
			return fmt.Errorf("delete %q, which is no longer configured: %w", name, err)
		}
	}
	return nil
}

// retryIfChanged repeats a step that has lost against another node, which usually has the same configuration.
func retryIfChanged(step func() error) (err error) {
	for range 3 {
		if err = step(); !errors.Is(err, ErrChanged) {
			break
		}
	}
	return err
}

func (a *application) sync(ctx context.Context) (err error) {
	if !a.isSynced {
		err = a.Sync(ctx)
		a.isSynced = err == nil
	}
	return err
}

func (a *application) apply(ctx context.Context, c Credential) error {
	known, wasStated := a.known[c.Name]
	isUnchanged := c.IsDefault && wasStated || known != "" && a.Matches(known, c)
	if isUnchanged && (c.IsDefault || a.Lookup(c.Name) == known) { // the usual case needs no cluster
		return nil
	}
	if c.IsDefault && a.Lookup(c.Name) != "" {
		a.known[c.Name] = ""
		return nil
	}
	if err := a.sync(ctx); err != nil {
		return err
	}
	stored := a.Lookup(c.Name)
	exists := stored != ""
	isNew := !exists && !wasStated && !a.isKnownToCluster(c.Name)
	mayReplace := exists && !isUnchanged && (stored == known || c.Replaces != nil && c.Replaces(stored))
	switch {
	case exists && c.IsDefault:
	case exists && a.Matches(stored, c):
		if !isUnchanged { // otherwise a command has stored the same secret again, and has thus taken the credential over
			known = stored
		}
	case isNew || mayReplace:
		if err := a.Put(ctx, c, stored); err != nil {
			return err
		}
		if known = a.Lookup(c.Name); exists {
			a.log.Info("configured credential changed", "name", c.Name, "from", c.Source)
		}
	case exists:
		a.log.Warn("configured credential is ignored, because a command or another node has changed it: store the configured secret with "+
			"lacewing ctl and restart the node, or remove it from the configuration", "name", c.Name, "from", c.Source)
	default:
		a.log.Warn("configured credential is ignored, because it has been deleted: add it with lacewing ctl, or remove it from the configuration",
			"name", c.Name, "from", c.Source)
	}
	a.known[c.Name] = known
	return nil
}

func (a *application) isKnownToCluster(name string) bool {
	return a.cluster != nil && a.cluster.IsConfigured(a.Kind(), name)
}

func (a *application) remove(ctx context.Context, name string) error {
	d, deletes := a.Store.(Deleter)
	if k, hasExceptions := a.Store.(Keeper); hasExceptions && k.Keeps(name, a.sources[name]) {
		deletes = false
	}
	if deletes && a.known[name] != "" {
		if err := a.sync(ctx); err != nil {
			return err
		}
		if known := a.known[name]; a.Lookup(name) == known {
			if err := d.Delete(ctx, name, known); err != nil {
				return err
			}
			a.log.Info("credential deleted, because it is no longer configured", "name", name)
		} else if a.Lookup(name) != "" {
			a.log.Warn("credential is no longer configured, but stays valid, because a command or another node has changed it", "name", name)
		}
	}
	if a.isKnownToCluster(name) { // a configuration may state it again
		if err := a.cluster.NoteConfigured(ctx, a.Kind(), []string{name}, false); err != nil {
			return err
		}
	}
	delete(a.known, name)
	delete(a.sources, name)
	return nil
}
