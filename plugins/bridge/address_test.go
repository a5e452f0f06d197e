package bridge

import (
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"testing"
)

func TestTimeoutMovesToTheNextAddress(t *testing.T) {
	timeout := fmt.Errorf("no CONNACK: %w", os.ErrDeadlineExceeded)
	for _, c := range []struct {
		list string
		err  error
		want int
	}{{"a,b", timeout, 1}, {"a,b", io.EOF, 0}, {"a", timeout, 0}} {
		s, r := &settings{protocol: autoVersion, targets: newTargets(c.list, "", false)}, round{}
		if err := r.fail(s.newAttempt(s.targets[0], 0, r.conceded), c.err, true); err != nil || r.index != c.want {
			t.Errorf("%+v: got %+v, %v", c, r, err)
		}
	}
}

func TestMistypedAddresses(t *testing.T) {
	if got := splitAddresses("a,,b, "); !slices.Equal(got, []string{"a", "b"}) {
		t.Errorf("got %q", got)
	}
	for address, want := range map[string]string{"mqtt://a:1883 b:1883": "with commas", "mqtt://a:65536": "65535", "ws://a:70000/mqtt": "65535"} {
		if _, _, err := new(settings).endpoint(address); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", address, err, want)
		}
	}
}
