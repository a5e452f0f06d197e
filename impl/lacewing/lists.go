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
	applied, err := h.admin.Lists.Replace(ctx, r.Body.Items...)
	return api.PutUserAccess200JSONResponse(applied), err
}

// GetUserAccess implements get_user_access.
func (h *handlers) GetUserAccess(_ context.Context, r api.GetUserAccessRequestObject) (api.GetUserAccessResponseObject, error) {
	l, err := h.admin.Lists.List(r.Params.Username)
	return api.GetUserAccess200JSONResponse(l), err
}

// DeleteUserAccess implements delete_user_access.
func (h *handlers) DeleteUserAccess(ctx context.Context, r api.DeleteUserAccessRequestObject) (api.DeleteUserAccessResponseObject, error) {
	applied, err := h.admin.Lists.Delete(ctx, r.Params.Username, conv.Deref(r.Params.Unconfine))
	return api.DeleteUserAccess200JSONResponse(applied), err
}

// GetCommonAccess implements get_common_access.
func (h *handlers) GetCommonAccess(context.Context, api.GetCommonAccessRequestObject) (api.GetCommonAccessResponseObject, error) {
	l, _ := h.admin.Lists.List(access.AllClients) // it is empty until it is stored
	return api.GetCommonAccess200JSONResponse{Rules: l.Rules, Confined: l.Confined, Etag: l.Etag}, nil
}

// PutCommonAccess implements put_common_access.
func (h *handlers) PutCommonAccess(ctx context.Context, r api.PutCommonAccessRequestObject) (api.PutCommonAccessResponseObject, error) {
	applied, err := h.admin.Lists.ReplaceCommon(ctx, r.Body.Rules, r.Body.Unconfine)
	return api.PutCommonAccess200JSONResponse(applied), err
}

// ListAccessGroups implements list_access_groups.
func (h *handlers) ListAccessGroups(_ context.Context, r api.ListAccessGroupsRequestObject) (api.ListAccessGroupsResponseObject, error) {
	p := r.Params
	page, err := h.admin.Groups.Search(conv.Deref(p.Name), conv.Deref(p.Q), conv.Deref(p.Cursor), admin.RowLimit(p.Limit, 50))
	return api.ListAccessGroups200JSONResponse(page), err
}

// ChangeAccessGroups implements change_access_groups.
func (h *handlers) ChangeAccessGroups(ctx context.Context, r api.ChangeAccessGroupsRequestObject) (api.ChangeAccessGroupsResponseObject, error) {
	applied, err := h.admin.Groups.Change(ctx, *r.Body)
	return api.ChangeAccessGroups200JSONResponse(applied), err
}

// ListGroupMemberships implements list_group_memberships.
func (h *handlers) ListGroupMemberships(_ context.Context, r api.ListGroupMembershipsRequestObject) (api.ListGroupMembershipsResponseObject, error) {
	p := r.Params
	page, err := h.admin.Groups.Memberships(conv.Deref(p.Group), conv.Deref(p.Username), conv.Deref(p.Cursor), admin.RowLimit(p.Limit, 50))
	return api.ListGroupMemberships200JSONResponse(page), err
}

// ListTopicGrants implements list_topic_grants.
func (h *handlers) ListTopicGrants(ctx context.Context, r api.ListTopicGrantsRequestObject) (api.ListTopicGrantsResponseObject, error) {
	p := r.Params
	page, err := h.admin.Groups.Grants(ctx, p.Topic, conv.Deref(p.Action), conv.Deref(p.Cursor), admin.RowLimit(p.Limit, 50))
	return api.ListTopicGrants200JSONResponse(page), err
}
