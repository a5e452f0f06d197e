package impl

import (
	"net/http"
	"strconv"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// The answer to valid credentials of the wrong kind must not differ from the answer to invalid ones.
func TestUnauthorizedNamesTheAcceptedCredentials(t *testing.T) {
	b := newBench(t)
	secret, err := b.store.CreateApplication(t.Context(), raftstore.Application{ID: "key", Status: true}, "")
	testkit.Must(t, err)
	user, key := []string{"admin", "public"}, []string{"key", secret}
	for i, tt := range []struct {
		listener    Kind
		oneListener bool
		path        string
		sent        []string
		want        credentials
		body        string // "hint" if it repeats the header
	}{
		{API, false, "/api/v2/management/nodes", key, adminUser, ""},
		{API, false, "/api/v3/brokers", user, apiKey, "UNAUTHORIZED"},
		{Dashboard, false, "/api/v3/brokers", key, adminUser, "UNAUTHORIZED"},
		{Dashboard, false, "/api/v4/brokers", key, adminUser, "hint"},
		{Dashboard, false, "/api/v5/nodes", []string{"key", "wrong"}, anyAccount, "hint"},
		{API, false, "/api/lacewing/v1/nodes", user, apiKey, "hint"},
		{Dashboard, false, "/api/lacewing/v1/nodes", key, adminUser, "hint"},
		{API, true, "/api/lacewing/v1/nodes", []string{"admin", "wrong"}, anyAccount, "hint"},
	} {
		b.server.o.OneListener = func() bool { return tt.oneListener }
		from := "127.0.0." + strconv.Itoa(i+1) // each address has its own limit on failed logins
		got, invalid := b.ask(tt.listener, from, "GET", tt.path, "", tt.sent...), b.ask(tt.listener, from, "GET", tt.path, "", "nobody", "wrong")
		hint, body := got.Header().Get(acceptedHeader), got.Body.String()
		if got.Code != http.StatusUnauthorized || hint != tt.want.describe() {
			t.Errorf("%v: got %d with the hint %q", tt, got.Code, hint)
		}
		if body != tt.body && (tt.body != "hint" || !strings.Contains(body, hint)) {
			t.Errorf("%v: got the body %q", tt, body)
		}
		if invalid.Header().Get(acceptedHeader) != hint || invalid.Body.String() != body {
			t.Errorf("%v: invalid credentials got another answer: %v %s", tt, invalid.Header(), invalid.Body)
		}
	}
}
