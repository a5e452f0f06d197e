package cluster

import (
	"context"
	"errors"
	"net/http"

	"github.com/lacewing-mqtt/lacewing/engine"
	api "github.com/lacewing-mqtt/lacewing/gen/node"
)

// PagesLevel is the feature level from which nodes copy page files, and sessions move with their pages.
const PagesLevel = 9

// CallPages implements [engine.PageHomes].
func (r *Registry) CallPages(ctx context.Context, home string, request []byte) ([]byte, error) {
	calls, ok := r.o.Calls.(homeCalls)
	if !ok {
		return nil, errors.ErrUnsupported
	}
	var answer []byte
	err := calls.call(home, &answer, func(cl *api.APIClient) (*http.Response, error) {
		return cl.PeerPages(ctx, api.PeerPagesRequest{Request: request})
	})
	return answer, err
}

// CopiesBytes returns the disk space of the copies that this node stores for other nodes.
func (r *Replicator) CopiesBytes() (total int64) {
	for _, s := range r.copies.Status() {
		if !s.Own {
			total += s.DiskBytes
		}
	}
	return total
}

var _ engine.PageHomes = (*Registry)(nil)
