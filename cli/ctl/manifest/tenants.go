package manifest

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"

	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	customers "github.com/lacewing-mqtt/lacewing/impl/admin/tenants"
)

// tenants has no remove function, because deleting a tenant deletes its data.
func tenants() *collection {
	return &collection{
		section: "tenants", kind: "tenant", spec: "TenantSpec", check: checkTenant,
		defaults: object{"max_connections": 0, "max_sessions": 0, "max_subscriptions": 0, "publish_limit": "0", "max_storage": "0", "zone": "",
			"scope": "node", "when_full": "zone"},
		list: (*api.APIClient).ListTenants,
		put: func(ctx context.Context, c *cluster, d *draft) (*http.Response, error) {
			return c.Lacewing.PutTenantWithBody(ctx, d.name, jsonType, d.body(), d.condition)
		},
	}
}

func checkTenant(ctx context.Context, p *planner, d *draft) {
	var spec api.TenantSpec
	err := json.NewDecoder(d.body()).Decode(&spec)
	if err == nil {
		_, err = customers.Parse(d.name, spec)
	}
	if err == nil && spec.Zone != nil {
		err = checkZone(ctx, p, d.name, strings.TrimSpace(*spec.Zone))
	}
	if err != nil {
		d.incomplete = true
		p.fail(d.source.line, "%v", err)
	}
}

// checkZone returns an error unless every node has the zone of a tenant. A node without it would refuse the tenant's clients.
func checkZone(ctx context.Context, p *planner, tenant, zone string) error {
	if zone == "" {
		return nil
	}
	isOfZone := func(r api.DescribedSetting) bool {
		return strings.HasPrefix(r.Key, "zone."+zone+".") || strings.HasSuffix(r.Key, ".zone") && r.Value == zone
	}
	for _, node := range p.nodes {
		rows, err := p.describe(ctx, node)
		if err != nil {
			return err
		}
		if !slices.ContainsFunc(rows, isOfZone) {
			return fmt.Errorf("tenant %s: the zone %.40q does not exist on node %s; set one of its keys there first", tenant, zone, node)
		}
	}
	return nil
}
