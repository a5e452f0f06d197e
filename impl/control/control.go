// Package control serves the node API (openapi/node.yaml). The API has the operator functions that the EMQ APIs lack,
// and the calls that cluster members make to each other. The handlers only translate between the generated server and
// the node's components.
//
// Its tests need a whole node, and are in ctl, node and conformance/cluster.
package control

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"net/http"
	"time"

	"github.com/lacewing-mqtt/lacewing/cluster"
	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine"
	api "github.com/lacewing-mqtt/lacewing/gen/node"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/peer"
	"github.com/lacewing-mqtt/lacewing/impl/services"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// Path is the URL prefix of the node API.
const Path = cluster.APIPath

// Timeout limits the duration of a call, except for traces and membership changes. It allows for a CPU profile of one minute.
const Timeout = 90 * time.Second

// Options are the components behind the API. Most are functions that are called for each request, because other members
// start calling while this node is still being assembled.
type Options struct {
	Node    Node
	Members Members
	Logger  *slog.Logger

	Engine   func() *engine.Engine
	Store    func() *raftstore.Store
	Plugins  func() *plugins.Set
	Services func() *services.Set
	Cluster  func() *cluster.Cluster // only used for calls from other members
	// Asked returns the local node for management calls from other members, or an error if it is starting or stopping.
	Asked func() (admin.Node, error)
	// Queried is Asked for the named query.
	Queried func(query string) (admin.Node, error)
	// Closing is closed when the node stops, which ends streaming responses.
	Closing <-chan struct{}
}

// Node has the operations that concern the node as a whole.
type Node interface {
	Status() api.NodeStatus
	// Memory returns the resident size of the process in bytes, or 0 if it is unknown.
	Memory() uint64
	// CopiesBytes returns the disk space of the copies that the node stores for other nodes.
	CopiesBytes() int64
	Config() *config.Config
	// Effective waits briefly until all stored changes are applied, and reports whether they are.
	Effective(ctx context.Context) bool
	// Reload reloads the named files, or the default set if none is named, and returns those it reloaded.
	Reload(ctx context.Context, what ...string) ([]string, error)
	// ReplaceCertificates orders the certificates of acme.domains with new keys, after revoking the current ones if asked.
	ReplaceCertificates(ctx context.Context, revoke bool) error
	// EditedConfigFile returns the configuration file if it differs from the version in use, and "" otherwise.
	EditedConfigFile() string
	// ACLFile describes the ACL file in use.
	ACLFile() api.AclFile
	// Pending returns the settings that a restart would change, by key.
	Pending() map[string]config.Change
	// StopListener and RestartListener return ErrNoListener for an unknown listener.
	StopListener(name string) error
	RestartListener(name string) error
}

// ErrNoListener is wrapped by errors about a listener that is not open or not configured.
var ErrNoListener = errors.New("no such MQTT listener")

// Members manages the node's cluster membership. Each change has taken effect when its method returns.
type Members interface {
	Status() (api.ClusterStatus, error)
	// ConfirmedStatus is like Status, but calls the other nodes before it says that this node is safe to stop.
	ConfirmedStatus(ctx context.Context) (api.ClusterStatus, error)
	Join(ctx context.Context, address string, force bool) error
	Leave(ctx context.Context, now bool) error
	ForceLeave(ctx context.Context, name string) error
	Recover(ctx context.Context, force bool) error
	UndoRecovery(ctx context.Context) error
	Standalone(ctx context.Context) error
	Drain(ctx context.Context, force bool) error
	StopDrain()
}

// handlers implements the generated server interface.
type handlers struct {
	o              Options
	*peer.Handlers // management calls from other nodes
	traces         traces
}

var _ api.StrictServerInterface = (*handlers)(nil)

// New returns the handler of the API under [Path]. The caller must authenticate, limit and validate requests first.
func New(o Options) http.Handler {
	h := &handlers{o: o, Handlers: &peer.Handlers{Node: o.Asked, Queried: o.Queried, Sync: func(ctx context.Context) bool { return o.Store().Sync(ctx) }}}
	return peer.NewRouter(h, Path, writeFailure, h.Failures)
}

// writeFailure writes an error response in the API's format.
func writeFailure(w http.ResponseWriter, status int, message string) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(api.Failure{Message: message}) // the client may have disconnected
}

// refused converts an error to a 409 response.
func refused(err error) api.RefusedJSONResponse { return api.RefusedJSONResponse{Message: err.Error()} }

// latest waits until all changes stored before the request are applied, or marks the response as stale.
func (h *handlers) latest(ctx context.Context) {
	h.Latest(ctx)
	if !h.o.Node.Effective(ctx) {
		admin.NoteStale(ctx)
	}
}
