package accounts

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestClaimThatIsAnObject(t *testing.T) {
	var c claims
	testkit.Must(t, json.Unmarshal([]byte(`{
		"urn:zitadel:iam:org:project:roles": {"viewer": {"1": "plant.example"}, "admin": {"1": "plant.example"}},
		"flags": {"admin": false, "operator": null, "viewer": {}}, "realm_access": {"roles": ["admin"]}, "level": 3}`), &c.values))
	for name, want := range map[string][]string{
		"urn:zitadel:iam:org:project:roles": {"admin", "viewer"}, "realm_access.roles": {"admin"}, "flags": nil, "realm_access": nil, "level": nil,
	} {
		if got := claim(c.values, name); !slices.Equal(got, want) {
			t.Errorf("%s: got %q, want %q", name, got, want)
		}
		if why := c.whyMissing(name); want == nil && !strings.Contains(why, "names no groups") {
			t.Errorf("%s: got the reason %q", name, why)
		}
	}
}
