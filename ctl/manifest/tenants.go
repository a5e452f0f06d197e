package manifest

import (
	"context"
	"encoding/json"
	"net/http"

	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	customers "github.com/lacewing-mqtt/lacewing/impl/admin/tenants"
)

// tenants has no remove function, because deleting a tenant deletes its data.
func tenants() *collection {
	return &collection{
		section: "tenants", kind: "tenant", spec: "TenantSpec", check: checkTenant,
		defaults: object{"max_connections": 0, "max_sessions": 0, "max_subscriptions": 0, "publish_limit": "0", "max_storage": "0", "zone": ""},
		list: func(c *api.APIClient, ctx context.Context, _ ...api.RequestEditorFn) (*http.Response, error) {
			return emptyIfUnknown(c.ListTenants(ctx))
		},
		put: func(ctx context.Context, c *cluster, d *draft) (*http.Response, error) {
			return c.Lacewing.PutTenantWithBody(ctx, d.name, jsonType, d.body(), d.condition)
		},
	}
}

func checkTenant(_ context.Context, p *planner, d *draft) {
	var spec api.TenantSpec
	err := json.NewDecoder(d.body()).Decode(&spec)
	if err == nil {
		_, err = customers.Parse(d.name, spec)
	}
	if err != nil {
		d.incomplete = true
		p.fail(d.source.line, "%v", err)
	}
}
