package rules

import (
	"fmt"
	"regexp"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// Without a setting, a claim is an ordinary property. With one, the rule sees neither the claim nor the stored origin as a property.
func TestOriginField(t *testing.T) {
	for isOn, properties := range map[bool]string{false: `\{"lw-from":"5,forged,boss,root"\}`, true: `\{\}`} {
		b := start(t, `rule.r.sql=SELECT origin.clientid AS c, origin.id AS id, origin.site AS s, coalesce(origin.username, 'none') AS u, `+
			`origin.timestamp = publish_received_at AS t, pub_props.'User-Property' AS p FROM "in"`, "rule.r.republish.topic=out/r")
		z := engine.DefaultZone()
		z.TrustOrigin = isOn
		testkit.Must(t, b.Engine.SetZone("sites", z))
		_, err := b.Engine.Publish(&engine.Message{
			Topic: "in", From: "api", Username: "ann", HasUsername: true, Properties: packet.Properties(nil).AddUser(engine.OriginProperty, "5,forged,boss,root"),
		})
		testkit.Must(t, err)
		want := fmt.Sprintf(`^\{"c":"api","id":"[\w-]{16,}","s":"","u":"none","t":true,"p":%s\}$`, properties)
		if got := b.sub.Message().Payload; !regexp.MustCompile(want).Match(got) {
			t.Errorf("got %s, want %s", got, want)
		}
		if r, _ := b.engine().Rule("r"); len(r.Warnings) > 0 {
			t.Errorf("got the warnings %q", r.Warnings)
		}
	}
}
