package impl

import (
	"context"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/internal/membudget"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

var publishPaths = []string{"/api/v2/mqtt/publish", "/api/v3/mqtt/publish", "/api/v4/mqtt/publish", "/api/v5/publish", "/api/lacewing/v1/publish"}

func limitMemory(t *testing.T, bytes int64) {
	membudget.SetLimit(t, bytes)
	t.Cleanup(func() { membudget.SetLimit(t, 0) })
}

func TestBodyThatCanNeverFitIsRefused(t *testing.T) {
	b, values := newBench(t), strings.Repeat("{},", 200_000)
	limitMemory(t, 256<<20)
	for _, path := range publishPaths {
		w := b.ask(Dashboard, near, "POST", path, `{"topic":"t","payload":"x","more":[`+values+`{}]}`, "admin", "public")
		if w.Code != http.StatusRequestEntityTooLarge && !strings.Contains(w.Body.String(), "too many values") {
			t.Errorf("%s: got %d %.200s, want a refusal", path, w.Code, w.Body)
		}
		if w := b.ask(Dashboard, near, "POST", path, `{"topic":"t","payload":"`+values+`"}`, "admin", "public"); w.Code >= 300 {
			t.Errorf("%s with the same text as its payload: got %d %.200s", path, w.Code, w.Body)
		}
	}
}

func TestOnlyLargeBodiesWaitForMemory(t *testing.T) {
	b, large := newBench(t), `{"topic":"t","payload":"`+strings.Repeat("x", 500_000)+`"}`
	for _, budget := range []*membudget.Budget{membudget.Bodies, membudget.Requests} {
		for _, path := range publishPaths {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			everything, err := budget.Reserve(ctx, membudget.Size())
			cancel()
			testkit.Must(t, err) // so the earlier requests have returned their memory
			status := make(chan int)
			go func() { status <- b.ask(Dashboard, near, "POST", path, large, "admin", "public").Code }()
			testkit.Eventually(t, "the large request waits", func() bool {
				waiting, _ := budget.Stats()
				return waiting == 1
			})
			small := b.ask(Dashboard, near, "POST", path, `{"topic":"t","payload":"x"}`, "admin", "public").Code
			everything.Release()
			if late := <-status; max(small, late) > http.StatusAccepted {
				t.Errorf("%s, %s: got %d and %d", budget.Name, path, small, late)
			}
		}
	}
}
