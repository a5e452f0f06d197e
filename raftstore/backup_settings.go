package raftstore

import (
	"fmt"
	"io"
	"maps"
	"slices"
)

// UpgradeSettings are the settings that upgrades have stored in the data directories of nodes, by node ID. They are not replicated, so
// a backup has them in its first record. A node without settings has an empty entry, and a node whose settings are unknown has none.
type UpgradeSettings map[string]map[string]string

// BackupWithSettings is [Store.Backup] for a backup that includes the given settings.
func (s *Store) BackupWithSettings(w io.Writer, settings UpgradeSettings) error {
	v := s.View()
	if err := v.s.checkSecrets(v.seal.key); err != nil {
		return fmt.Errorf("cannot make a usable backup: %w; put the original file back, or delete what is named and create it again", err)
	}
	from := s.newBackupRecord()
	from.UpgradeSettings = settings
	return writeBackup(w, from, *v.s)
}

// AddUpgradeSettings copies a backup, and gives each of its nodes the settings that settingsOf returns for the node's name.
// Errors: [ErrInvalid], [ErrNewer].
func AddUpgradeSettings(w io.Writer, r io.Reader, settingsOf func(name string) map[string]string) error {
	st, from, err := readBackup(r)
	if err != nil {
		return err
	}
	from.UpgradeSettings = UpgradeSettings{}
	for id, name := range from.Members {
		from.UpgradeSettings[id] = settingsOf(name)
	}
	return writeBackup(w, *from, *st)
}

// An Heir is a member that takes the place of a node of a backup.
type Heir struct {
	ID       string
	Settings map[string]string // see [UpgradeSettings]
	// IsOriginal means that the member is that node itself, so its data directory should have the settings already.
	IsOriginal bool
	// IsGuessed means that the backup lacks the settings of that node. Settings are then those of another node, if any has some.
	IsGuessed bool
}

// RestoreWithSettings is [Store.Restore], but first calls prepare to give the members their settings. It does so only on the leader, and
// only for a backup that it accepts. If prepare fails, the metadata is unchanged.
func (s *Store) RestoreWithSettings(r io.Reader, prepare func([]Heir) error) error {
	st, from, err := readBackup(r)
	if err != nil {
		return err
	}
	if s.Leader() != s.NodeID() {
		return ErrNotLeader
	}
	if err := s.localizeTenants(new(*st), false); err != nil {
		return fmt.Errorf("restore backup: %w", err)
	}
	var heirs []Heir
	for _, m := range s.Members() {
		heirs = append(heirs, from.newHeir(m))
	}
	if err := prepare(heirs); err != nil {
		return err
	}
	return s.install(st, from, false)
}

func (b *backupRecord) newHeir(m Member) Heir {
	node := b.predecessor(m)
	settings, isKnown := b.UpgradeSettings[node]
	h := Heir{ID: m.ID, Settings: settings, IsOriginal: node == m.ID}
	if isKnown || h.IsOriginal {
		return h
	}
	h.IsGuessed = true
	// A node that has joined after the upgrade has no settings, because it has inherited their values.
	for _, other := range append([]string{b.Node}, slices.Sorted(maps.Keys(b.UpgradeSettings))...) {
		if len(h.Settings) == 0 {
			h.Settings = b.UpgradeSettings[other]
		}
	}
	return h
}
