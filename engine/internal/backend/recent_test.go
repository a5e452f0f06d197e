package backend

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine/internal/permission"
)

func TestRecentTopicsKeepTheLastThatFit(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	var recent recentTopics
	var want []string
	for range 5000 {
		name := strings.Repeat(string(rune('a'+random.IntN(3))), 1+random.IntN([]int{3, 40, 40, 300}[random.IntN(4)]))
		if !slices.Contains(want, name) {
			for want = append(want, name); len(want) > 1 && len(strings.Join(want, "  "))+2 > maxRecentBytes; {
				want = want[1:]
			}
		}
		recent.add(name, 0)
		if !slices.EqualFunc(recent.list(), want, func(r permission.Request, name string) bool { return r.Name == name }) || cap(recent) > 302 {
			t.Fatalf("after %q: got %v in %d bytes, want %q", name, recent.list(), cap(recent), want)
		}
	}
}
