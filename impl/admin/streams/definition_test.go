package streams

import (
	"errors"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine"
)

func definition(name string, filters ...string) Definition {
	return Definition{Name: name, Filters: filters, MaxAge: DefaultMaxAge, MaxSize: DefaultMaxSize}
}

// A limit that is misread removes history, so a doubtful one is refused.
func TestDoubtfulLimits(t *testing.T) {
	for _, c := range []struct{ age, size, want string }{
		{"6m", "500MB", ""}, {"0", "0", ""}, {"2000MS", "1048576", ""},
		{"6M", "1GB", "ambiguous"}, {"500ms", "1GB", "at least 1s"}, {"7d", "500", "no unit"},
	} {
		d := definition("plant", "plant/#")
		d.MaxAge, d.MaxSize = c.age, c.size
		if err := Check(d); (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s and %s: got %v, want %q", c.age, c.size, err, c.want)
		}
	}
}

func TestFileTakesPrecedenceOverStoredStreams(t *testing.T) {
	c := merge([]Definition{definition("plant", "plant/#")},
		[]Definition{definition("office", "office/#"), definition("plant", "other/#"), definition("pumps", "plant/+/pump")})
	if len(c.conflicts) != 2 || c.ignored["plant"] == nil || !errors.Is(c.ignored["pumps"], engine.ErrStreamOverlap) {
		t.Errorf("got the conflicts %v, want those of plant and pumps", c.conflicts)
	}
	for filter, want := range map[string]string{"plant/1/pump": "plant", "office/+": "office", "other/1": "", "#": ""} {
		if got := c.covering(filter); got != want {
			t.Errorf("%s is recorded by %q, want %q", filter, got, want)
		}
	}
}
