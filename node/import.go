package node

import (
	"context"
	"sync"

	"github.com/lacewing-mqtt/lacewing/config"
	api "github.com/lacewing-mqtt/lacewing/gen/node"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/control"
	"github.com/lacewing-mqtt/lacewing/impl/intake"
	"github.com/lacewing-mqtt/lacewing/plugins/bridge"
)

// What every node is asked about an import.
const (
	askImportStatus = "import.status"
	askImportCheck  = "import.check"
	askImportSettle = "import.settle"
)

// awaitedNames is how many client ids a status names.
const awaitedNames = 10

// importer is the node for lacewing migrate.
type importer struct {
	n       *Node
	intake  *intake.Intake
	started *config.Config // what the node was started with
	setting sync.Mutex     // held over Setup
}

var _ control.Importer = (*importer)(nil)

// start is called before anybody can ask.
func (im *importer) start(n *Node, q admin.Questions) {
	im.n, im.intake, im.started = n, intake.New(n.engine, n.meta), n.Config()
	admin.Answer(q, askImportStatus, im.ownStatus)
	admin.Answer(q, askImportCheck, im.check)
	admin.Answer(q, askImportSettle, im.settle)
}

// Take implements control.Importer.
func (im *importer) Take(ctx context.Context, b *api.ImportBatch) (api.ImportTallies, error) {
	if err := im.n.ready(); err != nil {
		return nil, err
	}
	return im.intake.Take(ctx, b)
}

// Status implements control.Importer.
func (im *importer) Status(ctx context.Context) (api.ImportStatus, error) {
	ctx, absent := admin.WithAbsent(ctx)
	nodes, err := admin.TellAll[api.ImportNode](ctx, im.n.service, askImportStatus, struct{}{})
	return api.ImportStatus{Nodes: nodes, Silent: append([]string{}, absent.Names()...)}, err
}

func (im *importer) ownStatus(context.Context, struct{}) (api.ImportNode, error) {
	n, cfg := im.n, im.n.Config()
	awaited, adopted := n.engine.Awaited(), n.engine.Handovers()
	s := api.ImportNode{
		Node: n.name, Adopts: n.engine.HasPredecessor(), Bridges: []string{},
		Awaited: len(awaited), Names: append([]string{}, awaited[:min(len(awaited), awaitedNames)]...),
		AdoptedSessions: adopted.Sessions, AdoptedMessages: adopted.Messages, AdoptFailures: adopted.Failed,
	}
	for _, name := range n.ownConfig().bridges {
		s.Bridges = append(s.Bridges, bridge.ClientID(cfg, n.meta, name))
	}
	return s, nil
}
