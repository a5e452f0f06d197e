package raftstore

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"syscall"
	"time"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"
	bolterrors "go.etcd.io/bbolt/errors"
)

// checkedLog is raft's database with a checksum for each entry. bbolt has none, so a flipped bit would silently change the
// metadata of one node. The checksum is stored in Extensions, which raft does not use. It never
// leaves the node. The methods return an error where bbolt would panic on a damaged page.
type checkedLog struct {
	*raftboltdb.BoltStore
	header *logHeader

	// intact ends when a call first meets damage, which is its cause.
	intact      context.Context
	markDamaged context.CancelCauseFunc
	// usable ends when bbolt has panicked with its locks held. Calls that have reached it by then never return.
	usable     context.Context
	markLocked context.CancelFunc
}

// use runs a transaction of the database. After an error, the caller must not read what the transaction writes.
func (c checkedLog) use(transaction func() error) error {
	restored, err := c.header.check()
	if restored {
		c.markDamaged(errDamagedHeader)
	}
	if err == nil {
		err = c.runUnlessLocked(transaction)
	}
	if errors.Is(err, errDamagedPage) {
		c.markDamaged(err)
	}
	return err
}

// runUnlessLocked abandons a call of bbolt that would wait forever, because the header was damaged after its last check.
func (c checkedLog) runUnlessLocked(call func() error) error {
	if c.usable.Err() != nil {
		return errLockedLog
	}
	result := make(chan error, 1)
	go func() { result <- catchFaults(call) }()
	select {
	case err := <-result:
		if errors.Is(err, errLockedLog) {
			c.markLocked()
		}
		return err
	case <-c.usable.Done():
		return errLockedLog
	}
}

// readValue returns the result of a transaction that reads.
func readValue[T any](c checkedLog, read func() (T, error)) (none T, _ error) {
	var value T
	if err := c.use(func() (err error) { value, err = read(); return err }); err != nil {
		return none, err
	}
	return value, nil
}

// Close closes the database, or only its file if bbolt is locked.
func (c checkedLog) Close() error {
	err := c.runUnlessLocked(c.BoltStore.Close)
	if errors.Is(err, errLockedLog) {
		c.header.file.Close() // every commit has been synced
		return nil
	}
	return err
}

// update runs a transaction that writes.
func (c checkedLog) update(transaction func() error) error {
	return c.use(func() error {
		c.header.addWriter(1)
		err := catchFaults(transaction)
		c.header.addWriter(-1)
		restored, checkErr := c.header.check()
		if restored { // the copy may be older than this commit
			checkErr = errDamagedHeader
		}
		return errors.Join(err, checkErr)
	})
}

func entryChecksum(l *raft.Log) []byte {
	header := binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64([]byte{byte(l.Type)}, l.Index), l.Term)
	return binary.BigEndian.AppendUint32(nil, crc32.Update(crc32.Checksum(header, castagnoli), castagnoli, l.Data))
}

// StoreLog implements [raft.LogStore].
func (c checkedLog) StoreLog(entry *raft.Log) error { return c.StoreLogs([]*raft.Log{entry}) }

// StoreLogs implements [raft.LogStore].
func (c checkedLog) StoreLogs(entries []*raft.Log) error {
	stored := make([]*raft.Log, len(entries))
	for i, entry := range entries {
		stored[i] = new(*entry)
		stored[i].Extensions = entryChecksum(entry)
	}
	return c.update(func() error { return c.BoltStore.StoreLogs(stored) })
}

// GetLog implements [raft.LogStore]. An entry that an earlier release has written has no checksum.
func (c checkedLog) GetLog(index uint64, entry *raft.Log) error {
	stored, err := readValue(c, func() (l raft.Log, err error) {
		err = c.BoltStore.GetLog(index, &l)
		return l, err
	})
	switch {
	case errors.Is(err, raft.ErrLogNotFound) || errors.Is(err, bolterrors.ErrDatabaseNotOpen) || errors.Is(err, errDamagedPage):
		return err
	case err != nil, stored.Index != index, stored.Type > raft.LogConfiguration,
		len(stored.Extensions) > 0 && !bytes.Equal(stored.Extensions, entryChecksum(&stored)):
		c.markDamaged(fmt.Errorf("read entry %d of the raft log: %w", index, ErrDamaged))
		return ErrDamaged
	}
	*entry, entry.Extensions = stored, nil
	return nil
}

// FirstIndex implements [raft.LogStore].
func (c checkedLog) FirstIndex() (uint64, error) { return readValue(c, c.BoltStore.FirstIndex) }

// LastIndex implements [raft.LogStore].
func (c checkedLog) LastIndex() (uint64, error) { return readValue(c, c.BoltStore.LastIndex) }

// DeleteRange implements [raft.LogStore].
func (c checkedLog) DeleteRange(first, last uint64) error {
	return c.update(func() error { return c.BoltStore.DeleteRange(first, last) })
}

// Get implements [raft.StableStore].
func (c checkedLog) Get(key []byte) ([]byte, error) {
	return readValue(c, func() ([]byte, error) { return c.BoltStore.Get(key) })
}

// GetUint64 implements [raft.StableStore].
func (c checkedLog) GetUint64(key []byte) (uint64, error) {
	return readValue(c, func() (uint64, error) { return c.BoltStore.GetUint64(key) })
}

// Set implements [raft.StableStore].
func (c checkedLog) Set(key, value []byte) error {
	return c.update(func() error { return c.BoltStore.Set(key, value) })
}

// SetUint64 implements [raft.StableStore].
func (c checkedLog) SetUint64(key []byte, value uint64) error {
	return c.update(func() error { return c.BoltStore.SetUint64(key, value) })
}

// checkPages reads all keys of a database that is not open. When bbolt opens a database for writing, it reports keys that are
// out of order by a panic in a goroutine of its own, from which no caller can recover.
func checkPages(path string) error {
	err := catchFaults(func() error {
		db, err := bbolt.Open(path, 0o600, &bbolt.Options{ReadOnly: true, Timeout: time.Second})
		if err != nil {
			return err
		}
		defer db.Close() // nothing was written
		return db.View(func(tx *bbolt.Tx) error {
			return tx.ForEach(func(_ []byte, b *bbolt.Bucket) error { return checkKeys(b) })
		})
	})
	if _, system := errors.AsType[syscall.Errno](err); err == nil || system || errors.Is(err, bolterrors.ErrTimeout) {
		return err
	}
	return fmt.Errorf("%s: %w: %w", path, err, ErrDamaged)
}

func checkKeys(b *bbolt.Bucket) error {
	var previous []byte
	return b.ForEach(func(key, _ []byte) error {
		if bytes.Compare(previous, key) >= 0 || b.Get(key) == nil { // Get depends on the keys of the branch pages
			return errors.New("its keys are out of order")
		}
		previous = key
		return nil
	})
}
