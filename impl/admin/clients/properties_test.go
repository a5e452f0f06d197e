package clients

import (
	"bytes"
	"encoding/json"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestRawProperties(t *testing.T) {
	var none packet.Properties
	for text, want := range map[string]packet.Properties{ // nil for an error
		`{"correlation_data": "AP8="}`: none.AddCorrelationData([]byte{0, 0xff}),
		`{"user_properties": [{"key": "b", "value": "1"}, {"key": "a"}, {"key": "b"}]}`: none.AddUser("b", "1").AddUser("a", "").AddUser("b", ""),
		`{"payload_format_indicator": 1}`:                                               none.AddPayloadFormat(true),
		`{"payload_format_indicator": 2}`:                                               nil,
		`{"message_expiry_interval": 4294967296}`:                                       nil,
		`{"response_topic": "#"}`:                                                       nil,
		`{}, "properties": {}`:                                                          nil,
	} {
		var in api.NewMessage
		testkit.Must(t, json.Unmarshal([]byte(`{"raw_properties": `+text+"}"), &in))
		var m engine.Message
		if err := applyProperties(&m, in); (err != nil) != (want == nil) || !bytes.Equal(m.Properties, want) {
			t.Errorf("%s: got %x, %v, want %x", text, m.Properties, err, want)
		}
	}
}
