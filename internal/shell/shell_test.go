package shell

import (
	"os/exec"
	"testing"
)

func TestShellReadsTheQuotedArgument(t *testing.T) {
	for arg, isPlain := range map[string]bool{
		"/var/lib/lacewing": true, "données/n1@10.0.0.1": true,
		"": false, "/srv/my data": false, "it's": false, `a"b\c`: false, "$HOME": false, "`id`": false, "a;b": false, "plant/#": false,
		"~": false, "*": false, "two\nlines": false, "\xff": false,
	} {
		quoted := Quote(arg)
		if isPlain != (quoted == arg) {
			t.Errorf("%q is quoted as %q", arg, quoted)
		}
		if out, err := exec.Command("sh", "-c", `printf '<%s>' `+quoted).Output(); err != nil || string(out) != "<"+arg+">" {
			t.Errorf("the shell reads %s as %q, with the error %v", quoted, out, err)
		}
	}
}
