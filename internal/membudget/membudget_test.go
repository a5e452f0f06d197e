package membudget

import (
	"context"
	"encoding/json"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func setLimit(t testing.TB, bytes int64) {
	SetLimit(t, bytes)
	t.Cleanup(func() { SetLimit(t, 0) })
}

func TestLowestLimitApplies(t *testing.T) {
	setLimit(t, 800)
	for _, c := range [][2]int64{{900, 800}, {80, 80}, {0, 800}} {
		if SetLimit("other", c[0]); Limit() != c[1] {
			t.Errorf("with another limit of %d: got %d, want %d", c[0], Limit(), c[1])
		}
	}
}

func TestWorkWaitsInOrderOfArrival(t *testing.T) {
	setLimit(t, 8*1024)
	testkit.Bubble(t, func(t *testing.T) {
		b := newBudget("test")
		first, _ := b.Reserve(t.Context(), 1000)
		started := make(chan int64, 3)
		for _, bytes := range []int64{900, 5000, 1} {
			go func() {
				r, _ := b.Reserve(t.Context(), bytes)
				started <- bytes
				time.Sleep(time.Second)
				r.Release()
			}()
			synctest.Wait()
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if r, err := b.Reserve(ctx, 1); err == nil || !r.IsEmpty() || len(started) > 0 {
			t.Fatalf("got %v with %d others running, want a timeout", err, len(started))
		}
		first.Shrink(100)
		order := []int64{<-started}
		first.Release()
		first.Release()
		if order = append(order, <-started, <-started); !slices.Equal(order, []int64{900, 5000, 1}) {
			t.Errorf("order: got %v", order)
		}
		if waiting, delayed := b.Stats(); waiting != 0 || delayed != 4 {
			t.Errorf("got %d waiting and %d delayed, want 0 and 4", waiting, delayed)
		}
		time.Sleep(time.Minute)
	})
}

func TestPunctuationInStringsCausesNoRefusal(t *testing.T) {
	setLimit(t, 4000)
	cost, commas := JSONCost{Value: 10, Container: 20}, strings.Repeat("0,", 200)
	for text, want := range map[string]bool{`["\"` + commas + `"]`: true, `["\\",` + commas + `0]`: false} {
		if cost.Fits(text) != want {
			t.Errorf("%.10s: want %v", text, want)
		}
	}
}

// FuzzJSONCost checks that the exact count is never below the number of values.
func FuzzJSONCost(f *testing.F) {
	setLimit(f, 1)
	f.Add(`{"a,\"[": [1, [], {}, "\\"], "b": {"c": null}}`)
	var count func(v any) int64
	count = func(v any) (n int64) {
		list, _ := v.([]any)
		object, _ := v.(map[string]any)
		for _, field := range object {
			list = append(list, field)
		}
		for _, item := range list {
			n += count(item)
		}
		return n + 1
	}
	f.Fuzz(func(t *testing.T, text string) {
		var v any
		if got := (JSONCost{Value: 1}).Of(text); json.Unmarshal([]byte(text), &v) == nil && got < count(v) {
			t.Errorf("%q: got %d, want at least %d", text, got, count(v))
		}
	})
}
