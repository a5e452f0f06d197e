package lacewing

import (
	"context"

	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/admin/clients"
)

// PublishMessage implements publish_message.
func (h *handlers) PublishMessage(ctx context.Context, r api.PublishMessageRequestObject) (api.PublishMessageResponseObject, error) {
	m, err := h.admin.Publisher.ComposeAsCaller(ctx, *r.Body)
	if err != nil {
		return nil, err
	}
	sent := h.admin.Publisher.Send(ctx, m)[0]
	return api.PublishMessage200JSONResponse{Matched: sent.Matched}, sent.Err
}

// PublishBatch implements publish_batch.
func (h *handlers) PublishBatch(ctx context.Context, r api.PublishBatchRequestObject) (api.PublishBatchResponseObject, error) {
	all, err := h.admin.Publisher.SendAsCaller(ctx, r.Body.Messages)
	out := api.PublishBatch200JSONResponse{Items: make([]api.PublishResult, len(all))}
	for i, sent := range all {
		if out.Items[i].Matched = sent.Matched; sent.Err != nil {
			_, failure := failureOf(sent.Err)
			out.Items[i].Error = &failure
			out.Failed++
		}
	}
	return out, err
}

// SendRequest implements send_request.
func (h *handlers) SendRequest(ctx context.Context, r api.SendRequestRequestObject) (api.SendRequestResponseObject, error) {
	reply, err := h.admin.Publisher.Request(ctx, *r.Body)
	return api.SendRequest200JSONResponse(reply), err
}

// ListRetainedMessages implements list_retained_messages.
func (h *handlers) ListRetainedMessages(ctx context.Context, r api.ListRetainedMessagesRequestObject) (api.ListRetainedMessagesResponseObject, error) {
	page, err := clients.Retained{Cluster: h.admin.Cluster}.Page(ctx, r.Params)
	return api.ListRetainedMessages200JSONResponse(page), err
}

// DeleteRetained implements delete_retained.
func (h *handlers) DeleteRetained(ctx context.Context, r api.DeleteRetainedRequestObject) (api.DeleteRetainedResponseObject, error) {
	n, err := clients.Retained{Cluster: h.admin.Cluster}.Clear(ctx, r.Params.Filter)
	return api.DeleteRetained200JSONResponse{Deleted: n}, err
}
