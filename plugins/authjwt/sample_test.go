package authjwt

import (
	"net/netip"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestWhoMayUseTheSampleSecret(t *testing.T) {
	const sample, keySet = "emqxsecret", "auth.jwt.jwks=https://example.com/keys"
	stored := map[string]string{"auth.jwt.secret": sample}
	copied := config.Overrides{Plugin: stored}
	for name, c := range map[string]struct {
		file          []string
		runtime       config.Overrides
		local, remote bool
	}{
		"default":                    {local: true},
		"default beside another key": {file: []string{"auth.jwt.acl_claim_name=a"}, local: true},
		"key set":                    {file: []string{keySet}},
		"own secret":                 {file: []string{"auth.jwt.secret=mine"}},
		"written in the file":        {file: []string{"auth.jwt.secret=" + sample}, local: true, remote: true},
		"written at runtime":         {runtime: config.Overrides{Cluster: stored}, local: true, remote: true},
		"copy of the default":        {runtime: copied, local: true},
		"copy beside a key set":      {file: []string{keySet}, runtime: copied},
	} {
		t.Run(name, func(t *testing.T) {
			cfg, err := load(t, c.file...).With(c.runtime)
			testkit.Must(t, err)
			a := &authJWT{now: time.Now}
			testkit.Must(t, a.configure(cfg))
			expect := func(peer string, proxied, want bool) {
				t.Helper()
				r := ann(sign(t, "HS256", []byte(sample), claims{}))
				r.Peer, r.Proxied = netip.MustParseAddrPort(peer), proxied
				if d, _ := a.Screen(r); (d.Result == engine.Allow) != want {
					t.Errorf("from %s, proxied %t: got %v (%s), want admitted = %t", peer, proxied, d.Result, d.Why, want)
				}
			}
			expect("127.0.0.1:1", false, c.local)
			expect("[::1]:1", false, c.local)
			expect("127.0.0.1:1", true, c.remote)
			expect("192.0.2.1:1", false, c.remote)
			if got := cfg.PublicSecrets("auth_jwt"); (got != nil) != c.local {
				t.Errorf("got the public secrets %q, want one = %t", got, c.local)
			}
		})
	}
}
