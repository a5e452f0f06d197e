package audit

import (
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/caller"
)

func TestRemoteErrorKeepsOnlyTheClass(t *testing.T) {
	viewer, operator := caller.With(t.Context(), caller.Actor{Role: caller.Viewer}), caller.With(t.Context(), caller.Actor{Role: caller.Operator})
	for text, want := range map[string]string{
		`ERROR: invalid input syntax for type integer: "pin4711" (SQLSTATE 22P02)`:           "SQLSTATE 22P02, data exception (" + hiddenDetails + ")",
		`ERROR: bad value: "status 471 (SQLSTATE 47110)" (SQLSTATE P0001)`:                   "SQLSTATE P0001 (" + hiddenDetails + ")",
		`Error 1062 (23000): Duplicate entry 'pin4711' for key 'PRIMARY'`:                    "Error 1062 (23000), integrity constraint violation (" + hiddenDetails + ")",
		`the server answered 400 Bad Request: {"message":"unable to parse 'm v=pin4711'"}`:   "the server answered 400 (" + hiddenDetails + ")",
		`dial tcp 127.0.0.1:5432: connect: connection refused`:                               "connection refused (" + hiddenDetails + ")",
		`the remote broker sent the reason "pin4711 is not allowed" and closed its listener`: hiddenDetails,
	} {
		if got := RemoteError(viewer, text); got != want {
			t.Errorf("%s: got %q, want %q", text, got, want)
		}
		if got := RemoteError(operator, text); got != text {
			t.Errorf("%s: an operator got %q", text, got)
		}
	}
}
