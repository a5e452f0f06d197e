package node

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	api "github.com/lacewing-mqtt/lacewing/gen/node"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/control"
	"github.com/lacewing-mqtt/lacewing/impl/intake"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/bridge"
)

// The calls that the importer makes to every node. Their names are part of the protocol between nodes.
const (
	askImportStatus admin.Query[struct{}, api.ImportNode]  = "import.status"
	askImportCheck  admin.Query[checkRequest, applyResult] = "import.check"
	askImportSettle admin.Query[applyRequest, applyResult] = "import.settle"
)

const retainerStorageKey = "retainer.storage_type"

// importRevision tells lacewing migrate that this node reports the settings that make it more permissive than the
// source.
const importRevision = 2

// maxListedClients limits how many client IDs an import status lists.
const maxListedClients = 10

// importer is the server side of lacewing migrate.
type importer struct {
	n       *Node
	intake  *intake.Intake
	setupMu sync.Mutex // held during Setup

	// applyingUntil is set from the check of an import until its plugins are loaded. In between, only the importer opens
	// listeners. It is a deadline, because the importing node may fail.
	applyingUntil atomic.Pointer[time.Time]
}

var _ control.Importer = (*importer)(nil)

// start registers the importer's calls. It runs before the node serves any request.
func (im *importer) start(n *Node, q admin.Queries) {
	im.n, im.intake = n, intake.New(n.engine, n.meta)
	askImportStatus.Answer(q, im.ownStatus)
	askImportCheck.Answer(q, im.check)
	askImportSettle.Answer(q, im.apply)
}

func (im *importer) isApplying() bool {
	until := im.applyingUntil.Load()
	return until != nil && time.Now().Before(*until)
}

// Take implements control.Importer.
func (im *importer) Take(ctx context.Context, b *api.ImportBatch) (api.ImportTallies, error) {
	if err := im.n.checkReady(); err != nil {
		return nil, err
	}
	return im.intake.Take(ctx, b, im.retainsInMemory())
}

// retainsInMemory reports whether a restart deletes the retained messages.
func (im *importer) retainsInMemory() bool {
	cfg := im.n.Config()
	return cfg.Has(retainerStorageKey) && cfg.String(retainerStorageKey) == "ram"
}

// Status implements control.Importer.
func (im *importer) Status(ctx context.Context) (api.ImportStatus, error) {
	ctx, absent := admin.WithAbsent(ctx)
	nodes, err := askImportStatus.TellAll(ctx, im.n.mgmt.service, struct{}{})
	return api.ImportStatus{Nodes: nodes, Silent: append([]string{}, absent.Names()...)}, err
}

func (im *importer) ownStatus(context.Context, struct{}) (api.ImportNode, error) {
	n, cfg := im.n, im.n.Config()
	awaited, adopted := n.engine.PendingImports(), n.engine.Handovers()
	s := api.ImportNode{
		Node: n.name, Adopts: n.engine.HasPredecessor(), Bridges: []string{},
		Revision: importRevision, AdoptApi: cfg.Has("adopt.api") && cfg.Secret("adopt.api").Reveal() != "",
		Awaited: len(awaited), Names: append([]string{}, awaited[:min(len(awaited), maxListedClients)]...),
		AdoptedSessions: adopted.Sessions, AdoptedMessages: adopted.Messages, AdoptFailures: adopted.Failed,
	}
	connectors := n.plugins.Connectors()
	for _, name := range n.ownConfig().bridges {
		link := api.ImportLink{Name: name, ClientId: bridge.ClientID(cfg, n.meta, name)}
		for _, c := range connectors {
			if c.Kind == plugins.KindBridge && c.Name == name {
				link.Queued, link.Dropped = c.Queue, c.Dropped
			}
		}
		s.Bridges, s.Links = append(s.Bridges, link.ClientId), append(s.Links, link)
	}
	return s, nil
}
