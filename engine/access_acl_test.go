package engine_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/acl"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

const ownTopics = `{allow, all, pubsub, ["dev/%c/#"]}. {deny, all}.`

// repeatRule returns n rules, each with its number in place of N.
func repeatRule(rule string, n int) string {
	var text strings.Builder
	for i := range n {
		text.WriteString(strings.ReplaceAll(rule, "N", fmt.Sprint(i)))
	}
	return text.String()
}

// localRules are lists that allow a client its own topics.
var localRules = []struct {
	name, text string
	isCached   bool
}{
	{"few", acl.DefaultText + ownTopics, false},
	{"by client", repeatRule(`{allow, {client, "N"}, pubsub, ["#"]}.`, 10_000) + ownTopics, false},
	{"by topic", repeatRule(`{allow, all, pubsub, ["site/N/#"]}.`, 10_000) + ownTopics, false},
	{"not indexed", repeatRule(`{allow, {client, {re, "^gateway-N-"}}, pubsub, ["dev/#"]}.`, 10_000) + ownTopics, true},
	{"one long rule", `{allow, all, pubsub, [` + repeatRule(`"site/N", `, 10_000) + `"x"]}.` + ownTopics, true},
}

func TestOnlyExpensiveDecisionsAreCached(t *testing.T) {
	for _, c := range localRules {
		t.Run(c.name, func(t *testing.T) {
			w := newWorld(t)
			w.e.AddAuthorizer("file", 0, parseRules(t, c.text))
			p := w.connect(packet.V5, "me")
			for range 3 {
				p.say(pub("dev/me/a", "", 0, 0), pub("dev/me/a", "", 0, 0), pub("dev/me/b", "", 0, 0), pub("dev/you", "", 0, 0))
			}
			entries, checks := 0, int64(9) // a repeated topic in one read is checked once
			if c.isCached {
				entries, checks = 3, 3
			}
			m := w.e.Metrics()
			if got := engine.CachedDecisions(w.e, "me"); got != entries || m[engine.AccessChecks] != checks || m[engine.PublishAuthError] != 3 {
				t.Errorf("got %d entries, %d checks and %d denials, want %d, %d and 3", got, m[engine.AccessChecks], m[engine.PublishAuthError], entries, checks)
			}

			// A dry run names the topics that the client would lose, but none that it has lost already.
			for _, want := range []string{"[dev/me/a dev/me/b]", "[dev/me/b]"} {
				var lost []string
				_, err := w.e.PreviewAccess(t.Context(), "file", parseRules(t, `{deny, all}.`), func(l engine.AccessLoss) { lost = append(lost, l.Topic) })
				if testkit.Must(t, err); fmt.Sprint(lost) != want {
					t.Errorf("the dry run names %v, want %s", lost, want)
				}
				w.e.AddAuthorizer("first", 1, parseRules(t, `{deny, all, publish, ["dev/me/a"]}.`))
			}
		})
	}
}

// BenchmarkLocalRules is one message in a read of its own, from a client that uses 8 topics in turn.
func BenchmarkLocalRules(b *testing.B) {
	for _, c := range localRules {
		b.Run(c.name, func(b *testing.B) {
			f := engine.NewFleet(b)
			f.Engine.AddAuthorizer("file", 0, parseRules(b, c.text))
			publish := f.Connect("me")
			var messages [8][]byte
			for i := range messages {
				messages[i] = pub(fmt.Sprint("dev/me/sensor", i), "21.5", 0, 0).Append(nil, packet.V311)
			}
			b.ReportAllocs()
			for i := 0; b.Loop(); i++ {
				publish(messages[i%len(messages)])
			}
		})
	}
}
