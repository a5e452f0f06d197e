package raftstore

import (
	"maps"
	"slices"
	"sync"

	"github.com/hashicorp/raft"
)

// unappliedLog is a log store that keeps its entries in memory until they have been applied. Raft reads an entry back to apply
// it, and panics if that fails. A repair needs the same entries, because no snapshot has them.
type unappliedLog struct {
	raft.LogStore

	mu      sync.Mutex
	entries map[uint64]raft.Log // guarded by mu; by index
}

// loadUnapplied reads the entries that follow the newest of the snapshots.
func loadUnapplied(logs raft.LogStore, snapshots []*raft.SnapshotMeta) (*unappliedLog, error) {
	l, after := &unappliedLog{LogStore: logs, entries: map[uint64]raft.Log{}}, uint64(0)
	if len(snapshots) > 0 {
		after = snapshots[0].Index
	}
	return l, eachLog(logs, after+1, func(entry *raft.Log) bool {
		l.entries[entry.Index] = *entry
		return true
	})
}

// memberAddresses returns the latest address that the entries have for each node, whether or not they are committed.
func (l *unappliedLog) memberAddresses() map[string]string {
	l.mu.Lock()
	defer l.mu.Unlock()
	addresses := map[string]string{}
	for _, index := range slices.Sorted(maps.Keys(l.entries)) {
		entry := l.entries[index]
		if entry.Type != raft.LogCommand || len(entry.Data) == 0 || kind(entry.Data[0]) != cmdPutMember {
			continue
		}
		if d, err := decode(entry.Data); err == nil {
			m := d.body.(*putMember).Member
			addresses[m.ID] = m.Address
		}
	}
	return addresses
}

// GetLog implements [raft.LogStore].
func (l *unappliedLog) GetLog(index uint64, entry *raft.Log) error {
	l.mu.Lock()
	kept, found := l.entries[index]
	l.mu.Unlock()
	if !found {
		return l.LogStore.GetLog(index, entry)
	}
	*entry = kept
	return nil
}

// StoreLog implements [raft.LogStore].
func (l *unappliedLog) StoreLog(entry *raft.Log) error { return l.StoreLogs([]*raft.Log{entry}) }

// StoreLogs implements [raft.LogStore].
func (l *unappliedLog) StoreLogs(entries []*raft.Log) error {
	if err := l.LogStore.StoreLogs(entries); err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, entry := range entries {
		l.entries[entry.Index] = *entry
	}
	return nil
}

// DeleteRange implements [raft.LogStore].
func (l *unappliedLog) DeleteRange(first, last uint64) error {
	if err := l.LogStore.DeleteRange(first, last); err != nil {
		return err
	}
	l.release(first, last)
	return nil
}

// release drops a range of entries from memory.
func (l *unappliedLog) release(first, last uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	maps.DeleteFunc(l.entries, func(index uint64, _ raft.Log) bool { return first <= index && index <= last })
	if len(l.entries) == 0 {
		l.entries = map[uint64]raft.Log{} // a map does not shrink
	}
}
