package mqttclient

import (
	"bytes"
	"errors"
	"io"
	"reflect"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func publish(size int, id uint16) *packet.Publish {
	return &packet.Publish{Topic: []byte("t"), Payload: bytes.Repeat([]byte("abc"), size)[:size], QoS: 1, PacketID: id}
}

func TestReadPacket(t *testing.T) {
	sizes := []int{0, 1, 200, 20_000, maxPrealloc, 4*maxPrealloc + 1}
	var stream []byte
	for _, size := range sizes {
		stream = publish(size, 1).Append(stream, packet.V311)
	}
	r := NewReader(iotest.HalfReader(bytes.NewReader(stream)), packet.V311, packet.MaxRemaining, 16)
	var total int64
	for _, size := range sizes {
		p, err := r.ReadPacket()
		testkit.Must(t, err)
		if total += int64(5 + size); !bytes.Equal(p.(*packet.Publish).Payload, publish(size, 1).Payload) || r.Consumed() != total {
			t.Errorf("payload of %d bytes: wrong content, or consumed %d instead of %d", size, r.Consumed(), total)
		}
	}
}

func TestTruncatedStream(t *testing.T) {
	frame := publish(200, 1).Append(nil, packet.V311)
	for n := range len(frame) {
		if _, err := NewReader(bytes.NewReader(frame[:n]), packet.V311, 1000, 16).ReadPacket(); err != ErrClosed {
			t.Errorf("after %d bytes: got %v, want %v", n, err, ErrClosed)
		}
	}
}

// largestRead records the size of the largest buffer that it was asked to fill.
type largestRead struct {
	io.Reader
	size int
}

func (r *largestRead) Read(p []byte) (int, error) {
	r.size = max(r.size, len(p))
	return r.Reader.Read(p)
}

func TestAnnouncedLengthIsNotAllocated(t *testing.T) {
	in := &largestRead{Reader: strings.NewReader("\x30\xff\xff\xff\x7fshort")}
	if _, err := NewReader(in, packet.V311, packet.MaxRemaining, 16).ReadPacket(); err != ErrClosed || in.size > maxPrealloc {
		t.Errorf("got %v with a buffer of %d bytes", err, in.size)
	}
}

func TestSkipPublish(t *testing.T) {
	stream := publish(100_000, 7).Append(nil, packet.V311)
	stream = publish(95, 8).Append(stream, packet.V311) // exactly at the limit
	stream = append(stream, "\x90\x65"+strings.Repeat("\x01", 101)...)
	r := NewReader(bytes.NewReader(stream), packet.V311, 100, 16)
	skip := func() (*packet.Publish, error) {
		_, err := r.ReadPacket()
		tooLarge, ok := errors.AsType[*TooLargeError](err)
		if !ok {
			t.Fatalf("got %v, want a TooLargeError", err)
		}
		return r.SkipPublish(tooLarge)
	}
	if p, err := skip(); err != nil || p.QoS != 1 || p.PacketID != 7 {
		t.Fatalf("got %+v, %v; want QoS 1 and identifier 7", p, err)
	}
	if p, err := r.ReadPacket(); err != nil || p.(*packet.Publish).PacketID != 8 {
		t.Fatalf("after the skipped packet: got %+v, %v", p, err)
	}
	if _, err := skip(); err == nil {
		t.Error("a SUBACK was skipped")
	}
}

func TestHasPacket(t *testing.T) {
	r := NewReader(strings.NewReader("\xd0\x00\xd0\x00\x40\x02\x00"), packet.V311, 100, 16)
	for _, want := range []bool{true, false} {
		if _, err := r.ReadPacket(); err != nil || r.HasPacket() != want {
			t.Errorf("got %v, %v; want %v", r.HasPacket(), err, want)
		}
	}
}

func TestReadExact(t *testing.T) {
	frame := (&packet.Connect{Version: packet.V5, ClientID: strings.Repeat("c", 200)}).Append(nil, packet.V5)
	in := strings.NewReader(string(frame) + "next")
	var hello packet.Connect
	if err := ReadExact(in, packet.V5, 1000, &hello); err != nil || len(hello.ClientID) != 200 || in.Len() != len("next") {
		t.Errorf("got %+v, %v, with %d bytes unread", hello, err, in.Len())
	}
	if err := ReadExact(bytes.NewReader(frame), packet.V5, 1000, new(packet.Connack)); err == nil {
		t.Error("a CONNECT was read as a CONNACK")
	}
	if _, ok := errors.AsType[*TooLargeError](ReadExact(bytes.NewReader(frame), packet.V5, 100, &hello)); !ok {
		t.Error("the size limit was not applied")
	}
}

// FuzzReader checks that the size limit holds for any input, and that the buffered and the exact reader agree.
func FuzzReader(f *testing.F) {
	const limit = 100
	for _, size := range []int{1, 200} {
		f.Add(publish(size, 1).Append([]byte{0x20, 2, 0, 1}, packet.V5), byte(2))
	}
	f.Add([]byte("\x30\xff\xff\xff\xff\xff"), byte(1))
	f.Fuzz(func(t *testing.T, stream []byte, v byte) {
		version, exact := packet.V31+packet.Version(v%3), bytes.NewReader(stream)
		r := NewReader(bytes.NewReader(stream), version, limit, 16)
		for {
			r.HasPacket()
			before := r.Consumed()
			p, err := r.ReadPacket()
			if tooLarge, ok := errors.AsType[*TooLargeError](err); ok {
				if _, err := r.SkipPublish(tooLarge); err != nil {
					return
				}
				_, _ = readHeader(exact, version, packet.MaxRemaining) // r has just read this header
				_, err = exact.Seek(int64(tooLarge.Header.Remaining), io.SeekCurrent)
				testkit.Must(t, err)
				continue
			} else if err != nil {
				return
			}
			if size := r.Consumed() - before; size > limit {
				t.Fatalf("read a body of %d bytes", size)
			}
			same := packet.New(p.Type())
			if err := ReadExact(exact, version, limit, same); err != nil || !reflect.DeepEqual(p, same) {
				t.Fatalf("ReadPacket got %+v, ReadExact got %+v, %v", p, same, err)
			}
		}
	})
}

// A bridge reads every incoming message through ReadPacket.
func TestReadPacketAllocations(t *testing.T) {
	const runs = 100
	stream := bytes.Repeat(publish(64, 1).Append(nil, packet.V311), runs+1)
	r := NewReader(bytes.NewReader(stream), packet.V311, 1000, 4096)
	if got := testing.AllocsPerRun(runs, func() { _, _ = r.ReadPacket() }); got != 2 {
		t.Errorf("got %v allocations, want 2: the packet and its body", got)
	}
}
