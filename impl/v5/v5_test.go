package v5

import (
	"net/http"
	"testing"

	"github.com/lacewing-mqtt/lacewing/impl/admin"
)

func TestEveryKindHasARefusal(t *testing.T) {
	for kind := range admin.NumKinds {
		if status, body := Refusal(admin.Fail(kind, "cause")); status < http.StatusBadRequest || body.Code == "" || body.Message == "" {
			t.Errorf("kind %d: got %d %+v, want an error status, a code and a message", kind, status, body)
		}
	}
}

func TestParseMoment(t *testing.T) {
	for in, want := range map[any]int64{
		nil: 0, "": 0, "infinity": 0,
		1.7e9: 1.7e9, "1700000000": 1.7e9, "2023-11-15T06:13:20+08:00": 1.7e9,
		0.0: 1, "1960-01-01T00:00:00Z": 1, // a time in the past must not become "forever"
	} {
		if got, err := parseMoment("until", in); got != want || err != nil {
			t.Errorf("%#v: got %d, %v, want %d", in, got, err, want)
		}
	}
	const milliseconds = 1.7e12
	for _, in := range []any{"tomorrow", "2023-11-15", true, milliseconds} {
		if got, err := parseMoment("until", in); err == nil || admin.KindOf(err) != admin.BadParam {
			t.Errorf("%#v: got %d, %v, want an invalid parameter", in, got, err)
		}
	}
}
