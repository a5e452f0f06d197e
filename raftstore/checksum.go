package raftstore

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/crc32"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
)

// checkedLog is raft's database with a checksum for each entry. bbolt has none, so a flipped bit would silently change the
// metadata of one node. The checksum is stored in Extensions, which raft does not use and earlier releases ignore. It never
// leaves the node.
type checkedLog struct{ *raftboltdb.BoltStore }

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
	return c.BoltStore.StoreLogs(stored)
}

// errCannotStart is ErrDamaged with the advice for a node that finds it while it starts.
var errCannotStart = fmt.Errorf("%w: in a cluster, start the node with an empty data directory; otherwise restore a backup", ErrDamaged)

// GetLog implements [raft.LogStore]. An entry that an earlier release has written has no checksum.
func (c checkedLog) GetLog(index uint64, entry *raft.Log) error {
	entry.Extensions = nil
	if err := c.BoltStore.GetLog(index, entry); err != nil {
		return err
	}
	if len(entry.Extensions) > 0 && !bytes.Equal(entry.Extensions, entryChecksum(entry)) {
		return errCannotStart
	}
	entry.Extensions = nil
	return nil
}
