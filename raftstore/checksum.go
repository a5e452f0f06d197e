package raftstore

import (
	"bytes"
	"cmp"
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
// metadata of one node. The checksum is stored in Extensions, which raft does not use and earlier releases ignore. It never
// leaves the node. The methods return an error where bbolt would panic on a damaged page.
type checkedLog struct {
	*raftboltdb.BoltStore
	header *logHeader

	// intact ends when a call first meets damage, which is its cause.
	intact      context.Context
	markDamaged context.CancelCauseFunc
}

// use runs a transaction of the database.
func (c checkedLog) use(transaction func() error) error {
	restored, err := c.header.check()
	if restored {
		c.markDamaged(errDamagedHeader)
	}
	if err == nil {
		err = catchFaults(transaction)
	}
	if errors.Is(err, errDamagedPage) {
		c.markDamaged(err)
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
		return cmp.Or(checkErr, err)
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

// errCannotStart is ErrDamaged with the advice for a node that finds it while it starts.
var errCannotStart = fmt.Errorf("%w: in a cluster, start the node with an empty data directory; otherwise restore a backup", ErrDamaged)

// GetLog implements [raft.LogStore]. An entry that an earlier release has written has no checksum.
func (c checkedLog) GetLog(index uint64, entry *raft.Log) error {
	entry.Extensions = nil
	if err := c.use(func() error { return c.BoltStore.GetLog(index, entry) }); err != nil {
		return err
	}
	if len(entry.Extensions) > 0 && !bytes.Equal(entry.Extensions, entryChecksum(entry)) {
		return errCannotStart
	}
	entry.Extensions = nil
	return nil
}

// FirstIndex implements [raft.LogStore].
func (c checkedLog) FirstIndex() (index uint64, err error) {
	err = c.use(func() error { index, err = c.BoltStore.FirstIndex(); return err })
	return index, err
}

// LastIndex implements [raft.LogStore].
func (c checkedLog) LastIndex() (index uint64, err error) {
	err = c.use(func() error { index, err = c.BoltStore.LastIndex(); return err })
	return index, err
}

// DeleteRange implements [raft.LogStore].
func (c checkedLog) DeleteRange(first, last uint64) error {
	return c.update(func() error { return c.BoltStore.DeleteRange(first, last) })
}

// Get implements [raft.StableStore].
func (c checkedLog) Get(key []byte) (value []byte, err error) {
	err = c.use(func() error { value, err = c.BoltStore.Get(key); return err })
	return value, err
}

// GetUint64 implements [raft.StableStore].
func (c checkedLog) GetUint64(key []byte) (value uint64, err error) {
	err = c.use(func() error { value, err = c.BoltStore.GetUint64(key); return err })
	return value, err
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
	return fmt.Errorf("%s: %w: %w", path, err, errCannotStart)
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
