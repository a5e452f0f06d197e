package legacy

import (
	"io"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/cli/ctl"
)

func TestLackedCommandsNameTheirReplacement(t *testing.T) {
	for lacked, ours := range replacements {
		var complaint strings.Builder
		code := Run(append([]string{EMQX5}, strings.Fields(lacked+" argument")...), io.Discard, &complaint)
		if code != 1 || !strings.Contains(complaint.String(), lacked) || !strings.Contains(complaint.String(), ours) {
			t.Errorf("%s: got the exit code %d and %q", lacked, code, &complaint)
		}
		if found, rest, err := ctl.Command().Find(strings.Fields(ours)); err != nil || len(rest) > 0 && !strings.Contains(found.Use, rest[0]) {
			t.Errorf("lacewing ctl has no command %q", ours)
		}
	}
}
