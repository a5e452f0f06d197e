package v4

import (
	"errors"
	"net/http"
	"slices"
	"testing"

	"github.com/lacewing-mqtt/lacewing/impl/admin"
)

// Most errors have status 200, so only the code tells them from a success.
func TestNoRefusalLooksLikeSuccess(t *testing.T) {
	for kind := range admin.NumKinds {
		plain := admin.Fail(kind, "cause")
		for _, err := range []error{plain, ruleError{plain, codeRule}} {
			if _, body := Refusal(err); body.Code == 0 || body.Message == "" {
				t.Errorf("kind %d as %T: got %+v, want a code and a message", kind, err, body)
			}
		}
	}
	if status, _ := Refusal(ruleError{admin.Fail(admin.Retryable, ""), codeRule}); status != http.StatusServiceUnavailable {
		t.Errorf("a rule without a leader: got status %d, want 503", status)
	}
}

func TestBatchStopsOnlyAtAFailureOfTheCluster(t *testing.T) {
	errs := map[string]error{
		"duplicate": admin.Fail(admin.CredentialExists, ""), "invalid": invalid("no password"), "outage": admin.Fail(admin.Retryable, ""),
	}
	got, err := each(t.Context(), []string{"duplicate", "invalid", "valid", "outage", "valid"},
		func(name string) string { return name }, func(name string) error { return errs[name] })
	if want := []string{existed, "no password", "ok"}; !slices.Equal(got, want) || !errors.Is(err, errs["outage"]) {
		t.Errorf("got %q and %v, want %q and the outage", got, err, want)
	}
}
