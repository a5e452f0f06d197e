package lacewing

import (
	"context"

	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
)

// ListSites implements list_sites.
func (h *handlers) ListSites(ctx context.Context, r api.ListSitesRequestObject) (api.ListSitesResponseObject, error) {
	page, err := h.admin.Sites.List(ctx, r.Params)
	return api.ListSites200JSONResponse(page), err
}

// ForgetSite implements forget_site.
func (h *handlers) ForgetSite(ctx context.Context, r api.ForgetSiteRequestObject) (api.ForgetSiteResponseObject, error) {
	return api.ForgetSite204Response{}, h.admin.Sites.Forget(ctx, r.Params.Name)
}
