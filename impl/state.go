package impl

import (
	"cmp"
	"context"
	"net/http"

	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/internal/caller"
	"github.com/lacewing-mqtt/lacewing/internal/gate"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// checkState returns an error if the node may not serve an operation over HTTP now. op is nil for an unknown path.
//
// A node that cannot confirm its metadata may accept a revoked credential. It therefore serves only logins and what a viewer may read,
// and marks the response as stale.
func (s *Server) checkState(w http.ResponseWriter, r *http.Request, op *operation, syncStore func(context.Context) bool) error {
	isHealth := op != nil && op.health
	if err := s.o.Gate.Check(gate.API); err != nil && !isHealth {
		return &admin.Error{Kind: admin.Retryable, Code: admin.Unavailable, Message: err.Error()}
	} else if err != nil {
		w.Header().Set(staleHeader, "true")
		return nil
	}
	ctx, cancel := context.WithTimeout(r.Context(), s.timeout)
	defer cancel()
	confirm := func(ctx context.Context) bool { return s.catchUp(ctx, syncStore) }
	isHarmless := op == nil || isHealth || op.role == noRole || op.role == anyRole || (op.safe && op.role == caller.Viewer)
	switch {
	case isHarmless && !confirm(ctx):
		w.Header().Set(staleHeader, "true")
	case !isHarmless && !admin.CatchUp(ctx, confirm): // that outlasts an election
		return admin.StoreError(cmp.Or(s.o.Admin.Cluster.Store.WriteErr(), raftstore.ErrNoLeader))
	}
	return nil
}

// isUnconfirmed reports whether checkState could not confirm the metadata for a response.
func isUnconfirmed(w http.ResponseWriter) bool { return w.Header().Get(staleHeader) != "" }
