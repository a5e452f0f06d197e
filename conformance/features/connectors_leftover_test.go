package features

import (
	"testing"

	"github.com/lacewing-mqtt/lacewing/node/nodetest"
)

func TestLeftoverQueueGoesOnlyToItsDestination(t *testing.T) {
	t.Parallel()
	kinds := map[string]struct {
		add, remove [][]string
		destination string // the key, with what precedes the address
	}{
		"bridges": {[][]string{{"bridges", "add", "far", "forwards=t"}}, [][]string{{"bridges", "delete", "far"}}, "address="},
		"sinks": {
			[][]string{{"sinks", "add", "far", "mqtt", "topic=t", "payload=${payload}"}, {"rules", "add", "r", `SELECT payload FROM "t"`, "--sink", "far"}},
			[][]string{{"rules", "delete", "r"}, {"sinks", "delete", "far"}}, "url=mqtt://",
		},
	}
	for kind, k := range kinds {
		for _, next := range []string{"same", "other", "edited"} {
			t.Run(kind+"/"+next, func(t *testing.T) {
				t.Parallel()
				b, first := start(t), nodetest.Start(t)
				far := first
				if next != "same" {
					far = nodetest.Start(t)
				}
				add := func(address string) {
					succeedOn(t, b, "", append(k.add[0][:len(k.add[0]):len(k.add[0])], k.destination+address)...)
					for _, command := range k.add[1:] {
						succeedOn(t, b, "", command...)
					}
				}
				remove := func() {
					for _, command := range k.remove {
						succeedOn(t, b, "", command...)
					}
				}
				remote, local := connect(t, far.Address(), "remote", "t"), connect(t, b.Address(), "local")
				add(first.Address())
				succeedOn(t, b, "", kind, "stop", "far")
				local.Say("t", 1, "old 1")
				local.Say("t", 0, "old 2")
				local.Say("t", 1, "old 3")
				if next == "edited" {
					succeedOn(t, b, "", kind, map[string]string{"bridges": "set", "sinks": "update"}[kind], "far", k.destination+far.Address())
					succeedOn(t, b, "", kind, "start", "far")
				} else {
					remove()
					await(t, b, "nothing sends its queue", kind, "list")
					add(far.Address())
				}
				if next != "other" {
					remote.Want("t", 1, "old 1")
					return
				}
				local.Say("t", 1, "new")
				remote.Want("t", 1, "new")
				run(t, b, "another destination", kind, "dead-letters", "list", "far")
				remove()
				failOn(t, b, "nothing would send them", kind, "dead-letters", "retry", "far", "--all")
				add(far.Address())
				succeedOn(t, b, "3", kind, "dead-letters", "retry", "far", "--all")
				await(t, b, "no dead letters", kind, "dead-letters", "list", "far")
			})
		}
	}
}
