// Package imports is the server side of lacewing migrate. It takes over the settings and the data of another broker, and
// reports where the result would admit more clients than that broker did.
//
// Most of its tests need a whole node, and are in migrate.
package imports

import (
	"cmp"
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/config"
	api "github.com/lacewing-mqtt/lacewing/gen/node"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/bridge"
)

// The calls that an import makes to every node. Their names are part of the protocol between nodes.
const (
	askImportStatus admin.Query[struct{}, api.ImportNode]  = "import.status"
	askImportCheck  admin.Query[checkRequest, applyResult] = "import.check"
	askImportSettle admin.Query[applyRequest, applyResult] = "import.settle"
)

const retainerStorageKey = "retainer.storage_type"

// maxListedClients limits how many client IDs an import status lists.
const maxListedClients = 10

// setupTimeout limits an import of settings.
const setupTimeout = 90 * time.Second

// Host is the node that an import configures.
type Host interface {
	// OwnConfig returns the configuration without the imported settings, and StartedConfig the one that the node started with.
	OwnConfig() OwnConfig
	StartedConfig() *config.Config
	// CheckReady returns an error if the node does not accept clients, and CheckWritable if it cannot change the metadata.
	CheckReady() error
	CheckWritable() error
	// FinishSetup is called when the settings and all plugins of an import are in effect.
	FinishSetup(context.Context)
	// CheckConfig returns an error if the node could not start with cfg and the given ACL file.
	CheckConfig(cfg *config.Config, aclFile string) error
	CheckListener(l config.Listener) error
	// AwaitSync waits until the node has all committed metadata.
	AwaitSync(ctx context.Context) error
	// ApplyMetadata puts the stored configuration into effect, and returns why it was rejected.
	ApplyMetadata(ctx context.Context) error
	// OpenListeners opens the configured listeners that are closed, and returns the errors by listener key.
	OpenListeners() map[string]error
	// ListenerOn returns the name of the open listener that uses a port, or "".
	ListenerOn(port string) string
	// WasUnloaded reports whether an operator has unloaded a plugin on this node.
	WasUnloaded(plugin string) bool
}

// Service imports into one node and its cluster. It is safe for concurrent use.
type Service struct {
	cluster *admin.Cluster
	host    Host
	dataDir string
	intake  *intake
	setupMu sync.Mutex // held during Setup

	// applyingUntil is set from the check of an import until its plugins are loaded. In between, only the import opens
	// listeners. It is a deadline, because the importing node may fail.
	applyingUntil atomic.Pointer[time.Time]
}

// New returns a Service, and registers its queries. dataDir is the node's data directory.
func New(c *admin.Cluster, h Host, dataDir string) *Service {
	im := &Service{cluster: c, host: h, dataDir: dataDir, intake: &intake{engine: c.Engine, store: c.Store}}
	askImportStatus.Answer(c.Queries, im.ownStatus)
	askImportCheck.Answer(c.Queries, im.check)
	askImportSettle.Answer(c.Queries, im.apply)
	return im
}

// IsApplying reports whether an import has reserved the opening of listeners for itself.
func (im *Service) IsApplying() bool {
	until := im.applyingUntil.Load()
	return until != nil && time.Now().Before(*until)
}

// Take imports a batch of data, and returns once it is on disk.
func (im *Service) Take(ctx context.Context, b *api.ImportBatch) (api.ImportTallies, error) {
	if err := im.host.CheckReady(); err != nil {
		return nil, err
	}
	return im.intake.take(ctx, b, im.retainsInMemory(), takeOptions{})
}

// retainsInMemory reports whether a restart deletes the retained messages.
func (im *Service) retainsInMemory() bool {
	cfg := im.cluster.Config()
	return cfg.Has(retainerStorageKey) && cfg.String(retainerStorageKey) == "ram"
}

// Status returns the state of the migration on every node.
func (im *Service) Status(ctx context.Context) (api.ImportStatus, error) {
	ctx, absent := admin.WithAbsent(ctx)
	nodes, err := askImportStatus.TellAll(ctx, im.cluster, struct{}{})
	return api.ImportStatus{Nodes: nodes, Silent: append([]string{}, absent.Names()...)}, err
}

func (im *Service) ownStatus(context.Context, struct{}) (api.ImportNode, error) {
	cfg := im.cluster.Config()
	awaited, adopted := im.cluster.Engine.PendingImports(), im.cluster.Engine.Handovers()
	s := api.ImportNode{
		Node: im.cluster.NodeName(), Adopts: im.cluster.Engine.HasPredecessor(), Bridges: []string{},
		AdoptApi: cfg.Has("adopt.api") && cfg.Secret("adopt.api").Reveal() != "",
		Awaited:  len(awaited), Names: append([]string{}, awaited[:min(len(awaited), maxListedClients)]...),
		AdoptedSessions: adopted.Sessions, AdoptedMessages: adopted.Messages, AdoptFailures: adopted.Failed,
	}
	if cfg.Mosquitto() != nil {
		s.MosquittoConf = cmp.Or(cfg.File(), "mosquitto.conf")
	}
	connectors := im.cluster.Plugins.Connectors()
	for _, name := range im.host.OwnConfig().bridges {
		link := api.ImportLink{Name: name, ClientId: bridge.ClientID(cfg, im.cluster.Store, name)}
		for _, c := range connectors {
			if c.Kind == plugins.KindBridge && c.Name == name {
				link.Queued, link.Dropped = c.Queue, c.Dropped
			}
		}
		s.Bridges, s.Links = append(s.Bridges, link.ClientId), append(s.Links, link)
	}
	return s, nil
}
