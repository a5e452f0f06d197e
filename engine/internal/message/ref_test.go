package message

import (
	"slices"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/bufpool"
)

func TestAssemblyHasOneOwner(t *testing.T) {
	a := Assembly{Buf: bufpool.Get(50_000)[:50_000]}
	m := &Message{Properties: a.Buf[5:10], Payload: a.Buf[10:]}
	if a.Adopt(m.Clone()) != nil {
		t.Fatal("a message with its own payload took the buffer")
	}
	owner := a.Adopt(m)
	if owner == nil || &owner.Payload[0] != &m.Payload[0] || !slices.Equal(owner.Properties, m.Properties) {
		t.Fatal("the message in the buffer did not take it")
	}
	if a.Adopt(m) != nil {
		t.Error("a second message took the buffer")
	}
	a.Release()
	if got := owner.Refs(); got != 1 {
		t.Errorf("got %d references after the release, want 1", got)
	}
}

func TestSpareIsReusedWithoutItsStoredState(t *testing.T) {
	var free Spares
	first := NewRef(&Message{Topic: "a", Payload: []byte("first")}, &free)
	first.Number.Store(7)
	first.Uses.Store(2)
	first.Decide(Revoked)
	free.Unref(first.Ref())
	if other := NewRef(&Message{}, &free); other == first {
		t.Fatal("a message was reused while it had a reference")
	}
	free.Unref(first)
	second := NewRef(&Message{Topic: "b", Payload: []byte("second"), Properties: []byte{1, 1}}, &free)
	if second != first || string(second.Payload) != "second" || len(second.Properties) != 2 {
		t.Fatalf("got %+v in a new message: %v", second.Message, second != first)
	}
	if second.Number.Load() != 0 || second.Uses.Load() != 0 || !second.Decide(Delivered) {
		t.Error("the message has kept its state in the store")
	}
}

// A step of the wall clock changes Message.At, but neither the age of a message nor its expiry.
func TestExpiryFollowsTheTimeline(t *testing.T) {
	const second, received = int64(time.Second), int64(time.Hour)
	m := &Message{At: time.Unix(1e9, 0), HasExpiry: true, Expiry: 10}
	StateOf(m).Skew = m.At.UnixNano() - received
	if got := ExpiresAt(m); got != received+10*second {
		t.Errorf("expires at %d", got)
	}
	for age, want := range map[int64]uint32{-second: 10, second - 1: 10, second: 9, 10*second - 1: 1, 10 * second: 0} {
		if got, expired := Remaining(m, received+age), IsExpired(m, received+age); got != want || expired != (want == 0) {
			t.Errorf("at the age %d: %d seconds remain and expired is %v, want %d", age, got, expired, want)
		}
	}
}
