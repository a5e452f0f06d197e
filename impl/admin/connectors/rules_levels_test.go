package connectors

import (
	"slices"
	"testing"

	"github.com/lacewing-mqtt/lacewing/plugins/rules"
)

func TestFeaturesOfRule(t *testing.T) {
	for sql, want := range map[string][]feature{
		`SELECT base64_encode(payload) AS connection, payload.connection AS c FROM "t"`: nil,
		`SELECT base64_encode(payload, 'urlsafe') AS p FROM "t"`:                        {{"the function base64_encode with 2 arguments", 11}},
		`SELECT try_int(cbor_decode(payload)) AS n FROM "t"`:                            {{"the function cbor_decode", 11}, {"the function try_int", 9}},
		`SELECT clientid FROM "$events/client_connected" WHERE connection > 0`:          {{"the field connection", 11}},
		`SELECT reason FROM "$events/schema_validation_failed"`:                         {{"the event schema.validation_failed", 11}},
	} {
		if got := featuresOfRule(rules.Rule{SQL: sql, Dialect: 5}); !slices.Equal(got, want) {
			t.Errorf("%s: got %v, want %v", sql, got, want)
		}
	}
}
