package lacewing

import (
	"context"

	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/admin/access"
	"github.com/lacewing-mqtt/lacewing/impl/internal/conv"
)

// ListUserAccess implements list_user_access.
func (h *handlers) ListUserAccess(_ context.Context, r api.ListUserAccessRequestObject) (api.ListUserAccessResponseObject, error) {
	page, err := h.admin.Lists.Search(conv.Deref(r.Params.Q), conv.Deref(r.Params.Cursor), admin.RowLimit(r.Params.Limit, 50))
	return api.ListUserAccess200JSONResponse(page), err
}

// PutUserAccess implements put_user_access.
func (h *handlers) PutUserAccess(ctx context.Context, r api.PutUserAccessRequestObject) (api.PutUserAccessResponseObject, error) {
	applied, err := h.admin.Lists.Edit(ctx, access.ReplaceLists, r.Body.Items...)
	if err == nil && len(r.Body.Items) == 1 {
		applied.PendingNodes = h.admin.Lists.ConfirmReplacement(ctx, r.Body.Items[0].Username)
	} else {
		applied.PendingNodes = h.admin.Cluster.ConfirmAccess(ctx)
	}
	return api.PutUserAccess200JSONResponse(applied), err
}

// GetUserAccess implements get_user_access.
func (h *handlers) GetUserAccess(_ context.Context, r api.GetUserAccessRequestObject) (api.GetUserAccessResponseObject, error) {
	l, err := h.admin.Lists.List(r.Params.Username)
	return api.GetUserAccess200JSONResponse(l), err
}

// DeleteUserAccess implements delete_user_access.
func (h *handlers) DeleteUserAccess(ctx context.Context, r api.DeleteUserAccessRequestObject) (api.DeleteUserAccessResponseObject, error) {
	if conv.Deref(r.Params.Unconfine) {
		applied, err := h.admin.Lists.Release(ctx, r.Params.Username)
		applied.PendingNodes = h.admin.Cluster.ConfirmAccess(ctx)
		return api.DeleteUserAccess200JSONResponse(applied), err
	}
	applied, err := h.editLists(ctx, access.DeleteLists, api.UserAccess{Username: r.Params.Username})
	return api.DeleteUserAccess200JSONResponse(applied), err
}

// GetCommonAccess implements get_common_access.
func (h *handlers) GetCommonAccess(context.Context, api.GetCommonAccessRequestObject) (api.GetCommonAccessResponseObject, error) {
	l, _ := h.admin.Lists.List(access.AllClients) // it is empty until it is stored
	return api.GetCommonAccess200JSONResponse{Rules: l.Rules, Etag: l.Etag}, nil
}

// PutCommonAccess implements put_common_access.
func (h *handlers) PutCommonAccess(ctx context.Context, r api.PutCommonAccessRequestObject) (api.PutCommonAccessResponseObject, error) {
	applied, err := h.editLists(ctx, access.ReplaceLists, api.UserAccess{Username: access.AllClients, Rules: r.Body.Rules})
	return api.PutCommonAccess200JSONResponse(applied), err
}

// editLists changes access lists, and adds the nodes that have not confirmed the change to the result.
func (h *handlers) editLists(ctx context.Context, edit access.ListEdit, lists ...api.UserAccess) (api.UserAccessApplied, error) {
	applied, err := h.admin.Lists.Edit(ctx, edit, lists...)
	applied.PendingNodes = h.admin.Cluster.ConfirmAccess(ctx)
	return applied, err
}
