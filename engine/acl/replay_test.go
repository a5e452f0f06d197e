package acl

import (
	"fmt"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestRuleThatMatchesNoReplayIsReported(t *testing.T) {
	for name, warnings := range map[string]int{
		"$replay/#": 0, "$replay/+/a": 0, "$replay/all/#": 0, "$replay/last=1/a": 0, "replay/a": 0,
		"$replay/door/#": 1, "$replay/+": 1, "$replay/ALL/#": 1, "$replay/all": 1,
	} {
		r, err := Parse("", strings.NewReader(fmt.Sprintf(`{deny, all, subscribe, [%q]}.`, name)))
		testkit.Must(t, err)
		if got := r.Warnings(); len(got) != warnings {
			t.Errorf("%s: got %q", name, got)
		}
	}
}

func TestUnknownLoginMayBeAllowedToReplay(t *testing.T) {
	for allowed, want := range map[string]engine.Verdict{"$replay/+/${client_attrs.site}/#": engine.Allow, "${client_attrs.site}/#": engine.Deny} {
		r, err := Parse("", strings.NewReader(fmt.Sprintf(`{allow, all, subscribe, [%q]}. {deny, all, subscribe, ["$replay/#"]}.`, allowed)))
		testkit.Must(t, err)
		if got := r.ForAnyLogin().Authorize(&engine.ClientInfo{}, engine.ActionReplay, "$replay/all/a/#"); got != want {
			t.Errorf("%s: got %v, want %v", allowed, got, want)
		}
	}
}
