package raftstore

import (
	"bufio"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"slices"

	"github.com/lacewing-mqtt/lacewing/raftstore/internal/tree"
)

// Snapshots and backups are streams of records:
//
//	magic    "LACEMETA", version byte
//	record   type byte, length (uvarint), JSON
//	...
//	end      type byte 0, number of records (uvarint), CRC-32C of all preceding bytes (4 bytes, big endian)
//
// Record types are never reused. A reader rejects an unknown type, because skipping it would lose metadata.
const (
	streamMagic   = "LACEMETA"
	streamVersion = 1
)

type record uint8

// These records are written only by clusters that have used the commands of access.go.
const (
	recAccessUsed  record = 18
	recAccessRules record = 19
)

const (
	recEnd          record = 0
	recUser         record = 1
	recApplication  record = 2
	recBan          record = 3
	recConfig       record = 4
	recPluginState  record = 5
	recPluginConfig record = 6
	recCredential   record = 7
	recRequest      record = 8
	recBackup       record = 9 // first record of a backup: the node that wrote it
	recMember       record = 10
	recClusterKey   record = 11
	recMarks        record = 12
	recHomes        record = 13 // written only by clusters that use the table
	recRoles        record = 14 // likewise
	recAudit        record = 15
)

// These records are written only by clusters that have used rules or sinks.
const (
	recRulesUsed record = 22
	recRule      record = 23
	recSink      record = 24
)

// These records are written only by clusters that have used access lists or superusers.
const (
	recListMarks  record = 27
	recAccessList record = 28
)

// These records are written only by clusters that have used streams.
const (
	recStreamsVersion record = 32
	recStream         record = 33
)

// These records are written only by clusters that have used tenants.
const (
	recTenantsVersion record = 40
	recTenant         record = 41
)

// These records are written only by clusters that have used schemas.
const (
	recSchemasUsed record = 44
	recSchemaEntry record = 45
)

// recProvisioning is written only by clusters that have used the role provisioner or cmdDeleteDeviceUsers.
const recProvisioning record = 48

// maxRecord is the maximum size of a record that is read.
const maxRecord = 16 << 20

type (
	configRecord struct {
		Scope string `json:"scope"`
		Key   string `json:"key"`
		Value string `json:"value"`
	}
	stateRecord struct {
		Node   string `json:"node"`
		Plugin string `json:"plugin"`
		Loaded bool   `json:"loaded"`
	}
	pluginRecord struct {
		Node   string `json:"node"`
		Plugin string `json:"plugin"`
		Pairs  []Pair `json:"pairs"`
	}
	requestRecord struct {
		ID      []byte  `json:"id"`
		Age     uint64  `json:"age"`
		Outcome outcome `json:"outcome"`
	}
	backupRecord struct {
		Node    string `json:"node"`
		SealKey []byte `json:"seal_key"`
		Time    int64  `json:"time"`
		// Members has the names of the cluster's nodes by ID. Backups of earlier releases lack it.
		Members map[string]string `json:"members,omitempty"`
		// UpgradeSettings is missing in the backups of release 0.12.0 and earlier ones, which ignore it.
		UpgradeSettings UpgradeSettings `json:"upgrade_settings,omitempty"`
	}
)

// streamWriter writes records. It remembers the first error, which end returns.
type streamWriter struct {
	w   *bufio.Writer
	crc uint32
	n   uint64
	err error
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func newStreamWriter(w io.Writer) *streamWriter {
	s := &streamWriter{w: bufio.NewWriter(w)}
	s.bytes(append([]byte(streamMagic), streamVersion))
	return s
}

func (s *streamWriter) bytes(b []byte) {
	if s.err != nil {
		return
	}
	s.crc = crc32.Update(s.crc, castagnoli, b)
	_, s.err = s.w.Write(b)
}

func (s *streamWriter) record(t record, v any) bool {
	j, err := json.Marshal(v)
	if s.err == nil {
		s.err = err
	}
	s.bytes(binary.AppendUvarint([]byte{byte(t)}, uint64(len(j))))
	s.bytes(j)
	s.n++
	return s.err == nil
}

func (s *streamWriter) end() error {
	s.bytes(binary.AppendUvarint([]byte{byte(recEnd)}, s.n))
	s.bytes(binary.BigEndian.AppendUint32(nil, s.crc))
	if s.err == nil {
		s.err = s.w.Flush()
	}
	return s.err
}

// write writes all records of a state in a fixed order, so that equal states produce equal bytes.
func (s *state) write(w *streamWriter) {
	tree.Walk(s.users, 0, func(_ string, u User) bool { return w.record(recUser, u) })
	tree.Walk(s.apps, 0, func(_ string, a Application) bool { return w.record(recApplication, a) })
	s.writeRoles(w)
	tree.Walk(s.bans, 0, func(_ string, b Ban) bool { return w.record(recBan, b) })
	s.rules.write(w)
	tree.Walk(s.config, 0, func(k, v string) bool {
		scope, key := splitKey(k)
		return w.record(recConfig, configRecord{scope, key, v})
	})
	tree.Walk(s.states, 0, func(k string, v bool) bool {
		node, plugin := splitKey(k)
		return w.record(recPluginState, stateRecord{node, plugin, v})
	})
	tree.Walk(s.plugins, 0, func(k string, v []Pair) bool {
		node, plugin := splitKey(k)
		return w.record(recPluginConfig, pluginRecord{node, plugin, v})
	})
	s.walkCredentials(0, func(c Credential) bool { return w.record(recCredential, c) })
	s.retired.write(w)
	s.writeConfigured(w)
	s.access.write(w)
	s.lists.write(w)
	s.groups.write(w)
	s.streams.write(w)
	s.tenants.write(w)
	if s.provisioning {
		w.record(recProvisioning, true)
	}
	tree.Walk(s.members, 0, func(_ string, m Member) bool { return w.record(recMember, m) })
	if s.key.ID != "" {
		w.record(recClusterKey, s.key)
	}
	if s.marks.Epoch > 0 {
		w.record(recMarks, s.marks)
	}
	if s.homes != nil {
		w.record(recHomes, s.homes)
	}
	tree.Walk(s.recentAge, 0, func(_, id string) bool {
		r, _ := tree.Get(s.recent, id)
		return w.record(recRequest, requestRecord{[]byte(id), r.Age, r.Outcome})
	})
}

// readStream reads a stream into a new state, and returns the backup record if there is one. Its errors are predicates,
// to which the caller adds the subject, such as "the backup".
func readStream(in io.Reader) (*state, *backupRecord, error) {
	return readRecords(in, func(record) bool { return true })
}

// readRecords is readStream for the records of some types.
func readRecords(in io.Reader, isWanted func(record) bool) (*state, *backupRecord, error) {
	r := &streamReader{r: bufio.NewReaderSize(in, 64<<10)}
	head := r.bytes(len(streamMagic) + 1)
	switch {
	case r.err != nil || string(head[:len(streamMagic)]) != streamMagic:
		return nil, nil, errors.New("is not a Lacewing metadata file")
	case head[len(streamMagic)] != streamVersion:
		return nil, nil, fmt.Errorf("was %w (format version %d; this release reads version %d)", ErrNewer, head[len(streamMagic)], streamVersion)
	}
	s, batch := &state{}, new(tree.Batch)
	var backup *backupRecord
	for n := uint64(0); ; n++ {
		t := record(r.bytes(1)[0])
		size := r.uvarint()
		if r.err == nil && t == recEnd {
			want := r.crc
			sum := r.bytes(4)
			switch {
			case r.err != nil:
			case size != n:
				return nil, nil, fmt.Errorf("has %d records instead of %d", n, size)
			case binary.BigEndian.Uint32(sum) != want:
				return nil, nil, errors.New("is damaged: the checksum is wrong")
			default:
				return s, backup, nil
			}
		}
		if r.err == nil && size > maxRecord {
			r.err = fmt.Errorf("has an oversized record of %d bytes", size)
		}
		var j []byte
		if r.err == nil {
			j = r.bytes(int(size))
		}
		if r.err != nil {
			if errors.Is(r.err, io.EOF) || errors.Is(r.err, io.ErrUnexpectedEOF) {
				return nil, nil, fmt.Errorf("is truncated after %d records", n)
			}
			return nil, nil, r.err
		}
		var err error
		if t == recBackup {
			backup = &backupRecord{}
			err = json.Unmarshal(j, backup)
		} else if isWanted(t) {
			err = s.read(batch, t, j)
		}
		if err != nil {
			return nil, nil, fmt.Errorf("has an unreadable record %d: %w", n+1, err)
		}
	}
}

// read adds a record to a state under construction.
func (s *state) read(batch *tree.Batch, t record, j []byte) error {
	switch t {
	case recUser:
		return readInto(j, func(u User) { s.users = tree.Put(s.users, u.Name, u) })
	case recApplication:
		return readInto(j, func(a Application) { s.apps = tree.Put(s.apps, a.ID, a) })
	case recRoles:
		return readInto(j, s.readRoles)
	case recAudit:
		return readInto(j, s.audit.put)
	case recBan:
		return readInto(j, func(b Ban) { s.putBan(&putBan{Ban: b, Max: tree.Len(s.bans) + 1}) })
	case recRulesUsed, recRule, recSink, recSchemasUsed, recSchemaEntry:
		return s.rules.read(t, j)
	case recConfig:
		return readInto(j, func(c configRecord) { s.config = tree.Put(s.config, pairKey(c.Scope, c.Key), c.Value) })
	case recPluginState:
		return readInto(j, func(p stateRecord) { s.states = tree.Put(s.states, pairKey(p.Node, p.Plugin), p.Loaded) })
	case recPluginConfig:
		return readInto(j, func(p pluginRecord) { s.plugins = tree.Put(s.plugins, pairKey(p.Node, p.Plugin), p.Pairs) })
	case recCredential:
		return readInto(j, func(c Credential) { s.storeCredentialIn(batch, c) })
	case recConfigured:
		return readInto(j, s.noteConfigured)
	case recRetired:
		return readInto(j, s.retired.put)
	case recAccessUsed, recAccessRules:
		return s.access.read(t, j)
	case recListMarks, recAccessList:
		return s.lists.read(t, j)
	case recGroup:
		return readInto(j, s.putGroup)
	case recMembership:
		return readInto(j, s.groups.putMembership)
	case recStreamsVersion, recStream:
		return s.streams.read(t, j)
	case recTenantsVersion, recTenant:
		return s.tenants.read(t, j)
	case recProvisioning:
		return readInto(j, func(used bool) { s.provisioning = used })
	case recMember:
		return readInto(j, func(m Member) { s.members = tree.Put(s.members, m.ID, m) })
	case recClusterKey:
		return readInto(j, func(k clusterKey) { s.key = k })
	case recMarks:
		return readInto(j, func(m Liveness) { s.marks = m })
	case recHomes:
		return readInto(j, func(t homeTable) { s.homes = t })
	case recRequest:
		return readInto(j, func(r requestRecord) {
			s.recent = tree.Put(s.recent, string(r.ID), request{r.Age, r.Outcome})
			s.recentAge = tree.Put(s.recentAge, ageKey(r.Age), string(r.ID))
			s.clock = max(s.clock, r.Age+1)
		})
	default:
		return fmt.Errorf("%w: record of unknown type %d", ErrNewer, t)
	}
}

func readInto[T any](j []byte, f func(T)) error {
	var v T
	if err := unmarshal(j, &v); err != nil {
		return err
	}
	f(v)
	return nil
}

type streamReader struct {
	r   *bufio.Reader
	buf []byte
	crc uint32
	err error
}

// bytes reads n bytes, or returns zeros after an error. It allocates in chunks, so a corrupt length cannot exhaust the
// memory. The result is valid until the next call.
func (s *streamReader) bytes(n int) []byte {
	const chunk = 64 << 10
	b := s.buf[:0]
	for len(b) < n && s.err == nil {
		at := len(b)
		b = slices.Grow(b, min(n-at, chunk))[:at+min(n-at, chunk)]
		_, s.err = io.ReadFull(s.r, b[at:])
	}
	if s.err != nil {
		return make([]byte, min(n, chunk))
	}
	s.buf, s.crc = b, crc32.Update(s.crc, castagnoli, b)
	return b
}

func (s *streamReader) uvarint() uint64 {
	var v uint64
	for shift := 0; shift < 64; shift += 7 {
		b := s.bytes(1)[0]
		v |= uint64(b&0x7f) << shift
		if b < 0x80 || s.err != nil {
			return v
		}
	}
	if s.err == nil {
		s.err = errors.New("has an invalid record length")
	}
	return 0
}
