package lacewing

import (
	"context"
	"time"

	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/diagnosis"
)

// GetHistory implements get_history.
func (h *handlers) GetHistory(ctx context.Context, r api.GetHistoryRequestObject) (api.GetHistoryResponseObject, error) {
	p := r.Params
	out, err := h.o.Monitor.History(ctx, diagnosis.HistoryRange{
		Figures: or(p.Figures), From: or(p.From), To: or(p.To), Last: time.Duration(or(p.Last)) * time.Second,
		Points: or(p.Points), Node: or(p.Node),
	})
	return api.GetHistory200JSONResponse(out), err
}

// Explain implements explain.
func (h *handlers) Explain(ctx context.Context, r api.ExplainRequestObject) (api.ExplainResponseObject, error) {
	out, err := h.o.Monitor.Explain(ctx, *r.Body)
	return api.Explain200JSONResponse(out), err
}
