package replica

import (
	"bufio"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
)

// A frame is the length of its body (4 bytes, little endian), its kind, the sender's flags, and the body.
const (
	frameHeaderSize = 6

	frameHello  = 1 // JSON of hello; the first frame of the dialer
	frameAnswer = 2 // JSON of answer; the first frame of the other side
	frameRaft   = 3 // a raft message
	frameClaim  = 4 // JSON of claim

	// The frames of a connection for page files. The body of a request starts with the number of a file (8 bytes).
	frameList   = 16 // the answer is the JSON of the numbers of all files
	framePut    = 17 // the file's data follows
	frameGet    = 18 // the answer is the file's data
	frameDelete = 19
	frameDone   = 20
	frameFailed = 21 // the text of an error
	frameRoom   = 22 // asks whether a file would be stored; it has the file's size in place of its number

	// The version in the handshake says which frames follow. A node refuses any other.
	protocolVersion = 1
	pagesVersion    = 2

	maxHelloSize = 4 << 10
	maxFrameSize = 1 << 29 // holds a group with the largest MQTT packet
	readStep     = 1 << 20 // a body is allocated as it arrives
)

// flags describe the sender of a frame.
type flags uint8

const (
	flagHosted    flags = 1 << iota // it leads, and runs an engine or is about to
	flagAdopted                     // it knows that an adoption is committed
	flagFailing                     // its writes fail
	flagFull                        // it is writing into its disk reserve
	flagEssential                   // it is cleaning, and needs followers that are short of space to commit that
	flagDamaged                     // its copy is damaged, so it can vote but not be replayed
	flagRelease                     // it leads, and can do without the receiver's damaged copy
	flagDiffers                     // it has committed other entries than the receiver
)

// hello opens a connection for one group.
type hello struct {
	Version int `json:"version"`
	identity
	Create bool   `json:"create,omitempty"` // the leader wants a copy on the other node
	Term   uint64 `json:"term,omitempty"`   // of the leader, with pagesVersion
	// Reserved means that the group has a vote for the other node under its reservedID.
	Reserved bool `json:"reserved,omitempty"`

	Committed fingerprint `json:"committed,omitzero"`
}

// answer accepts a connection if Copy is set.
type answer struct {
	Copy       uint64 `json:"copy,omitempty"`
	Error      string `json:"error,omitempty"`
	Superseded bool   `json:"superseded,omitempty"` // the dialer is of an older generation
	NoVote     bool   `json:"no_vote,omitempty"`    // the node is certain that it has no copy which votes

	Committed fingerprint `json:"committed,omitzero"`
}

// claim asks for the leadership; see election.
type claim struct {
	Term  uint64 `json:"term"`
	Owner bool   `json:"owner,omitempty"`
}

var errFrame = errors.New("invalid frame")

type frame struct {
	kind  byte
	flags flags
	body  []byte
}

// appendFrame appends a frame whose body is JSON.
func appendFrame(b []byte, kind byte, f flags, v any) []byte {
	body := encode(v)
	return append(append(binary.LittleEndian.AppendUint32(b, uint32(len(body))), kind, byte(f)), body...)
}

// readFrame reads a frame of at most limit bytes. Its body reuses buf.
func readFrame(r io.Reader, buf []byte, limit int) (frame, error) {
	buf = slices.Grow(buf[:0], frameHeaderSize)[:frameHeaderSize]
	if _, err := io.ReadFull(r, buf); err != nil {
		return frame{}, err
	}
	f, size := frame{kind: buf[4], flags: flags(buf[5]), body: buf[:0]}, binary.LittleEndian.Uint32(buf)
	if uint64(size) > uint64(limit) {
		return frame{}, fmt.Errorf("%w: %d bytes", errFrame, size)
	}
	for len(f.body) < int(size) {
		at, n := len(f.body), min(int(size)-len(f.body), readStep)
		f.body = slices.Grow(f.body, n)[:at+n]
		if _, err := io.ReadFull(r, f.body[at:]); err != nil {
			return frame{}, err
		}
	}
	return f, nil
}

// hasFrame reports whether a whole frame can be read from r without waiting.
func hasFrame(r *bufio.Reader) bool {
	if r.Buffered() < frameHeaderSize {
		return false
	}
	header, _ := r.Peek(frameHeaderSize) // it is buffered
	return uint64(binary.LittleEndian.Uint32(header)) <= uint64(r.Buffered()-frameHeaderSize)
}

// readJSON reads a frame of the handshake into v.
func readJSON(r io.Reader, kind byte, v any) (flags, error) {
	f, err := readFrame(r, nil, maxHelloSize)
	if err != nil {
		return 0, err
	}
	if f.kind != kind {
		return 0, fmt.Errorf("%w: kind %d", errFrame, f.kind)
	}
	return f.flags, json.Unmarshal(f.body, v)
}

// parseMessage decodes a raft message between two copies. It accepts only what this package lets raft send, because
// raft trusts its input. The message does not alias body, and has no unknown fields, which sendQueue could not encode.
func parseMessage(body []byte, from, to uint64) (*pb.Message, error) {
	m := &pb.Message{}
	if err := (proto.UnmarshalOptions{DiscardUnknown: true}).Unmarshal(body, m); err != nil {
		return nil, fmt.Errorf("%w: %w", errFrame, err)
	}
	valid := false
	switch m.GetType() {
	case pb.MsgApp:
		valid = true
		for i, e := range m.GetEntries() {
			valid = valid && e.GetIndex() == m.GetIndex()+1+uint64(i) && e.GetTerm() <= m.GetTerm() &&
				(e.GetType() == pb.EntryNormal || e.GetType() == pb.EntryConfChangeV2)
		}
	case pb.MsgSnap:
		valid = m.GetSnapshot().GetMetadata().GetConfState() != nil && json.Unmarshal(m.GetSnapshot().GetData(), &snapshot{}) == nil
	case pb.MsgAppResp, pb.MsgHeartbeat, pb.MsgHeartbeatResp, pb.MsgPreVote, pb.MsgPreVoteResp, pb.MsgVote, pb.MsgVoteResp, pb.MsgTimeoutNow:
		valid = true
	}
	if !valid || m.GetFrom() != from || m.GetTo() != to || m.GetTerm() == 0 {
		return nil, fmt.Errorf("%w: unexpected %v", errFrame, m.GetType())
	}
	return m, nil
}
