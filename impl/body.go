package impl

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"unsafe"

	"github.com/lacewing-mqtt/lacewing/internal/membudget"
	"github.com/lacewing-mqtt/lacewing/internal/textfile"
)

// This file reads request bodies within the memory limit, following the rule of package membudget.

const (
	// smallBody is how much of a body is read without a reservation.
	smallBody = 64 << 10
	// bodyCopies is how often the bytes of a body are in memory at once, for example as text, as strings and as payloads.
	bodyCopies = 3
)

// requestCost covers the decoded body, the handler's form of it, and the errors of the validator.
var requestCost = membudget.JSONCost{Value: 128, Container: 640}

// reserve waits for memory, which the request keeps until its handler has returned. The error is errOverloaded.
func reserve(r *http.Request, budget *membudget.Budget, bytes int64) error {
	ctx, cancel := context.WithTimeout(r.Context(), maxQueueWait)
	defer cancel()
	reservation, err := budget.Reserve(ctx, bytes)
	if err != nil {
		return errOverloaded
	}
	c := callOf(r)
	c.reserved = append(c.reserved, reservation)
	return nil
}

func (c *call) releaseMemory() {
	for i := range c.reserved {
		c.reserved[i].Release()
	}
}

// reserveText reserves memory for the bytes of a body, which has at most limit bytes.
func reserveText(r *http.Request, budget *membudget.Budget, limit int64) error {
	if r.ContentLength >= 0 {
		limit = r.ContentLength
	}
	if limit <= smallBody {
		return nil
	}
	return reserve(r, budget, bodyCopies*limit)
}

// reserveValues reserves memory for decoding a JSON body. If it can never fit, the error is a rejection with the given status.
func reserveValues(r *http.Request, body []byte, status int) error {
	values := requestCost.Of(viewAsString(body))
	switch bytes := values + bodyCopies*int64(len(body)); {
	case values > membudget.Ceiling():
		return &rejection{status, fmt.Sprintf("the request body has too many values: they need more than %d MB, which is a quarter of the node's memory limit; split the request",
			membudget.Ceiling()>>20)}
	case bytes > membudget.Small:
		return reserve(r, membudget.Requests, bytes)
	}
	return nil
}

// viewAsString returns b without copying it. Neither the result nor a part of it may be kept.
func viewAsString(b []byte) string { return unsafe.String(unsafe.SliceData(b), len(b)) }

// readText reads the body of r, which has at most limit bytes. Its errors include errOverloaded and *http.MaxBytesError.
func readText(w http.ResponseWriter, r *http.Request, budget *membudget.Budget, limit int64) ([]byte, error) {
	if r.Body == nil || r.ContentLength == 0 {
		return nil, nil
	}
	source := http.MaxBytesReader(w, r.Body, limit)
	if r.ContentLength > limit {
		return nil, &http.MaxBytesError{Limit: limit}
	}
	// A caller that has only announced a large body, or that sends a small one in chunks, needs no reservation.
	body := bytes.NewBuffer(make([]byte, 0, min(r.ContentLength, smallBody)+bytes.MinRead))
	n, err := body.ReadFrom(io.LimitReader(source, smallBody))
	if err == nil && n == smallBody {
		if err = reserveText(r, budget, limit); err == nil {
			body.Grow(int(max(r.ContentLength-n, 0)) + bytes.MinRead)
			_, err = body.ReadFrom(source)
		}
	}
	return textfile.TrimBOM(body.Bytes()), err
}

// readBody reads the body of a request for an API of EMQ or EMQX, and reserves the memory for decoding it.
func (s *Server) readBody(op *operation, w http.ResponseWriter, r *http.Request) ([]byte, error) {
	budget := membudget.Bodies
	if op.upload {
		budget = membudget.Uploads
	}
	body, err := readText(w, r, budget, s.bodyLimit(op))
	if err != nil {
		w.Header().Set("Connection", "close")
		if _, large := errors.AsType[*http.MaxBytesError](err); large {
			return nil, &rejection{status: http.StatusRequestEntityTooLarge}
		} else if err != errOverloaded {
			err = &rejection{status: http.StatusRequestTimeout}
		}
		return nil, err
	}
	_ = http.NewResponseController(w).SetReadDeadline(noDeadline) // only test writers lack deadlines
	if op.body == nil {
		return body, nil
	}
	return body, reserveValues(r, body, http.StatusRequestEntityTooLarge)
}
