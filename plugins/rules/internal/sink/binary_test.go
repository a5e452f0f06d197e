package sink

import (
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/rulesql"
)

// binaryRow returns a row whose payload is CBOR.
func binaryRow(t testing.TB, n int64) Row {
	row := rowOf(t, "{}")
	row.Value = rulesql.ObjectValue(
		rulesql.Member{Key: "n", Value: rulesql.IntValue(n)},
		rulesql.Member{Key: "nul", Value: rulesql.StringValue("\x00")},
		rulesql.Member{Key: "payload", Value: rulesql.StringValue("\xa1\x62ok\xf5")},
	)
	return row
}

func TestBinaryValuesAreNotAltered(t *testing.T) {
	for _, c := range []struct {
		settings Settings
		want     string // in the request or the error
	}{
		{valid("http"), `"payload_base64":"oWJva/U="`},
		{valid("http", "body", `{"p":"${payload}"}`), "${payload} is binary data"},
		{valid("http", "body", "${payload}"), "\xa1\x62ok\xf5"},
		{valid("kafka", "value", `{"p":${payload}}`), "base64_encode"},
		{valid("kafka", "value", "<v>${nul}</v>"), "XML cannot express"},
		{valid("mqtt", "topic", "t", "payload", `[${payload}]`), "binary data"},
		{valid("influxdb", "line", `m f=${payload}`), "binary data"},
		{valid("influxdb", "line", `m ${.}`), `payload_base64="oWJva/U="`},
	} {
		got, err := Preview(c.settings, binaryRow(t, 1))
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, c.want) {
			t.Errorf("%v: got %q, want %q in it", c.settings, got, c.want)
		}
	}
}
