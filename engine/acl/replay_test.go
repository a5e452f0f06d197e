package acl

import (
	"fmt"
	"strings"
	"testing"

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
