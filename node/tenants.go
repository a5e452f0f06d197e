package node

import (
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/impl"
	"github.com/lacewing-mqtt/lacewing/internal/tenantname"
)

// lacksTenant reports whether a client has a tenant's prefix without belonging to that tenant. It has then logged in before the
// engine knew the tenant.
func (n *Node) lacksTenant(l engine.Login) bool {
	return l.Tenant == "" && (n.engine.HasTenant(tenantname.Prefix(l.Username)) || n.engine.HasTenant(tenantname.Prefix(l.ClientID)))
}

// tenantMetrics returns the usage of each tenant on this node.
func (n *Node) tenantMetrics() []impl.Metric {
	all := n.engine.TenantUsage()
	out := []impl.Metric{{Name: "lacewing_tenants", Help: "Tenants that this node knows.", Value: float64(len(all))}}
	for _, u := range all {
		labels := map[string]string{"tenant": u.Name}
		add := func(name, help string, counter bool, v int64) {
			out = append(out, impl.Metric{Name: name, Help: help, Counter: counter, Labels: labels, Value: float64(v)})
		}
		add("lacewing_tenant_connections", "Connected clients of the tenant on this node.", false, u.Connections)
		add("lacewing_tenant_sessions", "Sessions of the tenant on this node.", false, u.Sessions)
		add("lacewing_tenant_subscriptions", "Subscriptions of the tenant on this node.", false, u.Subscriptions)
		add("lacewing_tenant_retained", "Retained messages of the tenant. Every node has a copy of them.", false, u.Retained)
		add("lacewing_tenant_storage_bytes", "Storage that the tenant uses on this node, as counted for max_storage.", false, u.StorageBytes)
		add("lacewing_tenant_messages_in_total", "Messages that this node has received from the tenant's clients.", true, u.MessagesIn)
		add("lacewing_tenant_messages_out_total", "Messages that this node has sent to the tenant's clients.", true, u.MessagesOut)
		add("lacewing_tenant_bytes_in_total", "Bytes that this node has received from the tenant's clients.", true, u.BytesIn)
		add("lacewing_tenant_bytes_out_total", "Bytes that this node has sent to the tenant's clients.", true, u.BytesOut)
		add("lacewing_tenant_dropped_total", "Messages for the tenant's clients that this node has dropped, or that have expired.", true, u.Dropped)
		add("lacewing_tenant_rejected_total", "Requests that a quota of the tenant has refused on this node.", true, u.Rejected)
	}
	return out
}
