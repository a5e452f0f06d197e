// Package control answers the node's own API: what operators need and neither
// documented API has, and what the members of a cluster ask each other. It turns
// requests of the generated server into calls of the node's parts, and what these
// return into answers. It decides nothing.
package control

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/cluster"
	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine"
	api "github.com/lacewing-mqtt/lacewing/gen/node"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/peer"
	"github.com/lacewing-mqtt/lacewing/openapi"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// Path is where the API is mounted on the listeners that serve it.
const Path = cluster.APIPath

// Timeout is how long a call may take, traces left out: a processor profile takes up to
// a minute.
const Timeout = 90 * time.Second

// Options are what the API is over. Functions are asked in each call: the other members
// call from the moment on that metadata are exchanged, when the rest is still being made.
type Options struct {
	Node     Node
	Members  Members
	Importer Importer
	Logger   *slog.Logger

	Engine  func() *engine.Engine
	Store   func() *raftstore.Store
	Plugins func() *plugins.Set
	Service func() *admin.Service
	Cluster func() *cluster.Cluster // is asked in calls of members only
	// Homes is the registry of clients, or why it cannot be asked yet.
	Homes func() (*cluster.Registry, error)
	// Asked is this node for the others, or why it cannot be asked yet.
	Asked func() (admin.Node, error)
	// Closing is closed when the node stops: no answer goes on then.
	Closing <-chan struct{}
}

// Node is what only the node as a whole can say and do.
type Node interface {
	Status() api.NodeStatus
	// Memory is what the process has of it, in bytes; 0 where that is unknown.
	Memory() uint64
	Config() *config.Config
	// Effective waits a moment until all that is stored is in effect, and reports
	// whether it is.
	Effective(ctx context.Context) bool
	// Reload reads files again, those of all parts when none is named, and says which.
	Reload(ctx context.Context, what ...string) ([]string, error)
	// ACLFile describes the ACL file in use.
	ACLFile() api.AclFile
	// Refresh puts into effect what a restore has brought.
	Refresh(ctx context.Context) error
	// StopListener and RestartListener fail with ErrNoListener for one that there is not.
	StopListener(name string) error
	RestartListener(name string) error
}

// ErrNoListener is within the error for a listener that is not open, or not configured.
var ErrNoListener = errors.New("no such MQTT listener")

// Members is the node's place in its cluster. Each change is in effect when it returns.
type Members interface {
	Status() (api.ClusterStatus, error)
	Join(ctx context.Context, address string, force bool) error
	Leave(ctx context.Context, now bool) error
	ForceLeave(ctx context.Context, name string) error
	Recover(ctx context.Context, force bool) error
	Drain() error
	StopDrain()
}

// handlers are the API.
type handlers struct {
	o              Options
	*peer.Handlers // what the other nodes ask for both documented APIs
	traces         traces
}

var _ api.StrictServerInterface = (*handlers)(nil)

// spec is shared by the nodes of a process, and only read.
var spec = sync.OnceValues(api.GetSpec)

// New serves the API below [Path]. Who may call it is decided before it: it checks no
// credentials.
func New(o Options) http.Handler {
	h := &handlers{o: o, Handlers: &peer.Handlers{Node: o.Asked, Sync: func(ctx context.Context) bool { return o.Store().Sync(ctx) }}}
	operations := peer.NewRouter(h, Path, writeFailure, h.Failures)
	checked := openapi.Check(spec, false, operations, writeFailure) // the only large body is a file
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		// A request is over when its connection cannot be read any more: the deadline for
		// bodies would end a profile or a trace in the middle.
		if err := http.NewResponseController(w).SetReadDeadline(time.Now().Add(Timeout)); err != nil && !errors.Is(err, http.ErrNotSupported) {
			return // the connection is gone
		}
		// What members ask each other is for them alone, and they ask nothing else.
		if _, member := cluster.PeerOf(r.Context()); member != strings.HasPrefix(r.URL.Path, Path+"/peer/") {
			writeFailure(w, http.StatusNotFound, "no such call")
			return
		} else if member {
			r.Body = http.MaxBytesReader(w, r.Body, maxCommand)
		} else if strings.HasPrefix(r.URL.Path, Path+"/import/") {
			r.Body = http.MaxBytesReader(w, r.Body, MaxImport)
		}
		if r.URL.Path == Path+"/openapi.json" && r.Method == http.MethodGet {
			doc, err := spec()
			if err != nil {
				writeFailure(w, http.StatusInternalServerError, "load the OpenAPI document: "+err.Error())
				return
			}
			w.Header().Set("Content-Type", "application/json")
			_ = json.NewEncoder(w).Encode(doc) // a caller that is gone cannot be told
			return
		}
		checked.ServeHTTP(w, r)
	})
}

// writeFailure answers in the form of the document.
func writeFailure(w http.ResponseWriter, status int, message string) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(api.Failure{Message: message}) // a caller that is gone cannot be told
}

// refused answers with the reason why something was not done.
func refused(err error) api.RefusedJSONResponse { return api.RefusedJSONResponse{Message: err.Error()} }

// latest has everything that was stored before the call be in effect, or notes that
// the answer may be without.
func (h *handlers) latest(ctx context.Context) {
	h.Latest(ctx)
	if !h.o.Node.Effective(ctx) {
		admin.NoteStale(ctx)
	}
}
