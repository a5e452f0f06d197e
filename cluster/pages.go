package cluster

import (
	"context"
	"net/http"

	"github.com/lacewing-mqtt/lacewing/cluster/registry"
	api "github.com/lacewing-mqtt/lacewing/gen/node"
)

// CallPages implements [registry.PageCalls].
func (h homeCalls) CallPages(ctx context.Context, home string, request []byte) ([]byte, error) {
	var answer []byte
	err := h.call(home, &answer, func(cl *api.APIClient) (*http.Response, error) {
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

var _ registry.PageCalls = homeCalls{}
