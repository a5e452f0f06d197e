package node_test

import (
	"context"
	"maps"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"
)

// TestOpen: the start says where anybody gets in, and nothing where somebody is refused.
func TestOpen(t *testing.T) {
	t.Parallel()
	web := httptest.NewServer(nil) // it knows nobody
	defer web.Close()
	for name, tt := range map[string]struct {
		settings map[string]string
		want     string // behind the address; "" is no line
	}{
		"stated":  {nil, "mqtt.allow_anonymous"},
		"default": {map[string]string{"mqtt.allow_anonymous": "auto"}, ""},
		"unknown users are left to it": {
			map[string]string{"plugins.loaded": "emqx_auth_username"}, "mqtt.allow_anonymous including_clients_unknown_to=auth_username",
		},
		"unknown users are refused": {map[string]string{"plugins.loaded": "emqx_auth_http", "auth.http.auth_req": web.URL, "auth.http.anonymous": "refuse"}, ""},
		"only clients without a username get in": {
			map[string]string{"plugins.loaded": "emqx_auth_http", "auth.http.auth_req": web.URL}, "mqtt.allow_anonymous including_clients_unknown_to=auth_http",
		},
		"nobody is asked": {
			map[string]string{"plugins.loaded": "emqx_auth_http", "auth.http.pool_size": "2"}, "mqtt.allow_anonymous",
		},
		"no such plugin": {map[string]string{"plugins.loaded": "emqx_auth_nosuch"}, ""},
		"closed zone":    {map[string]string{"zone.external.allow_anonymous": "false"}, ""},
		"open zone": {
			map[string]string{"mqtt.allow_anonymous": "false", "zone.external.allow_anonymous": "true"}, "zone.external.allow_anonymous",
		},
	} {
		t.Run(name, func(t *testing.T) {
			settings := map[string]string{"listener.tcp.external": "0.0.0.0:0", "mqtt.allow_anonymous": "true"}
			maps.Copy(settings, tt.settings)
			n, log := startLogged(t, settings)
			ctx, cancel := context.WithCancel(t.Context())
			cancel() // it tells what there is to tell, and ends
			if err := n.Supervise(ctx, nil); err != nil {
				t.Fatal(err)
			}
			if advises := strings.Contains(log.String(), "lacewing ctl users add NAME"); advises != (name == "default") {
				t.Errorf("the start names the first login: %v, in:\n%s", advises, log)
			}
			got := ""
			if line := regexp.MustCompile(`anonymous access is enabled.* addresses=\S+ key=(.*)`).FindStringSubmatch(log.String()); line != nil {
				got = line[1]
			}
			if got != tt.want {
				t.Errorf("got %q, want %q in:\n%s", got, tt.want, log)
			}
		})
	}
}
