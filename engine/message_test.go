package engine_test

import (
	"os"
	"regexp"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestEachDropReasonHasARow(t *testing.T) {
	source, err := os.ReadFile("message.go")
	testkit.Must(t, err)
	reasons := regexp.MustCompile(`(?m)^\tDrop\w+ += "(\w+)"`).FindAllSubmatch(source, -1)
	if len(reasons) < 11 {
		t.Fatalf("found only %d Drop constants", len(reasons))
	}
	for _, match := range reasons {
		if reason := string(match[1]); engine.DescribeDrop(reason) == reason {
			t.Errorf("dropReasons has no row for %q", reason)
		}
	}
}

func TestQoS0ForOfflineClientIsCounted(t *testing.T) {
	w := newWorld(t)
	z, _ := w.e.Zone(engine.DefaultZoneName)
	z.StoreQoS0 = false
	testkit.Must(t, w.e.SetZone(engine.DefaultZoneName, z))
	s := w.connect(packet.V5, "s")
	s.say(sub("t", 1))
	w.commit()
	s.hangUp()
	w.connect(packet.V5, "p", clean).say(pub("t", "1", 0, 0), pub("t", "2", 0, 0), pub("t", "queued", 1, 1))
	if m := w.e.Metrics(); m[engine.MessagesDropped] != 2 || m[engine.MessagesUnmatched] != 0 {
		t.Errorf("%d messages were dropped, %d of them without a subscriber; want 2 and 0", m[engine.MessagesDropped], m[engine.MessagesUnmatched])
	}
}
