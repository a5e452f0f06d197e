package deadletter

import (
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// The notes and the headers are those that release 0.13.0 stores.
func TestStoredFormsOfRelease013(t *testing.T) {
	const digest = "0f1e2d3c4b5a69788796a5b4c3d2e1f0"
	for note, want := range map[string]Lineage{
		"":                                     {},
		"unloaded ":                            {Abandoned: true},
		digest:                                 {Digest: digest},
		"unloaded " + digest + " ABCDEFGHIJKL": {Digest: digest, Deletion: "ABCDEFGHIJKL", Abandoned: true},
	} {
		if got := parseLineage(note); got.note() != want.note() {
			t.Errorf("%q: got %+v", note, got)
		}
	}
	for _, c := range []struct {
		reason             string
		isReplaced, wanted bool
	}{
		{"the receiver answered 400", false, false},
		{"the receiver answered 400", true, true},
		{"it was queued for another destination, before the connector was deleted or unloaded", false, true},
	} {
		text := `{"id":"IYMVWNLJG2TPBM74","at":"2026-12-26T08:00:00.5Z","reason":"` + c.reason + `","qos":2,"retry_id":"retryABCDEFGHIJKL-1"}`
		x := engine.OutboxEntry{Properties: packet.Properties(nil).AddUser("lacewing-dead-letter", text)}
		h, _ := open(x)
		id, at := identify(x)
		if h.Reason != c.reason || id != "IYMVWNLJG2TPBM74" || !at.Equal(h.At) || (Lineage{Digest: digest, Replaced: c.isReplaced}).excludes(&h) != c.wanted {
			t.Errorf("%+v: got %+v, %s and %v", c, h, id, at)
		}
	}
}

func TestLineageRemembersItsLatestEdits(t *testing.T) {
	var l Lineage
	for i := range maxEarlier + 2 {
		l = parseLineage(l.Edited(Destination{strings.Repeat("a", i+1), "http://host"}, "D").note())
	}
	for n, want := range map[int]bool{1: true, 2: false, maxEarlier + 2: false, maxEarlier + 3: true} {
		if got := l.excludes(&header{Digest: strings.Repeat("a", n)}); got != want || l.Address != "http://host" || l.Deletion != "D" {
			t.Errorf("destination %d: got %t from %+v", n, got, l)
		}
	}
}

func FuzzLineage(f *testing.F) {
	f.Add("unloaded a b\nhttp://host\nreplaced c d")
	f.Fuzz(func(t *testing.T, note string) {
		l := parseLineage(note).Edited(Destination{"digest", note}, "deletion")
		if got := parseLineage(l.note()); got.Digest != "digest" || got.Deletion != "deletion" || got.Abandoned || got.Replaced != l.Replaced {
			t.Errorf("got %+v from %+v", got, l)
		}
	})
}
