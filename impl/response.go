package impl

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/getkin/kin-openapi/openapi3"

	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/internal/membudget"
)

// This file keeps the pages of all lists within the memory limit. A large page has a reservation from before it is built until its caller
// has read it. A page of rows waits for that reservation. A page of messages is shorter without one, so it never waits.

const (
	// rowCost is the memory for one row of a list: its values, their form in the API, and their encoding.
	rowCost = 4 << 10
	// rowPayload is where the lists of queued and delayed messages cut a payload off.
	rowPayload = 64 << 10
	// pageCopies is the memory for building a page of messages, relative to the bytes of those messages.
	pageCopies = 4
	// writeStep is how much a caller has to read within stallTimeout, while other requests wait for the memory of its response.
	writeStep    = 64 << 10
	stallTimeout = 3 * time.Second
)

// paging describes the pages of an operation that returns a list.
type paging struct {
	size        *openapi3.Parameter // limits the rows; nil for other operations
	hasPayloads bool                // each row can have up to rowPayload bytes of a message
	endsAtBytes bool                // the operation has the parameter max_payload, and calls admin.PageBytes
}

func pagingOf(o *openapi3.Operation) (p paging) {
	find := func(name string) *openapi3.Parameter {
		return o.Parameters.GetByInAndName(openapi3.ParameterInQuery, name)
	}
	p.size, p.endsAtBytes = cmp.Or(find("limit"), find("_limit"), find("page_size")), find("max_payload") != nil
	if ok := o.Responses.Status(http.StatusOK); p.size != nil && ok != nil {
		if media := ok.Value.Content.Get("application/json"); media != nil && media.Schema != nil {
			for _, field := range media.Schema.Value.Properties {
				p.hasPayloads = p.hasPayloads || field.Value.Items != nil && field.Value.Items.Value.Properties["payload"] != nil
			}
		}
	}
	return p
}

// estimatePage returns the memory for the largest page that r can get. r has not been validated.
func (s *Server) estimatePage(p paging, r *http.Request) int64 {
	rows := max(s.o.Admin.Cluster.MaxRows(), admin.MaxRowLimit)
	if requested, err := strconv.Atoi(r.URL.Query().Get(p.size.Name)); err == nil && requested > 0 {
		rows = min(rows, requested)
	} else if usual, ok := p.size.Schema.Value.Default.(float64); ok {
		rows = min(rows, int(usual))
	}
	bytes := rowCost * int64(rows)
	if p.hasPayloads {
		bytes += pageCopies * min(rowPayload*int64(rows), admin.MaxPageBytes)
	}
	return bytes
}

// withinMemory serves the pages of a list within the budget for responses. One page takes at most half of it, so that one slow caller
// delays nobody.
func (s *Server) withinMemory(c call, next http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		out, most := &pageWriter{ResponseWriter: w}, membudget.Size()/2
		defer out.reserved.Release()
		if c.op.paging.endsAtBytes {
			r = r.WithContext(admin.WithPageBytes(r.Context(), func() int {
				bytes := min(admin.MaxPageBytes, most/pageCopies)
				if out.reserved.IsEmpty() {
					out.reserved = membudget.Responses.TryReserve(pageCopies * bytes)
				}
				if out.reserved.IsEmpty() {
					return admin.MinPageBytes
				}
				return max(int(bytes), admin.MinPageBytes)
			}, out.reserved.Release))
		} else if bytes := s.estimatePage(c.op.paging, r); bytes > membudget.Small {
			ctx, cancel := context.WithTimeout(r.Context(), maxQueueWait)
			defer cancel()
			var err error
			if out.reserved, err = membudget.Responses.Reserve(ctx, min(bytes, most)); err != nil {
				s.refuse(w, c.api, errOverloaded)
				return
			}
		}
		next(out, r)
	}
}

// pageWriter writes a response that may have a reservation.
type pageWriter struct {
	http.ResponseWriter
	reserved membudget.Reservation
}

// Write implements [http.ResponseWriter]. p is the whole page, so the memory for building it is free again.
func (w *pageWriter) Write(p []byte) (n int, err error) {
	w.reserved.Shrink(int64(cap(p)))
	if w.reserved.IsEmpty() || len(p) <= writeStep {
		return w.ResponseWriter.Write(p)
	}
	progress, done := make(chan struct{}, 1), make(chan struct{})
	go func() {
		defer close(done)
		w.interruptIfStalled(progress)
	}()
	defer func() {
		close(progress)
		<-done // the connection's next request must not be interrupted
	}()
	for step := range slices.Chunk(p, writeStep) {
		written, err := w.ResponseWriter.Write(step)
		if n += written; err != nil {
			return n, err
		}
		progress <- struct{}{}
	}
	return n, nil
}

// interruptIfStalled fails the write of a caller that does not read while other requests wait for memory. It returns when progress is closed.
func (w *pageWriter) interruptIfStalled(progress <-chan struct{}) {
	for isWriting := true; isWriting; {
		select {
		case _, isWriting = <-progress:
		case <-time.After(stallTimeout):
			if waiting, _ := membudget.Responses.Stats(); waiting > 0 {
				_ = http.NewResponseController(w.ResponseWriter).SetWriteDeadline(time.Now()) // only test writers lack deadlines
			}
		}
	}
}

// Unwrap gives [http.ResponseController] access to the underlying writer.
func (w *pageWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }
