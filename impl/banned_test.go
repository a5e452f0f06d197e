package impl

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// The documented sample of a ban ended in 2018. It is answered as documented, and told from one that bans somebody.
func TestEndedBan(t *testing.T) {
	for dialect, status := range map[string]int{"items": 201, "code": 200} {
		b := newBench(t, "management.v3_dialect="+dialect)
		for _, c := range []struct {
			until int64
			ended string
		}{{1536146187, "true"}, {time.Now().Add(time.Hour).Unix(), ""}} {
			body := fmt.Sprintf(`{"as":"client_id","until":%d,"who":"c"}`, c.until)
			w := b.ask(Dashboard, near, "POST", "/api/v3/banned/", body, "admin", "public")
			if w.Code != status || !strings.Contains(w.Body.String(), body) || w.Header().Get("X-Ban-Ended") != c.ended {
				t.Errorf("%s, until %d: got %d %s %v", dialect, c.until, w.Code, w.Body, w.Header())
			}
		}
		if n := strings.Count(b.logged.String(), "ban has already expired"); n != 1 {
			t.Errorf("%s: %d warnings, want 1:\n%s", dialect, n, &b.logged)
		}
	}
}
