package authjwt

import (
	"testing"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/internal/risk"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestKeySetRisks(t *testing.T) {
	for _, c := range []struct {
		address, verify string
		want            *risk.Kind
	}{
		{"", "verify_none", nil},
		{"https://login.example.com/certs", "verify_peer", nil},
		{"https://login.example.com/certs", "verify_none", risk.UnverifiedKeySet},
		{"http://login.example.com/certs", "verify_peer", risk.KeySetInClear},
		{"http://127.0.0.1/certs", "verify_none", nil},
	} {
		table, err := config.NewTable(keys())
		testkit.Must(t, err)
		cfg, err := config.Load(table, config.LoadOptions{Set: []string{"auth.jwt.jwks=" + c.address, "auth.jwt.jwks.ssl.verify=" + c.verify}})
		testkit.Must(t, err)
		var got *risk.Kind
		for _, r := range findKeySetRisks(cfg) {
			got = r.Kind
		}
		if got != c.want {
			t.Errorf("%s with %s: got %v, want %v", c.address, c.verify, got, c.want)
		}
	}
}
