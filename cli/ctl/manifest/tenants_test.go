package manifest

import "testing"

// A node before feature level 11 neither reports nor accepts scope and when_full.
func TestTenantFieldsThatOlderNodesReject(t *testing.T) {
	schemas, err := apiSchemas()
	if err != nil {
		t.Fatal(err)
	}
	older := object{"max_connections": 0, "max_sessions": 0, "max_subscriptions": 0, "publish_limit": "0", "max_storage": "0", "zone": ""}
	for name, c := range map[string]struct {
		stored  object
		fields  string
		scope   any // in the request
		changed bool
	}{
		"a new tenant":          {nil, "{max_sessions: 1}", nil, true},
		"unchanged on an older": {older, "{}", nil, false},
		"the default is given":  {older, "{scope: node, when_full: zone}", nil, false},
		"the scope is used":     {older, "{scope: cluster}", "cluster", true},
		"the scope is reset":    {object{"scope": "cluster"}, "{}", "node", true},
	} {
		file, err := Parse("f", []byte("tenants: {acme: "+c.fields+"}"))
		if err != nil {
			t.Fatal(err)
		}
		section := tenants()
		section.stored = map[string]object{"acme": c.stored}
		d := section.compareObject(&planner{schemas: schemas}, "acme", file.root.fields["tenants"].fields["acme"])
		if d.fields["scope"] != c.scope || d.fields["when_full"] != nil || d.changed != c.changed {
			t.Errorf("%s: got the request %v, changed: %t", name, d.fields, d.changed)
		}
	}
}
