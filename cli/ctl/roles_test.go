package ctl

import (
	"strings"
	"testing"
)

func TestRolesAndAudit(t *testing.T) {
	n := start(t)
	for _, c := range []struct{ command, want string }{
		{"admins add ann pw --role viewer", "added admin user ann"},
		{"admins add bob pw --role=", "must be viewer, publisher, provisioner, operator or admin"},
		{"admins role ann operator", "changed the role of admin user ann to operator"},
		{"admins role admin viewer", "the last admin cannot be deleted or demoted"},
		{"admins list", "ann operator"},
		{"mgmt insert monitor --role viewer --secret s --expires 30d", "AppSecret: s"},
		{"apikeys update monitor false", "disabled API key monitor"},
		{"apikeys list --json", `"role":"viewer"`},
		{"audit --since 1h --target ann -n 1", `set_admin_role admin user ann ok role: "viewer" -> "operator"`},
		{"audit --action update_api_key", "enabled: true -> false"},
		{"audit --result nothing", "must be ok, failed, denied or unknown"},
		{"audit export --result failed --after 0", `"error":"the last admin cannot be deleted or demoted"`},
		{"audit --until 1h --json", "[]"},
	} {
		out, err := ctl(t.Context(), n, strings.Fields(c.command)...)
		if err != nil {
			out = err.Error()
		}
		if !strings.Contains(single(out), c.want) {
			t.Errorf("%s: got %q, want %q", c.command, out, c.want)
		}
	}
}
