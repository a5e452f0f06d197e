package engine

import (
	"fmt"
	"testing"
)

// The keys are stored in page files, so they must never change.
func TestTopicKeysAreStable(t *testing.T) {
	const want = "[104e42701634f794 f969400ab443ff39 27787af7e7a116c1]"
	if got := fmt.Sprintf("%x", appendTopicKeys(nil, "a/bc")); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestBloomFilterSkipsOtherTopics(t *testing.T) {
	for _, topics := range []int{1, 100, 2000} {
		var x pageIndexer
		var p page
		var file pageFile
		for i := range topics {
			x.add(&p, &Message{Topic: fmt.Sprintf("sensors/%d/temp", i)})
		}
		x.finish(&p, &file)
		f, wrong := bloom(file.data), 0
		for i := range 10_000 {
			for _, format := range []string{"sensors/%d/temp", "+/%d/#"} {
				if has := f.hasAll(appendTopicKeys(nil, fmt.Sprintf(format, i))); has && i >= topics {
					wrong++
				} else if !has && i < topics {
					t.Fatalf("topic %d of %d is missing", i, topics)
				}
			}
		}
		if wrong > 100 || len(f) > max(8*topics, minBloomSize) {
			t.Errorf("%d topics take %d bytes, with %d false positives in 20,000", topics, len(f), wrong)
		}
	}
}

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
		if got := storedPosition(&StoredSubscription{Subscription{Filter: filter}, true, at.encode()}); got == nil || *got != at {
			t.Fatalf("got %+v, want %+v", got, at)
		}
	})
}

func FuzzStreamMessages(f *testing.F) {
	x := scan{q: &wireQuery{MaxPayload: 2}}
	x.add(7, &Message{Topic: "a", Payload: []byte("payload")})
	f.Add(x.data, 1)
	f.Fuzz(func(t *testing.T, data []byte, count int) {
		if messages, _ := readStreamMessages(data, count); cap(messages) > 2*len(data) {
			t.Fatalf("room for %d messages from %d bytes", cap(messages), len(data))
		}
	})
}
