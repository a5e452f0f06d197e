package control

import (
	"bytes"
	"context"
	"errors"
	"time"

	api "github.com/lacewing-mqtt/lacewing/gen/node"
	"github.com/lacewing-mqtt/lacewing/plugins/recon"
)

var errNoRecon = errors.New("the plugin recon is not active")

func (h *handlers) recon() (*recon.Recon, error) {
	p, ok := h.o.Plugins().Running("recon")
	if !ok {
		return nil, errNoRecon
	}
	r, ok := p.(*recon.Recon)
	if !ok {
		return nil, errNoRecon
	}
	return r, nil
}

// Vm implements vm.
func (h *handlers) Vm(context.Context, api.VmRequestObject) (api.VmResponseObject, error) {
	r, err := h.recon()
	if err != nil {
		return api.Vm409JSONResponse{RefusedJSONResponse: refused(err)}, nil
	}
	m, s := r.Memory(), r.Scheduler()
	var out api.Vm200JSONResponse
	out.Memory.Process = int64(h.o.Node.Memory())
	out.Memory.Used, out.Memory.Heap, out.Memory.Stacks = int64(m.Used), int64(m.Heap), int64(m.Stacks)
	out.Memory.Released, out.Memory.Total, out.Memory.Objects = int64(m.Released), int64(m.Total), int64(m.Objects)
	out.Memory.NextCollect, out.Memory.Collections = int64(m.NextCollect), int64(m.Collections)
	out.Memory.PauseSeconds = m.PauseTotal.Seconds()
	if !m.LastCollected.IsZero() {
		out.Memory.LastCollected = &m.LastCollected
	}
	out.Scheduler.Goroutines, out.Scheduler.Threads, out.Scheduler.Processors = s.Goroutines, s.Threads, s.Processors
	out.Scheduler.LatencyP50Seconds, out.Scheduler.LatencyP99Seconds = s.LatencyP50.Seconds(), s.LatencyP99.Seconds()
	return out, nil
}

// VmCollect implements vm_collect.
func (h *handlers) VmCollect(context.Context, api.VmCollectRequestObject) (api.VmCollectResponseObject, error) {
	r, err := h.recon()
	if err != nil {
		return api.VmCollect409JSONResponse{RefusedJSONResponse: refused(err)}, nil
	}
	return api.VmCollect200JSONResponse{FreedBytes: r.Collect()}, nil
}

// VmProfile implements vm_profile.
func (h *handlers) VmProfile(ctx context.Context, request api.VmProfileRequestObject) (api.VmProfileResponseObject, error) {
	r, err := h.recon()
	if err == nil {
		length, debug := 10*time.Second, 0
		if s := request.Params.Seconds; s != nil {
			length = time.Duration(*s) * time.Second
		}
		if d := request.Params.Debug; d != nil {
			debug = *d
		}
		var text bytes.Buffer // a profile that fails half way is a refusal and no half answer
		if err = r.Profile(ctx, &text, string(request.Name), length, debug); err == nil {
			return api.VmProfile200ApplicationoctetStreamResponse{Body: &text, ContentLength: int64(text.Len())}, nil
		}
	}
	return api.VmProfile409JSONResponse{RefusedJSONResponse: refused(err)}, nil
}
