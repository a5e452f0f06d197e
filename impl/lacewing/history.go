package lacewing

import (
	"context"
	"time"

	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/diagnosis"
	"github.com/lacewing-mqtt/lacewing/impl/internal/conv"
)

// GetHistory implements get_history.
func (h *handlers) GetHistory(ctx context.Context, r api.GetHistoryRequestObject) (api.GetHistoryResponseObject, error) {
	p := r.Params
	out, err := h.admin.Monitor.History(ctx, diagnosis.HistoryRange{
		Figures: conv.Deref(p.Figures), From: conv.Deref(p.From), To: conv.Deref(p.To), Last: time.Duration(conv.Deref(p.Last)) * time.Second,
		Points: conv.Deref(p.Points), Node: conv.Deref(p.Node),
	})
	return api.GetHistory200JSONResponse(out), err
}

// ListPastTroubles implements list_past_troubles.
func (h *handlers) ListPastTroubles(ctx context.Context, r api.ListPastTroublesRequestObject) (api.ListPastTroublesResponseObject, error) {
	out, err := h.admin.Monitor.PastTroubles(ctx, time.Duration(conv.Deref(r.Params.Last))*time.Second)
	return api.ListPastTroubles200JSONResponse(out), err
}

// Explain implements explain.
func (h *handlers) Explain(ctx context.Context, r api.ExplainRequestObject) (api.ExplainResponseObject, error) {
	out, err := h.admin.Explainer.Explain(ctx, *r.Body)
	return api.Explain200JSONResponse(out), err
}
