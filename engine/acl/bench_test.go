package acl

import (
	"fmt"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine"
)

// BenchmarkAuthorize is what a decision costs that a connection does not remember. Without allocations.
func BenchmarkAuthorize(b *testing.B) {
	var own, many strings.Builder
	own.WriteString(`{allow, all, pubsub, ["dev/%c/#", "user/%u/+"]}. {deny, all}.`)
	for i := range 100 {
		fmt.Fprintf(&many, `{deny, all, pubsub, ["site%d/%%c/secret/#", "site%d/+/secret"]}.`, i, i)
	}
	many.WriteString("{allow, all}.")
	for _, c := range []struct{ name, rules string }{{"shipped", DefaultTextOfEMQ}, {"own", own.String()}, {"200", many.String()}} {
		r, err := Parse(c.name, strings.NewReader(c.rules))
		if err != nil {
			b.Fatal(err)
		}
		for _, action := range []engine.Action{engine.ActionPublish, engine.ActionSubscribe} {
			b.Run(fmt.Sprint(c.name, "/", action), func(b *testing.B) {
				client := who1("pump-000017", "pump", "10.0.0.1")
				b.ReportAllocs()
				for b.Loop() {
					if r.Authorize(client, action, "dev/pump-000017/temperature") != engine.Allow {
						b.Fatal("denied")
					}
				}
			})
		}
	}
}
