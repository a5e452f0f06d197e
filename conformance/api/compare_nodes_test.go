package api

import (
	"fmt"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/openapi"
)

func TestCompareOnACluster(t *testing.T) {
	rules, err := parseRules([]byte(`
nodes:
  - {at: /all, in: [a], of: all, differ: [leader], set_up: [queue], reason: r}
  - {at: /all/*/links, in: [a], of: others, reason: r}
  - {at: /servers, in: [a], of: servers, reason: r}
any_server:
  - {at: /home, in: [a], reason: r}
`))
	testkit.Must(t, err)
	const example = `{"all":[{"node":"n1","up":true,"leader":true,"queue":1,"links":[]}],"servers":{"n1":1},"home":"n1"}`
	const second = `{"node":"n2","up":true,"leader":true,"queue":0,"links":["n1","n3"]},`
	const answer = `{"all":[{"node":"n1","up":true,"leader":false,"queue":1,"links":["n2","n3"]},` + second +
		`{"node":"n3","up":true,"leader":false,"queue":0,"links":["n1","n2"]}],"servers":{"n1":1,"n2":1},"home":"n2"}`
	for _, c := range []struct{ name, old, new, want string }{
		{"healthy", "", "", "[]"},
		{"missing member", second, "", "/all: no row for the node n2"},
		{"repeated member", second, second + second, "/all: 2 rows for the node n2"},
		{"unknown member", second, second + `{"node":"n4"},`, `/all: a row for "n4"`},
		{"other value", `"n2","up":true`, `"n2","up":false`, "false, want true (in the rows of n2)"},
		{"missing field", `"n2","up":true`, `"n2"`, "want true (in the rows of n2)"},
		{"other type where nodes differ", `"leader":true`, `"leader":1`, "1, want true"},
		{"setup without effect", `"queue":1`, `"queue":0`, "0, want 1 (in the rows of n1)"},
		{"missing link", `["n1","n3"]`, `["n1"]`, "no row for the node n3 (in the rows of n2)"},
		{"link to itself", `["n1","n3"]`, `["n1","n2","n3"]`, `a row for "n2"`},
		{"missing key", `,"n2":1`, "", "/servers: no row for the node n2"},
		{"tiebreaker among the servers", `"n2":1`, `"n2":1,"n3":1`, `/servers: a row for "n3"`},
		{"tiebreaker as the home", `"home":"n2"`, `"home":"n3"`, "is not a server"},
	} {
		for _, doc := range []openapi.Document{openapi.V2, openapi.Lacewing} {
			t.Run(c.name+" in "+string(doc), func(t *testing.T) {
				cmp := comparison{rules: rules, doc: doc, id: "a", node: "n1", members: []clusterMember{{"n1", false}, {"n2", false}, {"n3", true}}}
				got := fmt.Sprint(cmp.compare(nil, decoded(t, example), decoded(t, strings.Replace(answer, c.old, c.new, 1))))
				if !strings.Contains(got, c.want) || c.old == "" && got != c.want {
					t.Errorf("got %s, want %s", got, c.want)
				}
			})
		}
	}
}
