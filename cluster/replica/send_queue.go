package replica

import (
	"encoding/binary"

	pb "go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
)

// minSharedData is the size from which the data of an entry is worth a write of its own, in place of a copy.
const minSharedData = 32 << 10

// The numbers of the fields Message.Entries and Entry.Data in raft's protocol.
const fieldEntries, fieldData = 7, 4

// sendQueue holds the frames that wait for a connection. It refers to the data of large entries, which all followers thus share
// with raft. That is safe because the data of an entry is never modified or reused.
type sendQueue struct {
	parts     [][]byte
	partsSize int
	tail      []byte // follows the parts
}

// size returns the number of queued bytes.
func (q *sendQueue) size() int { return q.partsSize + len(q.tail) }

// all returns the queued bytes, in order.
func (q *sendQueue) all() [][]byte { return append(q.parts, q.tail) }

// reset empties the queue. The result of all must no longer be in use.
func (q *sendQueue) reset() {
	clear(q.parts[:cap(q.parts)])
	q.parts, q.partsSize, q.tail = q.parts[:0], 0, q.tail[:0]
	if cap(q.tail) > bufferSize {
		q.tail = nil
	}
}

// addJSON queues a frame whose body is JSON.
func (q *sendQueue) addJSON(kind byte, f flags, v any) { q.tail = appendFrame(q.tail, kind, f, v) }

// addMessage queues a frame with a raft message. Protobuf allows fields in any order, so the entries come last, and so does the
// data in each of them.
func (q *sendQueue) addMessage(f flags, m *pb.Message) {
	at, entries := len(q.tail), m.Entries
	m.Entries = nil
	q.tail = appendProto(append(q.tail, 0, 0, 0, 0, frameRaft, byte(f)), m)
	m.Entries = entries
	size := len(q.tail) - at - frameHeaderSize
	for _, e := range entries {
		size += protowire.SizeTag(fieldEntries) + protowire.SizeBytes(proto.Size(e))
	}
	binary.LittleEndian.PutUint32(q.tail[at:], uint32(size))
	for _, e := range entries {
		b := appendLength(q.tail, fieldEntries, proto.Size(e))
		if len(e.Data) < minSharedData {
			q.tail = appendProto(b, e)
			continue
		}
		head := &pb.Entry{Term: e.Term, Index: e.Index, Type: e.Type}
		b = appendLength(appendProto(b, head), fieldData, len(e.Data))
		q.parts, q.partsSize, q.tail = append(q.parts, b, e.Data), q.partsSize+len(b)+len(e.Data), b[len(b):]
	}
}

// appendLength appends the start of a field whose value has the given length.
func appendLength(b []byte, field protowire.Number, length int) []byte {
	return protowire.AppendVarint(protowire.AppendTag(b, field, protowire.BytesType), uint64(length))
}

func appendProto(b []byte, m proto.Message) []byte {
	b, err := proto.MarshalOptions{}.MarshalAppend(b, m)
	if err != nil {
		panic(err) // raft's messages have no required fields and no strings
	}
	return b
}
