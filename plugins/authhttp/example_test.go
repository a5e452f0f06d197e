package authhttp

import (
	"errors"
	"log/slog"
	"net/http"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/backend"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/placeholder"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/plugintest"
)

// nowhere answers no request, and opens no connection.
type nowhere struct{}

func (nowhere) RoundTrip(*http.Request) (*http.Response, error) {
	return nil, errors.New("nobody is there")
}

// Compose files for EMQ's images often name the address for logins alone. The others are then those of the image's file,
// where nobody is: nobody is told of that, and others decide about topics.
func TestExample(t *testing.T) {
	table, err := config.NewTable(config.Core(), keys())
	if err != nil {
		t.Fatal(err)
	}
	const login, topics = "EMQX_AUTH__HTTP__AUTH_REQ=http://web/auth", "EMQX_AUTH__HTTP__ACL_REQ=http://web/acl"
	for _, tt := range []struct {
		environ []string
		want    engine.Verdict
		watched int // requests whose server is looked after
	}{{[]string{login}, engine.Ignore, 1}, {[]string{login, topics}, engine.Deny, 2}, {[]string{topics}, engine.Deny, 3}, {nil, engine.Deny, 3}} {
		cfg, err := config.Load(table, config.LoadOptions{Environ: tt.environ})
		if err != nil {
			t.Fatal(err)
		}
		var log strings.Builder
		s := &service{client: &http.Client{Transport: nowhere{}}, maxFailures: 1}
		a := &authHTTP{service: s, log: backend.NewSeldom(slog.New(slog.NewTextHandler(&log, nil)), cfg)}
		for key, to := range map[string]**request{"auth_req": &a.auth, "super_req": &a.super, "acl_req": &a.acl} {
			if *to, err = newRequest(s, cfg, "auth.http."+key, nil); err != nil {
				t.Fatal(err)
			}
		}
		verdict, err := a.AskTopic(t.Context(), &engine.ClientInfo{}, engine.ActionPublish, "a")
		if ignores := tt.want == engine.Ignore; a.OnFailure() != tt.want || verdict != tt.want || ignores != (err == nil) {
			t.Errorf("%q: got %v, and %v with %v, want %v", tt.environ, a.OnFailure(), verdict, err, tt.want)
		}
		a.isSuper(t.Context(), placeholder.OfLogin(&engine.ConnectRequest{}))
		watched := 0
		for _, r := range s.requests {
			if r.watched() != "" {
				watched++
			}
		}
		if told := log.Len() > 0; watched != tt.watched || told != (a.super.watched() != "") {
			t.Errorf("%q: looks after %d servers, want %d; the log has %q", tt.environ, watched, tt.watched, log.String())
		}
	}
}

func TestIdle(t *testing.T) {
	plugintest.Start(t, Descriptor(), "auth.http.pool_size=2").Misses("auth.http.auth_req")
}
