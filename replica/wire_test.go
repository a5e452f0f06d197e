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
