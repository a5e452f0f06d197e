package lacewing

import (
	"context"

	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
)

// ListTenants implements list_tenants.
func (h *handlers) ListTenants(ctx context.Context, _ api.ListTenantsRequestObject) (api.ListTenantsResponseObject, error) {
	all, err := h.admin.Tenants.Tenants(ctx)
	return api.ListTenants200JSONResponse(all), err
}

// GetTenant implements get_tenant.
func (h *handlers) GetTenant(ctx context.Context, r api.GetTenantRequestObject) (api.GetTenantResponseObject, error) {
	tenant, err := h.admin.Tenants.Tenant(ctx, r.Tenant)
	return api.GetTenant200JSONResponse(tenant), err
}

// CreateTenant implements create_tenant.
func (h *handlers) CreateTenant(ctx context.Context, r api.CreateTenantRequestObject) (api.CreateTenantResponseObject, error) {
	tenant, err := h.admin.Tenants.SaveTenant(ctx, "", *r.Body)
	return api.CreateTenant201JSONResponse(tenant), err
}

// PutTenant implements put_tenant.
func (h *handlers) PutTenant(ctx context.Context, r api.PutTenantRequestObject) (api.PutTenantResponseObject, error) {
	tenant, err := h.admin.Tenants.SaveTenant(ctx, r.Tenant, *r.Body)
	return api.PutTenant200JSONResponse(tenant), err
}

// DeleteTenant implements delete_tenant.
func (h *handlers) DeleteTenant(ctx context.Context, r api.DeleteTenantRequestObject) (api.DeleteTenantResponseObject, error) {
	done, err := h.admin.Tenants.DeleteTenant(ctx, r.Tenant)
	if !done {
		return api.DeleteTenant202Response{}, err
	}
	return api.DeleteTenant204Response{}, nil
}
