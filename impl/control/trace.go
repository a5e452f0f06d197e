package control

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
	api "github.com/lacewing-mqtt/lacewing/gen/node"
)

// Trace implements trace.
func (h *handlers) Trace(ctx context.Context, request api.TraceRequestObject) (api.TraceResponseObject, error) {
	var filter engine.TraceFilter
	if p := request.Params.ClientId; p != nil {
		filter.ClientID = *p
	}
	if p := request.Params.Topic; p != nil {
		filter.Topic = *p
	}
	switch {
	case filter.ClientID == "" && filter.Topic == "":
		return api.Trace409JSONResponse{Message: "specify a client ID or a topic filter to trace"}, nil
	case filter.Topic != "" && !topic.ValidFilter(filter.Topic):
		return api.Trace409JSONResponse{Message: "invalid topic filter"}, nil
	}
	length := 600 * time.Second
	if p := request.Params.Seconds; p != nil {
		length = time.Duration(*p) * time.Second
	}
	ctx, stop := context.WithCancel(ctx)
	end := func() {}
	if p := request.Params.File; p != nil {
		var err error
		if end, err = h.traces.add(filter, *p, stop); err != nil {
			stop()
			return api.Trace409JSONResponse{RefusedJSONResponse: refused(err)}, nil
		}
	}
	return traceStream{ctx: ctx, engine: h.o.Engine(), closing: h.o.Closing, filter: filter, length: length, end: func() { stop(); end() }}, nil
}

const traceBacklog = 1024

// traceStream streams packets to the client. The engine reports packets on the goroutines that carry MQTT traffic,
// which must not block, so packets that do not fit in the backlog are dropped and counted.
type traceStream struct {
	ctx     context.Context
	engine  *engine.Engine
	closing <-chan struct{} // closed when the node stops
	filter  engine.TraceFilter
	length  time.Duration
	end     func() // called when the stream ends
}

// VisitTraceResponse implements the response of trace.
func (t traceStream) VisitTraceResponse(w http.ResponseWriter) error {
	defer t.end()
	ctx, cancel := context.WithTimeout(t.ctx, t.length)
	defer cancel()
	events := make(chan engine.TraceEvent, traceBacklog)
	var missed atomic.Int64
	stop := t.engine.Trace(t.filter, func(e engine.TraceEvent) {
		select {
		case events <- e:
		default:
			missed.Add(1)
		}
	})
	defer stop()
	w.Header().Set("Content-Type", "application/x-ndjson")
	w.WriteHeader(http.StatusOK)
	rc := http.NewResponseController(w)
	end := time.Now().Add(t.length + time.Minute)
	if err := errors.Join(rc.SetWriteDeadline(end), rc.SetReadDeadline(end)); err != nil && !errors.Is(err, http.ErrNotSupported) {
		return nil // the connection is gone
	}
	enc := json.NewEncoder(w)
	flush := func() bool { return rc.Flush() == nil }
	if !flush() {
		return nil
	}
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-t.closing:
			return nil
		case e := <-events:
			if enc.Encode(tracedPacket(e, missed.Swap(0))) != nil {
				return nil // the client has disconnected
			}
			if len(events) == 0 && !flush() {
				return nil
			}
		}
	}
}

func tracedPacket(e engine.TraceEvent, missed int64) api.TracedPacket {
	p := api.TracedPacket{At: e.At, ClientId: e.ClientID, Peer: e.Peer, Direction: api.In, Type: e.Type.String()}
	if e.Sent {
		p.Direction = api.Out
	}
	if missed > 0 {
		p.Missed = &missed
	}
	if e.PacketID != 0 {
		id := int(e.PacketID)
		p.PacketId = &id
	}
	if e.Topic != "" {
		p.Topic = &e.Topic
	}
	if e.Type == packet.TypePublish {
		qos := int(e.QoS)
		p.Qos, p.Retain, p.Dup, p.Size = &qos, &e.Retain, &e.Dup, &e.Size
	}
	if e.Code != 0 {
		code := int(e.Code)
		p.Code = &code
	}
	return p
}

// maxTraces limits the number of file traces, because each one adds work for every packet.
const maxTraces = 32

// traces holds the running traces that their callers write to files. Any caller can list and stop them.
type traces struct {
	mu   sync.Mutex
	rows []*fileTrace // the oldest first
}

type fileTrace struct {
	filter engine.TraceFilter
	file   string
	since  time.Time
	stop   context.CancelFunc
}

// add registers a trace. Calling end removes it.
func (t *traces) add(filter engine.TraceFilter, file string, stop context.CancelFunc) (end func(), err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.rows) >= maxTraces {
		return nil, fmt.Errorf("%d file traces are already running: stop one first", maxTraces)
	}
	row := &fileTrace{filter, file, time.Now(), stop}
	t.rows = append(t.rows, row)
	return func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		t.rows = slices.DeleteFunc(t.rows, func(r *fileTrace) bool { return r == row })
	}, nil
}

// ListTraces implements list_traces.
func (h *handlers) ListTraces(context.Context, api.ListTracesRequestObject) (api.ListTracesResponseObject, error) {
	t := &h.traces
	t.mu.Lock()
	defer t.mu.Unlock()
	out := api.ListTraces200JSONResponse{}
	for _, r := range t.rows {
		out = append(out, api.RunningTrace{ClientId: r.filter.ClientID, Topic: r.filter.Topic, File: r.file, Since: r.since})
	}
	return out, nil
}

// StopTraces implements stop_traces.
func (h *handlers) StopTraces(_ context.Context, request api.StopTracesRequestObject) (api.StopTracesResponseObject, error) {
	var want engine.TraceFilter
	if p := request.Params.ClientId; p != nil {
		want.ClientID = *p
	}
	if p := request.Params.Topic; p != nil {
		want.Topic = *p
	}
	t := &h.traces
	t.mu.Lock()
	defer t.mu.Unlock()
	count := 0
	t.rows = slices.DeleteFunc(t.rows, func(r *fileTrace) bool {
		if r.filter != want {
			return false
		}
		r.stop()
		count++
		return true
	})
	if count == 0 {
		return api.StopTraces404JSONResponse{Message: "no such trace"}, nil
	}
	return api.StopTraces200JSONResponse{Count: count}, nil
}
