package raftstore

import (
	"fmt"
	"io"
	"path/filepath"

	"github.com/lacewing-mqtt/lacewing/raftstore/internal/tree"
)

// An Excerpt is the part of a node's metadata that decides whether a configuration can start: settings, plugin states, access rules
// and tenants. Its only accounts are the admin users with the default password, and it has no rules or sinks that a plugin would begin to run.
type Excerpt struct {
	IsClustered bool // the node has other members

	tables *state
	from   *backupRecord
	sinks  []Sink // outside the tables, so that none begins to run
}

func newExcerpt(st *state, node string, sealKey []byte, members int) *Excerpt {
	var users tree.Map[User]
	tree.Walk(st.users, 0, func(name string, u User) bool {
		if u.Check(DefaultPassword) {
			users = tree.Put(users, name, u)
		}
		return true
	})
	return &Excerpt{
		IsClustered: members > 1,
		tables:      &state{config: st.config, states: st.states, plugins: st.plugins, access: st.access, lists: st.lists, groups: st.groups, tenants: st.tenants, users: users},
		from:        &backupRecord{Node: node, SealKey: sealKey},
		sinks:       View{s: st}.Sinks(),
	}
}

// SinkDefinitions returns the definitions of the stored sinks that the node's key decrypts, by name. e may be nil.
func (e *Excerpt) SinkDefinitions() map[string][]byte {
	if e == nil {
		return nil
	}
	seal, err := newSealer(e.from.SealKey)
	if err != nil { // RestoreExcerpt reports it
		return nil
	}
	all := map[string][]byte{}
	for _, s := range e.sinks {
		if text, err := (View{seal: seal}).SinkDefinition(s); err == nil {
			all[s.Name] = text
		}
	}
	return all
}

// ReadExcerpt reads the data directory of a stopped node, and changes nothing. It returns nil if the directory has no metadata yet. Of
// the options, it uses Dir, Used and Wait. Errors: those of [Open].
func ReadExcerpt(o Options) (*Excerpt, error) {
	if !isMissing(filepath.Join(o.Dir, "lock")) { // a running node has this file
		lock, err := lockOffline(o.Dir)
		if err != nil {
			return nil, err
		}
		defer lock.Close() // nothing was written
	}
	files, err := readSmallFiles(o.Dir)
	if err != nil {
		return nil, err
	}
	x, err := readStored(o.Dir, false)
	if err != nil {
		return nil, err
	}
	if err := (&Store{dir: &dataDir{path: o.Dir}, o: o}).checkStored(x); err != nil || x.expected == 0 {
		return nil, err
	}
	st, err := x.replay()
	if err != nil {
		return nil, err
	}
	id := x.resolveID(files.nodeID)
	switch {
	case id == "":
		return nil, fmt.Errorf("%w: %s is missing, or does not contain a node ID", ErrDamaged, nodeIDFile)
	case files.seal != nil:
		return newExcerpt(st, id, files.seal.key, len(x.servers)), nil
	case st.key.ID == "":
		return nil, fmt.Errorf("%w: %s is missing, or does not contain a key", ErrDamaged, sealKeyFile)
	}
	return newExcerpt(st, id, newSealKey(), len(x.servers)), nil // a start takes the key from the log, and only imported files need it here
}

// ExcerptOfBackup reads the result of [Store.Backup]. It skips the credentials, which can be too large to hold beside the running node.
func ExcerptOfBackup(r io.Reader) (*Excerpt, error) {
	st, from, err := readRecords(r, func(t record) bool { return t != recCredential })
	if err != nil {
		return nil, fmt.Errorf("%w: the backup %w", ErrInvalid, err)
	}
	if from == nil {
		return nil, invalid("the file is not a metadata backup")
	}
	return newExcerpt(st, from.Node, from.SealKey, len(from.Members)), nil
}

// RestoreExcerpt replaces the metadata of a standalone store with an excerpt. The store takes the place of the excerpt's node.
func (s *Store) RestoreExcerpt(e *Excerpt) error { return s.install(e.tables, e.from, false) }
