package engine

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/pagefile"
)

// This file carries the calls between two engines. The pager, streams and claims use them.

// The requests between the pagers of two nodes.
const (
	requestRead   = 'r' // loan and ID of each page; the answer has the place of each, then a page file
	requestHeld   = 'h' // the answer has each loan that is in use, with the IDs of the pages that have been released
	requestStream = 's' // a streamRequest
	requestRival  = 'v' // a rivalRequest
)

const nodeCallTimeout = 10 * time.Second

var errNoPageCalls = errors.New("this node cannot call the pager of another")

// callNode sends a request to the engine of a node, which may be this one.
func (e *Engine) callNode(ctx context.Context, node string, request []byte) ([]byte, error) {
	h, ok := e.homes.registry().(PageHomes)
	switch {
	case !ok:
		return nil, errNoPageCalls
	case node == h.Self():
		return e.Backlog().Serve(ctx, node, request)
	case !e.links.isPeerUp(node):
		return nil, errOriginDown
	}
	ctx, cancel := context.WithTimeout(ctx, nodeCallTimeout)
	defer cancel()
	return h.CallPages(ctx, node, request)
}

// Serve answers a request that the engine with the ID from has made through [PageHomes].
func (k Backlog) Serve(ctx context.Context, from string, request []byte) ([]byte, error) {
	c := pagefile.Fields{Rest: request}
	switch kind := c.Byte(); {
	case kind == requestRival && !k.p.e.halted.Load():
		return k.p.e.homes.serveRival(c.Rest)
	case k.p.store == nil || k.p.e.halted.Load():
		return nil, ErrClosed
	case kind == requestRead:
		return k.p.serveRead(ctx, &c)
	case kind == requestHeld:
		return k.p.serveHeld(ctx, from)
	case kind == requestStream:
		return k.p.e.streams.servePeer(ctx, c.Rest)
	}
	return nil, fmt.Errorf("request for pages: %w", pagefile.ErrFields)
}
