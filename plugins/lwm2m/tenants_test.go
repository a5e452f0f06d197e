package lwm2m

import (
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/coapnet"
)

func TestEndpointNamesBelongToTenants(t *testing.T) {
	e, err := engine.New(engine.Options{})
	testkit.Must(t, err)
	testkit.Must(t, e.SetTenants([]engine.Tenant{{Name: "acme"}, {Name: "bolt"}}))
	secure := func(name string) deviceKey { return deviceKey{"ep", coapnet.Identity{Secure: true, Name: name}} }
	plain := deviceKey{endpoint: "ep"}
	for name, c := range map[string]struct {
		tenants       tenants
		first, second deviceKey
		allowed       bool
	}{
		"no tenants":              {tenants{}, secure("ep"), plain, false},
		"one tenant":              {tenants{plain: "acme", secure: "acme"}, secure("ep"), plain, false},
		"a tenant per listener":   {tenants{plain: "acme", secure: "bolt"}, secure("ep"), plain, true},
		"a tenant per identity":   {tenants{byIdentity: true}, secure("acme:ep"), secure("bolt:ep"), true},
		"identity and listener":   {tenants{plain: "acme", byIdentity: true}, secure("acme:ep"), plain, false},
		"an unknown prefix":       {tenants{byIdentity: true}, secure("ep"), secure("corp:ep"), false},
		"identity is no username": {tenants{}, secure("ep"), secure("acme:ep"), false},
	} {
		c.tenants.engine = e
		g := &gateway{tenants: c.tenants, proven: map[string]*device{c.tenants.storedName(c.first): {deviceKey: c.first}}}
		if !c.allowed {
			if g.mayUseEndpoint(c.second) {
				t.Errorf("%s: a second device may use the name", name)
			}
		} else if g.proven[g.tenants.storedName(c.second)] != nil || g.tenants.identityFor(c.second) == c.first.identity.Name {
			t.Errorf("%s: the first device reserves the name of the second", name)
		}
	}
}
