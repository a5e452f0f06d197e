package acl

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func parseLongRule(t testing.TB, verdict string, topics []string) *rule {
	r, err := Parse("acl.conf", strings.NewReader(fmt.Sprintf("{%s, all, subscribe, [%s]}.", verdict, strings.Join(topics, ", "))))
	testkit.Must(t, err)
	return &r.rules[0]
}

func TestLongRuleDecidesAsWithoutItsIndex(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	name := func(levels ...string) string {
		var parts []string
		for range 2 + random.IntN(3) {
			parts = append(parts, levels[random.IntN(len(levels))])
		}
		return strings.Join(parts, "/") + []string{"", "", "/#"}[random.IntN(3)]
	}
	client := &engine.ClientInfo{ClientID: "a/b", Username: "c", HasUsername: true}
	for round := range 40 {
		forms := []string{"%q", "%q", "{eq, %q}", "{overlap, %q}"}[:3+round%2]
		var topics []string
		for range manyTopics + 1 {
			topics = append(topics, fmt.Sprintf(forms[random.IntN(len(forms))], name("a", "b", "c", "d", "e", "f", "g", "", "$SYS", "+", "%u", "%c")))
		}
		indexed := parseLongRule(t, []string{"deny", "deny", "allow", "deny"}[round%4], topics)
		plain := *indexed
		if plain.byTopic = nil; indexed.byTopic == nil {
			t.Fatal("the rule has no index")
		}
		for range 500 {
			wanted := name("a", "b", "c", "d", "x", "y", "", "$SYS", "+")
			if got, want := indexed.hasTopic(client, wanted), plain.hasTopic(client, wanted); got != want {
				t.Fatalf("%s in %v: got %t, want %t", wanted, topics, got, want)
			}
		}
	}
}

// BenchmarkLongRule is one of the checks that a wide filter needs for each topic of a rule.
func BenchmarkLongRule(b *testing.B) {
	for _, n := range []int{1000, 16000} {
		var topics []string
		for i := range n {
			topics = append(topics, fmt.Sprintf(`"rooms/%d/#"`, i))
		}
		u, last := parseLongRule(b, "allow", topics), fmt.Sprintf("rooms/%d/#", n-1)
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			for b.Loop() {
				u.Decide(&engine.ClientInfo{}, last, 0)
			}
		})
	}
}
