package caller

import (
	"strings"
	"testing"
)

func TestAllows(t *testing.T) {
	for role, want := range map[Role]string{
		Viewer: "viewer", Publisher: "publisher", Operator: "viewer publisher operator", Backend: "backend", Admin: "viewer publisher backend provisioner operator admin",
		Provisioner: "provisioner", "": "", "root": "",
	} {
		var got []string
		for _, required := range []Role{Viewer, Publisher, Backend, Provisioner, Operator, Admin, "", "root"} {
			if role.Allows(required) {
				got = append(got, string(required))
			}
		}
		if strings.Join(got, " ") != want || want == "" && got != nil {
			t.Errorf("%q allows %q, want %q", role, got, want)
		}
	}
}
