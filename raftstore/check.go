package raftstore

import (
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/internal/fileowner"
)

// CheckReport is the result of [Check] or [Repair].
type CheckReport struct {
	Snapshots, Entries int      // the intact ones
	Damage             []string // one line for each damaged file
	Incomplete         bool     // committed changes are lost, or may be
	WrongKey           bool     // the key in the file differs from that in the log, which a start with the same cookie corrects
	LostSecrets        []string // what the key in the file cannot decrypt

	// Saved is the directory in which Repair has kept the damaged files, or "" if it has changed nothing.
	Saved    string
	Salvaged bool // see Store.IsSalvaged
}

// LacksKey reports whether the metadata needs another key than the one in the file.
func (r *CheckReport) LacksKey() bool { return r.WrongKey || len(r.LostSecrets) > 0 }

// inspection is a CheckReport with what a repair needs.
type inspection struct {
	CheckReport
	*stored
	files  smallFiles
	tables *state
}

// Check reads the metadata in the data directory of a stopped node, and changes nothing. An error, such as [ErrInUse] or
// [ErrNewer], means that it cannot be checked.
func Check(dir string) (*CheckReport, error) {
	lock, err := lockOffline(dir)
	if err != nil {
		return nil, err
	}
	defer lock.Close() // nothing was written
	x, err := inspect(dir)
	if err != nil {
		return nil, fmt.Errorf("check the metadata: %w", err)
	}
	return &x.CheckReport, nil
}

// HasSharedSecret reports whether the metadata of a stopped node was last used with the given cookie. It is false if the metadata
// cannot be read, which [Open] reports.
func HasSharedSecret(dir string, secret []byte) bool {
	lock, err := lockOffline(dir)
	if err != nil {
		return false
	}
	defer lock.Close() // nothing was written
	x, inspectErr := inspect(dir)
	wrap, wrapErr := newWrap(secret)
	if inspectErr != nil || wrapErr != nil {
		return false
	}
	_, err = wrap.open(x.tables.key.Sealed, keyOwner)
	return err == nil
}

// lockOffline locks the data directory of a stopped node.
func lockOffline(dir string) (io.Closer, error) {
	path := filepath.Join(dir, "lock")
	isNew := isMissing(path)
	lock, err := lockFile(path)
	if err != nil {
		return nil, err
	}
	if isNew {
		if err := fileowner.Inherit(path); err != nil {
			return nil, errors.Join(err, lock.Close())
		}
	}
	return lock, nil
}

func inspect(dir string) (x inspection, err error) {
	if x.files, err = readSmallFiles(dir); err != nil {
		return x, err
	}
	if x.stored, err = readStored(dir, true); err != nil {
		return x, err
	}
	if x.tables, err = x.replay(); err != nil {
		return x, err
	}
	x.Snapshots, x.Entries = x.snapshots, x.entries
	x.Damage = slices.Clone(x.flaws)
	if loss := x.loss(); loss != "" {
		x.Damage = append(x.Damage, loss)
		x.Incomplete = true
	}
	if x.files.format == 0 {
		x.Damage = append(x.Damage, formatFile+": it is missing, or does not contain a format version")
	}
	if id := x.resolveID(x.files.nodeID); id == "" || id != x.files.nodeID {
		x.Damage = append(x.Damage, nodeIDFile+": it is missing, or does not contain the ID of this node")
	}
	if x.files.seal == nil {
		x.Damage = append(x.Damage, sealKeyFile+": it is missing, or does not contain a key")
		x.files.seal, _ = newSealer(newSealKey()) // the size is right
	}
	x.checkKey()
	return x, nil
}

func (x *inspection) checkKey() {
	inLog := x.tables.key.ID
	x.WrongKey = inLog != "" && inLog != keyID(x.files.seal.key)
	x.LostSecrets = x.tables.listUnreadableSecrets(x.files.seal)
}

// ListLostSecrets names what neither the key in the file nor the key in the log can decrypt.
func (s *Store) ListLostSecrets() []string {
	v := s.View()
	if s.wrap != nil {
		key, _ := s.wrap.open(v.s.key.Sealed, keyOwner) // newSealer rejects a missing key
		if inLog, err := newSealer(key); err == nil {
			v.seal = inLog
		}
	}
	return v.s.listUnreadableSecrets(v.seal)
}

// listUnreadableSecrets names the rows that a restore would fail to decrypt with a key.
func (st *state) listUnreadableSecrets(seal *sealer) (names []string) {
	v := View{s: st, seal: seal}
	for _, a := range all(st.apps) {
		if _, err := v.Secret(a); err != nil {
			names = append(names, fmt.Sprintf("API key %q", a.ID))
		}
	}
	for _, sink := range all(st.rules.sinks) {
		if _, err := v.SinkDefinition(sink); err != nil {
			names = append(names, fmt.Sprintf("sink %q", sink.Name))
		}
	}
	pairs, _ := v.PluginConfig(Cluster, importName)
	if _, err := openSetup(pairs, seal); err != nil {
		names = append(names, "the files that lacewing migrate has imported")
	}
	return names
}

// checkSecrets returns an error if a backup of st with this key could not be restored.
func (st *state) checkSecrets(key []byte) error {
	seal, err := newSealer(key)
	if err != nil {
		return err
	}
	if names := st.listUnreadableSecrets(seal); len(names) > 0 {
		return fmt.Errorf("%s cannot be decrypted with the node's %s", strings.Join(names, ", "), sealKeyFile)
	}
	return nil
}
