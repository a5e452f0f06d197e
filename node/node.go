package node

import (
	"cmp"
	"context"
	"errors"
	"io"
	"log/slog"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/cluster"
	"github.com/lacewing-mqtt/lacewing/cluster/registry"
	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/store"
	"github.com/lacewing-mqtt/lacewing/engine/transport"
	"github.com/lacewing-mqtt/lacewing/impl/services"
	"github.com/lacewing-mqtt/lacewing/internal/configured"
	"github.com/lacewing-mqtt/lacewing/internal/gate"
	"github.com/lacewing-mqtt/lacewing/node/internal/autotls"
	"github.com/lacewing-mqtt/lacewing/node/internal/certs"
	"github.com/lacewing-mqtt/lacewing/node/internal/datadir"
	"github.com/lacewing-mqtt/lacewing/node/internal/enforce"
	"github.com/lacewing-mqtt/lacewing/node/internal/host"
	"github.com/lacewing-mqtt/lacewing/node/internal/listen"
	"github.com/lacewing-mqtt/lacewing/node/internal/logging"
	"github.com/lacewing-mqtt/lacewing/node/internal/startup"
	"github.com/lacewing-mqtt/lacewing/node/internal/storelimit"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// Compatible lists the EMQ releases whose APIs a node implements.
const Compatible = "2.3.11, 3.0.1"

// Options configure [Start]. The zero value starts a node with the default for every key.
type Options struct {
	// Config is the loaded configuration. If it is nil, Settings are applied to the defaults.
	Config *config.Config
	// Settings maps configuration keys to values, for programs that have no configuration file.
	Settings map[string]string
	// Load reloads the configuration. If it is nil, the configuration cannot be reloaded.
	Load func() (*config.Config, error)
	// ConfigFile is the file that the reloader plugin watches, or "" for none.
	ConfigFile string
	// Output receives the log in the configured format. The default is standard output. The node writes to it from a
	// separate goroutine through a bounded buffer, so a writer that blocks or fails only loses lines.
	Output io.Writer
	// Logger, if set, replaces Output. Its handler is called directly, also from event loops, and must not block.
	Logger *slog.Logger
	// Release is the Lacewing version that the node reports.
	Release string
	// Plugins are additional plugins. They start after the built-in ones and before the HTTP listeners. If Config is
	// set, it must have been loaded with Table(Plugins...). A plugin replaces the built-in plugin of the same name,
	// except for reloader, statsd, management and dashboard.
	Plugins []plugins.Descriptor
	// IsEmbedded says that the program has clients of its own, so the node is of use without a listener.
	IsEmbedded bool
	// StoreOptions, if set, can change the options of the message store. It is meant for tests.
	StoreOptions func(*store.Options)
	// WrapHTTP, if set, wraps the handlers of the HTTP listeners and of the control socket. It is meant for tests.
	WrapHTTP func(http.Handler) http.Handler
	// Sockets, if set, replaces the operating system's network for the cluster, bridges, the MQTT and HTTP listeners and the control socket.
	// It is meant for simulations.
	Sockets cluster.Sockets
	// FS, if set, replaces the file system of the message stores and of the disk probe. It is meant for simulations.
	FS store.FS
	// ClockOffset, if set, returns how far the system clock of a cluster member appears to be ahead. It is meant for simulations.
	ClockOffset func() time.Duration
}

// Limits are the resources that the machine, the container and the supervisor allow the process.
type Limits = host.Limits

// Listening describes an open listener by its Name, such as "mqtt:tcp external", and its bound Address.
type Listening = listen.Listening

// Node is a running broker. Its methods are safe for concurrent use.
type Node struct {
	lifecycle

	name        string // node.name
	release     string
	limits      Limits // as they were at the start
	data        datadir.Dir
	sockets     cluster.Sockets      // Options.Sockets
	clockOffset func() time.Duration // Options.ClockOffset
	fs          store.FS             // Options.FS
	isEmbedded  bool                 // Options.IsEmbedded
	layers      *configLayers
	conf        configState
	takeover    *takeover
	logging     *logging.Loggers
	log         *slog.Logger

	memoryLimit host.MemoryLimit // released by Close

	meta    *raftstore.Store // replicated metadata
	journal journal          // persisted sessions and messages

	credentials *configured.Record // nil with the defaults of EMQ or EMQX

	engine    *engine.Engine
	driver    *transport.Driver
	listeners *listen.Set
	access    *enforce.Enforcer
	crls      certs.CRLs
	acme      *autotls.Manager // nil unless acme.domains is set
	gate      gate.Gate
	plugins   *plugins.Set

	cluster     *cluster.Cluster    // nil if cluster.listen = off
	registry    *registry.Registry  // likewise
	clusterTLS  *certs.Bundle       // nil if cluster traffic does not use TLS
	home        *cluster.Home       // nil if cluster is
	replicator  *cluster.Replicator // likewise
	replacement replacement
	drain       *cluster.Drain // likewise

	literalCookie string // see findLiteralCookie
	isConfined    bool   // see clusterAddress

	mgmt           management
	monitor        *host.Monitor
	memory         *host.MemoryGuard
	ownDescriptors atomic.Int64 // the descriptors that no client was using at the start
	startMemory    uint64       // the memory limit at the start; 0 if unknown
	queueMemory    int64        // the value of store.queue_memory
	storeLimit     *storelimit.Limit
	liveness       liveness

	closedListeners closedListeners
}

// Start starts a node and returns when all of its listeners accept connections. The caller must end it with
// [Node.Run] or [Node.Close]. Errors that an operator can fix are of type *[StartError].
//
// Until it is closed, the node may lower the memory limit of the Go runtime, and rules that use jq start the program's
// executable as worker processes. docs/guides/embedding.md lists all effects on the process.
func Start(ctx context.Context, o Options) (*Node, error) {
	if o.Config == nil {
		var err error
		if o.Config, err = loadSettings(o.Settings, o.Plugins...); err != nil {
			return nil, &StartError{What: "invalid configuration", Err: err, Code: ExitConfig}
		}
	}
	data := datadir.Dir{Path: o.Config.String("node.data_dir")}
	literalCookie := findLiteralCookie(o.Config)
	given := o
	o, err := o.withSecrets(literalCookie)
	if err != nil {
		return nil, &StartError{What: "invalid configuration", Err: err, Code: ExitConfig}
	}
	n := &Node{
		name: o.Config.String("node.name"), release: cmp.Or(o.Release, "dev"), limits: host.ReadLimits(),
		data: data, literalCookie: literalCookie, conf: configState{load: o.Load, file: o.ConfigFile},
		logging: logging.New(o.Config, o.Logger, o.Output), sockets: o.Sockets, fs: o.FS, clockOffset: o.ClockOffset,
	}
	n.log = n.logging.Log.With("node", n.name)
	n.mgmt.wrap, n.isEmbedded = o.WrapHTTP, o.IsEmbedded
	hooks := pluginHooks{dataDir: data.Path, watchedFiles: n.watchedFiles, pushedMetrics: n.pushedMetrics, newHTTP: n.newHTTPPlugin}
	n.layers = &configLayers{node: n.name, data: data, log: n.log, always: n.logging.Always, plugins: describePlugins(o.Plugins, hooks)}
	n.layers.setLoaded(o.Config)
	n.takeover = newTakeover(n.layers, &n.gate, &n.lifecycle)
	n.begin(ctx)

	n.supervisor = host.NewNotifier()
	defer n.supervisor.Close()
	defer n.supervisor.Starting(host.ProcessCPUTime)()

	if err := n.start(ctx, directoryOf(given.Config).Settings(), o.StoreOptions); errors.Is(err, cluster.ErrReset) {
		if err := n.Close(context.WithoutCancel(ctx)); err != nil {
			return nil, err
		}
		return Start(ctx, given)
	} else if err != nil {
		if ctx.Err() != nil && errors.Is(err, context.Canceled) { // a shutdown that was asked for is not a failure
			err = &StartError{What: "the node was stopped before it had finished starting", Code: ExitOK}
		}
		return nil, errors.Join(host.ExplainSandbox(err), n.Close(context.WithoutCancel(ctx)))
	}
	return n, nil
}

func loadSettings(settings map[string]string, extra ...plugins.Descriptor) (*config.Config, error) {
	var set []string
	for _, key := range sortedKeys(settings) {
		set = append(set, key+"="+settings[key])
	}
	return config.Load(Table(extra...), config.LoadOptions{Set: set})
}

// Services returns the management operations.
func (n *Node) Services() *services.Set { return n.mgmt.services }

// Engine returns the node's MQTT engine.
func (n *Node) Engine() *engine.Engine { return n.engine }

// Store returns the replicated metadata store.
func (n *Node) Store() *raftstore.Store { return n.meta }

// Plugins returns the node's plugins.
func (n *Node) Plugins() *plugins.Set { return n.plugins }

// Name returns the value of node.name.
func (n *Node) Name() string { return n.name }

// hostOf returns the part of a node's name after the "@".
func hostOf(name string) string {
	_, host, _ := strings.Cut(name, "@")
	return host
}

func sortedKeys[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }

// Exit codes of the command. They tell a supervisor whether a restart may help.
const (
	ExitOK     = startup.ExitOK     // 0: graceful shutdown
	ExitFault  = startup.ExitFault  // 1: a failure at run time, or any error that has no other code
	ExitUsage  = startup.ExitUsage  // 2: invalid command line
	ExitConfig = startup.ExitConfig // 3: invalid configuration, ACL file or certificate
	ExitListen = startup.ExitListen // 4: a listener could not bind its address
	ExitData   = startup.ExitData   // 5: the data directory is not writable, is in use, or has a newer format
	ExitForced = startup.ExitForced // 6: ended by a second signal, or the shutdown timed out
)

// StartError explains to an operator why a node cannot start. Its field What is a one-line description, Err is the
// cause or nil, and Code is the exit code.
type StartError = startup.Error

// ExitCode returns the exit code of the command for err.
func ExitCode(err error) int {
	if err == nil {
		return ExitOK
	}
	if e, ok := errors.AsType[*StartError](err); ok {
		return e.Code
	}
	return ExitFault
}

// asStartError wraps err in a StartError unless it contains one.
func asStartError(err error) error {
	if _, ok := errors.AsType[*StartError](err); ok {
		return err
	}
	return &StartError{What: "the node cannot start", Err: err, Code: ExitConfig}
}

// IsInImage reports whether the process runs in Lacewing's container image.
func IsInImage() bool { return host.IsInImage() }
