package audit

import (
	"encoding/json"
	"strings"
	"testing"
)

var maskCases = []struct{ in, want string }{
	{`{"password":"x","old_pwd":"x","name":"ann"}`, `{"name":"ann","old_pwd":"******","password":"******"}`},
	{`{"default_password":true,"secret":"","n":12345678901234567890}`, `{"default_password":true,"n":12345678901234567890,"secret":""}`},
	{`{"headers":{"X-Tenant":["x"]}}`, `{"headers":{"X-Tenant":["******"]}}`},
	{`[{"key":"web.hook.headers.X-Key","value":"x","file_value":"x"}]`, `[{"file_value":"******","key":"web.hook.headers.X-Key","value":"******"}]`},
	{`{"key":"auth.mysql.password_hash","value":"sha256"}`, `{"key":"auth.mysql.password_hash","value":"sha256"}`},
	{`{"password_hash":"x","auth.http.auth_req.params":"k=x"}`, `{"auth.http.auth_req.params":"******","password_hash":"******"}`},
	{`"post https://u:x@h:1/a?t=x failed"`, `"post https://******@h:1/****** failed"`},
	{`["http://h/","http://h?t=x","redis://u:x/x@h"]`, `["http://h/","http://h?******","redis://******"]`},
	{`"auth.http.acl_req.params changed to k=x (was k=y)"`, `"auth.http.acl_req.params changed to ******"`},
}

func TestMaskJSON(t *testing.T) {
	for _, c := range maskCases {
		if got, err := MaskJSON([]byte(c.in)); err != nil || string(got) != c.want {
			t.Errorf("%s: got %s, %v, want %s", c.in, got, err, c.want)
		}
	}
}

func FuzzMaskJSON(f *testing.F) {
	for _, c := range maskCases {
		f.Add([]byte(c.in))
	}
	f.Fuzz(func(t *testing.T, in []byte) {
		if out, err := MaskJSON(in); err == nil && !json.Valid(out) {
			t.Errorf("%q became invalid JSON: %q", in, out)
		}
	})
}

func TestChange(t *testing.T) {
	Change(t.Context(), 1, 2) // outside a request it does nothing
	ctx, note := WithNote(t.Context())
	Change(ctx, (*int)(nil), map[string]string{"password": "hunter2", "text": strings.Repeat(`"é`, MaxValue)})
	d := note.Details()
	if d.Before != nil || len(d.After) > MaxValue+100 || !json.Valid(d.After) || strings.Contains(string(d.After), "hunter2") {
		t.Errorf("got before %s and %d bytes after: %.80s", d.Before, len(d.After), d.After)
	}
}
