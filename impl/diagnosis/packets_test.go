package diagnosis

import (
	"fmt"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// TestWatchesEnd: only so many clients are watched, and only while somebody asks.
func TestWatchesEnd(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		e, err := engine.New(engine.Options{})
		if err != nil {
			t.Fatal(err)
		}
		defer e.Close(t.Context())
		var all watches
		for i := range maxWatches {
			if _, err := all.renew(e, fmt.Sprint(i)); err != nil {
				t.Fatal(err)
			}
		}
		if _, err := all.renew(e, "one more"); admin.KindOf(err) != admin.Conflict {
			t.Errorf("beyond the limit: %v", err)
		}
		time.Sleep(watchTime - time.Second)
		asked, _ := all.renew(e, "0")
		time.Sleep(watchTime - time.Second)
		if again, _ := all.renew(e, "0"); again != asked || len(all.of) != 1 {
			t.Errorf("%d clients are watched, want the one that was asked for", len(all.of))
		}
	})
}
