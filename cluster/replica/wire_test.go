package replica

import (
	"bytes"
	"net"
	"strings"
	"testing"

	pb "go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
)

func appendOf(indexes ...uint64) *pb.Message {
	m := &pb.Message{Type: pb.MsgApp.Enum(), From: new(uint64(1)), To: new(uint64(2)), Term: new(uint64(3)), Index: new(uint64(4))}
	for _, i := range indexes {
		m.Entries = append(m.Entries, &pb.Entry{Index: new(i), Term: new(uint64(3)), Data: []byte("data")})
	}
	return m
}

// appendMessage appends the frame that a connection sends for m.
func appendMessage(b []byte, f flags, m *pb.Message) []byte {
	var q sendQueue
	q.addMessage(f, m)
	return append(b, bytes.Join(q.all(), nil)...)
}

// Each frame decodes to its message, whether the queue has copied its entries or refers to them. No message depends on the buffer
// that it was read from.
func TestSendQueue(t *testing.T) {
	var q sendQueue
	for range 2 { // the second round reuses the queue
		var sent []*pb.Message
		for _, sizes := range [][]int{{}, {0, 1}, {minSharedData}, {minSharedData - 1, 3 << 20, 5, minSharedData}, {}} {
			m := appendOf()
			for i, size := range sizes {
				e := &pb.Entry{Index: new(uint64(5 + i)), Term: new(uint64(3)), Type: pb.EntryNormal.Enum(), Data: bytes.Repeat([]byte{byte(size + i)}, size)}
				m.Entries = append(m.Entries, e)
			}
			sent = append(sent, proto.CloneOf(m))
			q.addMessage(flagHosted, m)
		}
		r := bytes.NewReader(bytes.Join(q.all(), nil))
		if r.Len() != q.size() {
			t.Fatalf("got %d bytes from a queue of size %d", r.Len(), q.size())
		}
		var f frame
		for i, want := range sent {
			var err error
			if f, err = readFrame(r, f.body, maxFrameSize); err != nil || f.kind != frameRaft || f.flags != flagHosted {
				t.Fatalf("frame %d: got kind %d, flags %d, error %v", i, f.kind, f.flags, err)
			}
			got, err := parseMessage(f.body, 1, 2)
			clear(f.body)
			if err != nil || !proto.Equal(got, want) {
				t.Fatalf("message %d has changed; error %v", i, err)
			}
		}
		if r.Len() > 0 {
			t.Fatalf("%d bytes follow the frames", r.Len())
		}
		q.reset()
	}
}

func TestParseMessageRejects(t *testing.T) {
	for name, change := range map[string]func(*pb.Message){
		"another sender":           func(m *pb.Message) { *m.From = 9 },
		"another receiver":         func(m *pb.Message) { *m.To = 9 },
		"no term":                  func(m *pb.Message) { m.Term, m.Entries = nil, nil },
		"a gap":                    func(m *pb.Message) { *m.Entries[1].Index = 9 },
		"an entry of a later term": func(m *pb.Message) { *m.Entries[1].Term = 9 },
		"a proposal":               func(m *pb.Message) { m.Type = pb.MsgProp.Enum() },
		"an empty snapshot":        func(m *pb.Message) { m.Type = pb.MsgSnap.Enum() },
	} {
		m := appendOf(5, 6)
		_, err := parseMessage(appendMessage(nil, 0, m)[frameHeaderSize:], 1, 2)
		wantErr(t, "unchanged", err, nil)
		change(m)
		_, err = parseMessage(appendMessage(nil, 0, m)[frameHeaderSize:], 1, 2)
		wantErr(t, name, err, errFrame)
	}
}

func TestHandshakeRefusals(t *testing.T) {
	scenario(t, 3, func(t *testing.T, c *cluster) {
		c.replicated(3)
		for want, change := range map[string]func(*hello){
			"unsupported":     func(h *hello) { h.Version = pagesVersion + 1 },
			"invalid":         func(h *hello) { h.Home = strings.Repeat("/", 100) },
			"no copy":         func(h *hello) { h.Home, h.Create = "other", false },
			"another journal": func(h *hello) { h.Group++ },
			"duplicated":      func(h *hello) { h.Copy = c.node("b").group(testHome).Copy },
		} {
			h := hello{Version: protocolVersion, identity: c.node("a").group(testHome).identity, Create: true}
			change(&h)
			here, there := net.Pipe()
			c.tasks.Go(func() { c.node("b").Accept(there, "a") })
			_, err := here.Write(appendFrame(nil, frameHello, 0, h))
			wantErr(t, "write", err, nil)
			var a answer
			if _, err := readJSON(here, frameAnswer, &a); err != nil || a.Copy != 0 || !strings.Contains(a.Error, want) {
				t.Errorf("got %+v, %v, want a refusal with %q", a, err, want)
			}
		}
		if len(c.node("b").Status()) != 1 {
			t.Error("a copy was created")
		}
	})
}

func FuzzFrame(f *testing.F) {
	f.Add(appendMessage(nil, flagHosted, appendOf(5, 6)))
	f.Add(appendFrame(nil, frameHello, 0, hello{Version: 1}))
	f.Fuzz(func(t *testing.T, data []byte) {
		_, _ = readJSON(bytes.NewReader(data), frameHello, &hello{}) // it must not panic
		frame, err := readFrame(bytes.NewReader(data), nil, maxFrameSize)
		if err != nil {
			return
		}
		if !bytes.HasPrefix(data[frameHeaderSize:], frame.body) {
			t.Fatalf("got the body %x", frame.body)
		}
		if m, err := parseMessage(frame.body, 1, 2); err == nil {
			if again, err := parseMessage(appendMessage(nil, 0, m)[frameHeaderSize:], 1, 2); err != nil || !proto.Equal(m, again) {
				t.Fatalf("got %v, %v, want %v", again, err, m)
			}
		}
	})
}

func FuzzControl(f *testing.F) {
	f.Add(control{Adopter: "a"}.data())
	f.Add(control{Discard: &base{1, 2, 3}}.data())
	f.Fuzz(func(t *testing.T, data []byte) {
		if len(data) == 0 {
			return
		}
		if c, err := parseControl(data); err == nil {
			if again, err := parseControl(c.data()); err != nil || !bytes.Equal(again.data(), c.data()) {
				t.Fatalf("got %+v, %v, want %+v", again, err, c)
			}
		}
	})
}
