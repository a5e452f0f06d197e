package ctl

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
)

// A busy node can restart before it has answered the request for a recovery.
func TestRecoveryWithoutResponse(t *testing.T) {
	for members, want := range map[string]string{
		`{"name": "a"}`:                "a is now a single-node cluster",
		`{"name": "a"}, {"name": "b"}`: "still a member of its cluster",
	} {
		var calls atomic.Int32
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			if calls.Add(1) <= 2 { // the recovery, and a call during the restart
				panic(http.ErrAbortHandler)
			}
			fmt.Fprintf(w, `{"node": "a", "members": [%s]}`, members)
		}))
		var out strings.Builder
		err := run(t.Context(), &out, []string{"--url", server.URL, "--user", "admin:secret", "cluster", "recover", "--force"})
		server.Close()
		if got := fmt.Sprint(out.String(), err); !strings.Contains(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
