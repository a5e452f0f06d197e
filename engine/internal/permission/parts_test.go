package permission

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine/topic"
)

func TestSearchOfPartsEqualsAComparisonWithEach(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	// These sort on both sides of the wildcards and of the slash, and some are prefixes of others.
	plain := []string{"", "!", "$x", "a", "a!", "a0", "ab", "b", "c", "d", "e"}
	draw := func(wildcards int) string {
		levels := make([]string, 1+random.IntN(5))
		for i := range levels {
			if levels[i] = plain[random.IntN(len(plain))]; i > 1 && random.IntN(100) < wildcards || random.IntN(1000) < wildcards {
				levels[i] = "+"
			}
		}
		if len(levels) > 2 && random.IntN(100) < wildcards {
			levels[len(levels)-1] = "#"
		}
		if text := strings.Join(levels, "/"); text != "" {
			return text
		}
		return "a"
	}
	for _, size := range []int{1, 100, 300, 3000} {
		var filters []string
		for range size {
			filters = append(filters, draw(10))
		}
		parts := NewParts(slices.Clone(filters))
		for range 1000 {
			name, filter := draw(0), draw(20)
			if want := !slices.ContainsFunc(filters, func(f string) bool { return topic.Match(f, name) }); parts.Excludes(name) != want {
				t.Fatalf("%d parts: Excludes(%q) is not %t", size, name, want)
			}
			if want := slices.ContainsFunc(filters, func(f string) bool { return topic.Covers(f, filter) }); parts.Covers(filter) != want {
				t.Fatalf("%d parts: Covers(%q) is not %t", size, filter, want)
			}
		}
	}
}

func BenchmarkExcludes(b *testing.B) {
	for _, size := range []int{2, 60, 1000, 10000} {
		var names []string
		for i := range size {
			names = append(names, fmt.Sprintf("hp/sn%d/state", i))
		}
		parts := NewParts(names)
		b.Run(fmt.Sprint(size), func(b *testing.B) {
			for i := 0; b.Loop(); i++ {
				parts.Excludes(names[i*7919%size])
			}
		})
	}
}
