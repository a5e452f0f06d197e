package lacewing

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/admin/connectors"
	"github.com/lacewing-mqtt/lacewing/impl/admin/streams"
	"github.com/lacewing-mqtt/lacewing/impl/internal/conv"
)

// ListStreams implements list_streams.
func (h *handlers) ListStreams(ctx context.Context, r api.ListStreamsRequestObject) (api.ListStreamsResponseObject, error) {
	all, err := h.admin.Streams.Streams(ctx, conv.Deref(r.Params.Covering))
	return api.ListStreams200JSONResponse(all), err
}

// GetStream implements get_stream.
func (h *handlers) GetStream(ctx context.Context, r api.GetStreamRequestObject) (api.GetStreamResponseObject, error) {
	stream, err := h.admin.Streams.Stream(ctx, r.Name)
	return api.GetStream200JSONResponse(stream), err
}

// CreateStream implements create_stream.
func (h *handlers) CreateStream(ctx context.Context, r api.CreateStreamRequestObject) (api.CreateStreamResponseObject, error) {
	stream, err := h.admin.Streams.SaveStream(ctx, "", *r.Body)
	return api.CreateStream201JSONResponse(stream), err
}

// PutStream implements put_stream.
func (h *handlers) PutStream(ctx context.Context, r api.PutStreamRequestObject) (api.PutStreamResponseObject, error) {
	stream, err := h.admin.Streams.SaveStream(ctx, r.Name, *r.Body)
	return api.PutStream200JSONResponse(stream), err
}

// DeleteStream implements delete_stream.
func (h *handlers) DeleteStream(ctx context.Context, r api.DeleteStreamRequestObject) (api.DeleteStreamResponseObject, error) {
	return api.DeleteStream204Response{}, h.admin.Streams.DeleteStream(ctx, r.Name, conv.Deref(r.Params.KeepMessages))
}

// PurgeStream implements purge_stream.
func (h *handlers) PurgeStream(ctx context.Context, r api.PurgeStreamRequestObject) (api.PurgeStreamResponseObject, error) {
	result, err := h.admin.Streams.PurgeStream(ctx, r.Name, r.Body.Before)
	return api.PurgeStream200JSONResponse(result), err
}

// ListStreamMessages implements list_stream_messages.
func (h *handlers) ListStreamMessages(ctx context.Context, r api.ListStreamMessagesRequestObject) (api.ListStreamMessagesResponseObject, error) {
	page, err := h.admin.Streams.Messages(ctx, r.Name, r.Params)
	decoder := h.admin.Rules.PayloadDecoder(conv.Deref(r.Params.Decode))
	for i, m := range page.Items {
		page.Items[i].Decoded = decoder.Decode(m.Topic, m.Payload, m.Size, m.At, connectors.Place{Stream: r.Name, StreamID: page.StreamId, Offset: uint64(m.Offset)})
	}
	return api.ListStreamMessages200JSONResponse(page), err
}

// GetStreamSeries implements get_stream_series.
func (h *handlers) GetStreamSeries(ctx context.Context, r api.GetStreamSeriesRequestObject) (api.GetStreamSeriesResponseObject, error) {
	series, err := h.admin.Streams.Series(ctx, r.Name, r.Params)
	return api.GetStreamSeries200JSONResponse(series), err
}

// ExportStream implements export_stream.
func (h *handlers) ExportStream(ctx context.Context, r api.ExportStreamRequestObject) (api.ExportStreamResponseObject, error) {
	return streamExport{ctx, h.admin.Streams, r}, nil
}

// streamExport reads the stream while the response is written.
type streamExport struct {
	ctx     context.Context
	streams *streams.Service
	request api.ExportStreamRequestObject
}

// VisitExportStreamResponse implements the generated response interface.
func (x streamExport) VisitExportStreamResponse(w http.ResponseWriter) error {
	out, begun := downloadWriter{w, http.NewResponseController(w)}, false
	err := x.streams.Export(x.ctx, x.request.Name, x.request.Params, func(lost uint64, gaps []uint64) io.Writer {
		h := w.Header()
		if lost > 0 {
			h.Set(streams.LostHeader, fmt.Sprint(lost))
		}
		var listed []string
		for _, at := range gaps[:min(len(gaps), streams.MaxListedGaps)] {
			listed = append(listed, fmt.Sprint(at))
		}
		if len(listed) > 0 {
			h.Set(streams.GapsHeader, strings.Join(listed, ", "))
		}
		h.Set("Content-Type", "application/octet-stream")
		h.Set("Content-Disposition", fmt.Sprintf(`attachment; filename="%s.%s"`, x.request.Name, conv.Or(x.request.Params.Format, api.StreamFormatJSONL)))
		h.Set("Cache-Control", "no-store")
		w.WriteHeader(http.StatusOK)
		// An expired read deadline would cancel the request. Only test writers lack these methods.
		_ = out.conn.SetReadDeadline(time.Time{})
		_ = out.conn.Flush()
		begun = true
		return out
	})
	if err != nil && begun {
		out.abort(err)
	}
	_ = out.conn.SetWriteDeadline(time.Now().Add(downloadTimeout)) // for the end of the response, long after the last message
	return err
}
