package authhttp

import (
	"log/slog"
	"testing"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/internal/risk"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestRisksOfTheLoginRequest(t *testing.T) {
	for _, c := range []struct {
		address, params string
		want            *risk.Kind
	}{
		{"https://auth.example.com/", "u=%u,p=%P", nil},
		{"http://localhost/", "u=${username},p=${password}", nil},
		{"http://auth.example.com/", "u=%u,p=%P", risk.LoginsInClear},
		{"https://auth.example.com/", "u=%u", risk.PasswordNotSent},
		{"https://auth.example.com/", "name=%C", nil},
	} {
		table, err := config.NewTable(keys())
		testkit.Must(t, err)
		cfg, err := config.Load(table, config.LoadOptions{Set: []string{"auth.http.auth_req=" + c.address, "auth.http.auth_req.params=" + c.params, "auth.http.ssl.verify=verify_peer"}})
		testkit.Must(t, err)
		a := &authHTTP{} // it is not started, so it sends nothing
		a.service, err = newService(cfg, slog.New(slog.DiscardHandler), systemNetwork())
		testkit.Must(t, err)
		a.auth, err = newRequest(a.service, cfg, loginRequest)
		testkit.Must(t, err)
		var got *risk.Kind
		for _, r := range a.Risks() {
			got = r.Kind
		}
		if got != c.want {
			t.Errorf("%s with %s: got %v, want %v", c.address, c.params, got, c.want)
		}
	}
}
