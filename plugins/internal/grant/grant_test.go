package grant

import (
	"encoding/json"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// TestRules has access rules in both forms, and some that nobody can hold a client against.
func TestRules(t *testing.T) {
	c := &engine.ClientInfo{ClientID: "c", Username: "ann", HasUsername: true, Attributes: Attributes(map[string]any{"site": "b", "rest": "YS"})}
	for text, want := range map[string]string{ // what comes of publishing to a/c, subscribing to b/x and subscribing to $SYS/x
		`null`:                                   "none",
		`{"pub": ["a/%c"], "sub": ["b/#"]}`:      "allow allow deny",
		`{"all": ["a/${clientid}", "$SYS/#"]}`:   "allow deny allow",
		`{}`:                                     "deny deny deny",
		`[]`:                                     "ignore ignore ignore",
		`{"pub": "a/c"}`:                         "error",
		`{"pub": ["a/#/b"]}`:                     "error",
		`"all"`:                                  "error",
		`[{"permission":"allow","topic":"a/+"}]`: "allow ignore ignore",
		`[{"permission":"allow","action":"publish","topic":"a/c"},{"permission":"deny","action":"all","topic":"#"}]`: "allow deny deny",
		`[{"permission":"deny","action":"subscribe","topic":"eq b/x"}]`:                                              "ignore deny ignore",
		`[{"permission":"allow","action":"publish","topic":"a/c","retain":false}]`:                                   "error",
		`[{"permission":"maybe","topic":"a/c"}]`:                                                                     "error",
		`[{"permission":"allow","action":"pub","topic":"a/c"}]`:                                                      "error",
		`[{"permission":"allow"}]`:                                                                                   "error",
		`[{"permission":"deny","topic":"${client_attrs.site}/#"},{"permission":"allow","topic":"a/+"}]`:              "allow deny ignore",
		`[{"permission":"deny","topic":"${client_attrs.floor}/x"},{"permission":"allow","topic":"a/+"}]`:             "allow deny deny",
		`[{"permission":"deny","topic":"$S${client_attrs.rest}/#"}]`:                                                 "ignore ignore deny",
		`[{"permission":"deny","topic":"${peerhost}/#"}]`:                                                            "error",
		`[{"permission":"allow","topic":"eq "}]`:                                                                     "error",
		`["a/c"]`:                                                                                                    "error",
	} {
		var claim any
		if err := json.Unmarshal([]byte(text), &claim); err != nil {
			t.Fatal(err)
		}
		r, err := Rules(claim)
		got := "none"
		if err != nil {
			got = "error"
		} else if r != nil {
			got = r.Authorize(c, engine.ActionPublish, "a/c").String() + " " + r.Authorize(c, engine.ActionSubscribe, "b/x").String() + " " +
				r.Authorize(c, engine.ActionSubscribe, "$SYS/x").String()
		}
		if got != want {
			t.Errorf("%s: got %s (%v), want %s", text, got, err, want)
		}
	}
}

func TestEmptyListConfinesItsClient(t *testing.T) {
	denial := map[string]any{"permission": "deny", "action": "all", "topic": "a"}
	for _, parse := range []func(any) (engine.Authorizer, error){Rules, Rules5} {
		for _, list := range [][]any{{}, {denial}} {
			rules, err := parse(list)
			testkit.Must(t, err)
			if got := rules.(engine.AllowList).Confines(&engine.ClientInfo{}); got != (len(list) == 0) {
				t.Errorf("%v confines its client: %t", list, got)
			}
		}
	}
}
