package mosquitto

import (
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/acl"
)

func TestBracesInTopicStayLiteral(t *testing.T) {
	w := ruleWriter{reader: newReader("", table)}
	w.list("all", "publish", []entry{{filter: "a/${site}", allow: true}})
	rules, err := acl.Parse("acl.conf", strings.NewReader(w.text.String()))
	if err != nil {
		t.Fatal(err)
	}
	if got := rules.Authorize(&engine.ClientInfo{}, engine.ActionPublish, "a/${site}"); got != engine.Allow {
		t.Errorf("%s: got %v, want allow", w.text.String(), got)
	}
}
