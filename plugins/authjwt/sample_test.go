package authjwt

import (
	"net/netip"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestSampleSecretWorksOnlyIfItIsStated(t *testing.T) {
	const sample = "emqxsecret"
	stored := map[string]string{"auth.jwt.secret": sample}
	for name, c := range map[string]struct {
		file     []string
		runtime  config.Overrides
		isStated bool
	}{
		"no key":                         {},
		"own secret":                     {file: []string{"auth.jwt.secret=mine"}},
		"written in the file":            {file: []string{"auth.jwt.secret=" + sample}, isStated: true},
		"written at runtime":             {runtime: config.Overrides{Cluster: stored}, isStated: true},
		"the copy of an earlier default": {runtime: config.Overrides{Plugin: stored}},
	} {
		t.Run(name, func(t *testing.T) {
			cfg, err := load(t, c.file...).With(c.runtime)
			testkit.Must(t, err)
			a := &authJWT{now: time.Now}
			testkit.Must(t, a.configure(cfg))
			for secret, want := range map[string]bool{sample: c.isStated, "": false} {
				r := ann(sign(t, "HS256", []byte(secret), claims{}))
				r.Peer = netip.MustParseAddrPort("127.0.0.1:1")
				if d, _ := a.Screen(r); (d.Result == engine.Allow) != want {
					t.Errorf("signed with %q: got %v (%s), want admitted = %t", secret, d.Result, d.Why, want)
				}
			}
			if got := cfg.PublicSecrets("auth_jwt"); (got != nil) != c.isStated {
				t.Errorf("got the public secrets %q, want one = %t", got, c.isStated)
			}
		})
	}
}
