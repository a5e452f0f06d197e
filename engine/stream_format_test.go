package engine

import (
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine/internal/pagefile"
)

func FuzzReplayFilter(f *testing.F) {
	for _, start := range []string{"all", "new", "last=10", "offset=0", "since=15m", "since=2026-12-26T08:00:00.5Z", "since=", ""} {
		f.Add("$replay/" + start + "/a/#")
	}
	f.Fuzz(func(t *testing.T, filter string) {
		r, plain, err := cutReplay(filter, false)
		if err != nil || r == nil {
			return
		}
		if r.prefix+plain != filter || r.start.period < 0 {
			t.Fatalf("got %+v and %q", r, plain)
		}
		at := position{name: "s", stream: plain, offset: r.start.number, since: int64(r.start.period), gap: len(plain)%2 == 0}
		if got := storedPosition(&StoredSubscription{Filter: filter, Owed: true, Given: at.encode()}); got == nil || *got != at {
			t.Fatalf("got %+v, want %+v", got, at)
		}
	})
}

func FuzzStreamMessages(f *testing.F) {
	body := pagefile.AppendBody(nil, &Message{Topic: "a", Payload: []byte("pa")})
	f.Add(pagefile.AppendField([]byte{7, 7}, body), 1)
	f.Fuzz(func(t *testing.T, data []byte, count int) {
		if messages, _ := readStreamMessages(nil, data, count); cap(messages) > 2*len(data) {
			t.Fatalf("room for %d messages from %d bytes", cap(messages), len(data))
		}
	})
}
