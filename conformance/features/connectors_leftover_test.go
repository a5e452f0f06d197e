package features

import (
	"net/http"
	"net/http/httptest"
	"strings"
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
				failOn(t, b, first.Address()+"), before the connector was deleted", kind, "dead-letters", "retry", "far", "--all")
				succeedOn(t, b, "3", kind, "dead-letters", "retry", "far", "--all", "--to-new-destination")
				await(t, b, "no dead letters", kind, "dead-letters", "list", "far")
			})
		}
	}
}

func TestDeadLettersGoOnlyToTheirDestination(t *testing.T) {
	t.Parallel()
	r := newReceiver(t, httptest.NewServer, func(string) int { return http.StatusBadRequest })
	for kind, k := range map[string]struct{ create, edit, remove, retry string }{
		"bridge": {
			"bridges add far forwards=t max_packet_size=5 username=TO address=" + nodetest.Start(t).Address(), "bridges set far username=TO", "bridges delete far",
			"bridges dead-letters retry far --all",
		},
		"sink": {
			"sinks add far http url=" + r.URL + "/TO?token=hush; rules add r " + `SELECT(1)FROM"t"` + " --sink far", "sinks update far url=" + r.URL + "/TO?token=hush",
			"rules delete r; sinks delete far", "sinks dead-letters retry far --all",
		},
		"web hook": {
			"config set web.hook.api.url=" + r.URL + `/TO?token=hush web.hook.rule.message.publish.1={"action":"on_message_publish"}; plugins load web_hook`,
			"config set web.hook.api.url=" + r.URL + "/TO?token=hush", "plugins unload web_hook", "webhook dead-letters retry --all",
		},
	} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			b := start(t)
			do := func(lines, to string) {
				t.Helper()
				for line := range strings.SplitSeq(strings.ReplaceAll(lines, "TO", to), "; ") {
					succeedOn(t, b, "", strings.Fields(line)...)
				}
			}
			do(k.create, "a")
			connect(t, b.Address(), "local").Say("t", 1, "too large")
			// Each retry fails again, so that the dead letter is then one of the current destination.
			for _, step := range []struct {
				changes []string // +TO creates the connector again, and =TO edits it
				asks    bool
			}{
				{[]string{"=b", "=c"}, false}, {[]string{"+c", "=d"}, false}, {[]string{"+e"}, true}, {[]string{"+f", "=g"}, true}, {[]string{"+h", "+g"}, false},
			} {
				b.wantDeadLetters("")
				for _, change := range step.changes {
					if change[0] == '+' {
						do(k.remove+"; "+k.create, change[1:])
					} else {
						do(k.edit, change[1:])
					}
				}
				if step.changes[0] == "+e" {
					b.Restart()
					b.remoteControl = controlOf(t, b.Broker)
				}
				d := b.wantDeadLetters("")[0]
				if d.OtherDestination != step.asks || !strings.Contains(d.Destination, "127.0.0.1") || strings.Contains(d.Destination, "hush") || d.Topic != "t" {
					t.Fatalf("after %q: got %+v", step.changes, d)
				}
				retry := strings.Fields(k.retry)
				if step.asks {
					failOn(t, b, "--to-new-destination", retry...)
					retry = append(retry, "--to-new-destination")
				}
				succeedOn(t, b, "queued: 1", retry...)
			}
		})
	}
}
