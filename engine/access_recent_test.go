package engine

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
)

func TestRecentTopicsKeepTheLastThatFit(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	var recent recentTopics
	var want []string
	for range 5000 {
		name := strings.Repeat(string(rune('a'+random.IntN(3))), 1+random.IntN([]int{3, 40, 40, 300}[random.IntN(4)]))
		if !slices.Contains(want, name) {
			for want = append(want, name); len(want) > 1 && len(strings.Join(want, " ")) >= maxRecentBytes; {
				want = want[1:]
			}
		}
		if recent.add(name); !slices.Equal(recent.list(), want) || cap(recent) > 301 {
			t.Fatalf("after %q: got %q in %d bytes, want %q", name, recent.list(), cap(recent), want)
		}
	}
}
