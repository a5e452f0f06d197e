package migrate

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/lacewing-mqtt/lacewing/cli/ctl/apiclient"
	"github.com/lacewing-mqtt/lacewing/cli/migrate/inventory"
	"github.com/lacewing-mqtt/lacewing/cli/migrate/mosquitto"
	api "github.com/lacewing-mqtt/lacewing/gen/node"
	"github.com/lacewing-mqtt/lacewing/impl/control"
	"github.com/lacewing-mqtt/lacewing/internal/shell"
)

// callTimeout limits each call to the node.
const callTimeout = control.Timeout + 30*time.Second

// maxQueue is the size limit for one session's queue, in bytes. The queue must fit into one call as JSON.
const maxQueue = control.MaxImport / 8 * 5

func (o *options) run(cmd *cobra.Command, sources []string) error {
	ctx := cmd.Context()
	node, state, err := o.connect(ctx)
	if err != nil {
		return err
	}
	if err := refuseOwnFiles(state, sources); err != nil {
		return err
	}
	fmt.Fprintln(cmd.ErrOrStderr(), "reading the source")
	inv, err := o.makePlan(ctx, sources)
	if err != nil {
		return err
	}
	r, err := o.importInventory(ctx, node, state, inv, cmd.ErrOrStderr())
	switch {
	case r == nil:
		return err
	case o.json:
		return errors.Join(err, printJSON(cmd.OutOrStdout(), r))
	}
	return errors.Join(err, r.print(cmd.OutOrStdout()))
}

// refuseOwnFiles keeps mosquitto's files from a node that runs such files. The stored users would outlive their lines, and the sessions
// would get a second set of subscriptions.
func refuseOwnFiles(state api.ImportStatus, sources []string) error {
	for _, n := range state.Nodes {
		if n.MosquittoConf != "" && slices.ContainsFunc(sources, mosquitto.Is) {
			return fmt.Errorf("nothing was changed, because node %s already runs mosquitto's files; to leave them, run: lacewing config translate %s", n.Node, shell.Quote(n.MosquittoConf))
		}
	}
	return nil
}

// connect locates the node and fetches the migration status.
func (o *options) connect(ctx context.Context) (*apiclient.Node, api.ImportStatus, error) {
	n, err := o.where.Connect()
	if err != nil {
		return nil, api.ImportStatus{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	state, err := apiclient.Fetch[api.ImportStatus](n.Control.ImportStatus(ctx))
	return n, state.Value, err
}

// importer holds the state of one run.
type importer struct {
	*options
	node     *apiclient.Node
	state    api.ImportStatus
	inv      *inventory.Inventory
	report   *report
	progress io.Writer
}

func (o *options) newImporter(node *apiclient.Node, state api.ImportStatus, inv *inventory.Inventory, progress io.Writer) *importer {
	m := &importer{options: o, node: node, state: state, inv: inv, progress: progress}
	unread := m.discountUnreadQueues()
	m.report = newReport(inv)
	m.report.Links = linksOf(state, inv.Queues)
	queued := m.report.of(inventory.Queued)
	queued.Source, queued.Adopt = queued.Source+unread, unread
	return m
}

// importInventory imports an inventory into a node. A nil report means that nothing was changed, and a nil error means
// that everything was imported.
func (o *options) importInventory(
	ctx context.Context, node *apiclient.Node, state api.ImportStatus, inv *inventory.Inventory, progress io.Writer,
) (*report, error) {
	m := o.newImporter(node, state, inv, progress)
	forecast, err := m.check(ctx)
	openings := slices.DeleteFunc(forecast, func(r inventory.Row) bool { return !r.Open })
	if err == nil && !o.allowOpen {
		err = refuseOpenings(slices.Concat(inv.Rows, openings))
	}
	if err != nil {
		return nil, fmt.Errorf("nothing was changed: %w", err)
	}
	m.report.Rows = append(m.report.Rows, openings...)
	m.excludeSessions(state)
	err = m.send(ctx, loginParts(inv))
	if err == nil {
		err = m.findRemovedUsers(ctx)
	}
	if err == nil {
		fmt.Fprintln(progress, "settings, certificates, rules and plugins")
		var notes api.ImportNotes
		notes, err = m.sendSetup(ctx, false)
		m.report.addNotes(inv, notes)
	}
	if err == nil {
		err = m.importSQLRules(ctx)
	}
	if err == nil {
		err = m.send(ctx, dataParts(inv))
	}
	m.report.finish(err == nil)
	switch {
	case err != nil:
		err = fmt.Errorf("%w; the items imported so far remain, and running the same command again continues the import", err)
	case !m.report.Complete:
		err = errors.New("the import is incomplete: see the rows marked missing or open, and the MISSING column of the report")
	}
	return m.report, err
}

// sendSetup sends the settings, files, rules and plugins to the node. If check is true, the node changes nothing, and
// reports only the settings that would not take effect.
func (m *importer) sendSetup(ctx context.Context, check bool) (api.ImportNotes, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	inv, settings := m.inv, map[string]string{}
	maps.Copy(settings, inv.Settings)
	maps.Copy(settings, inv.Paths) // a node follows those that it can read
	notes, err := apiclient.Fetch[api.ImportNotes](m.node.Control.ImportSetup(ctx, api.ImportSetup{
		Check: check, Settings: settings, Files: inv.Files, Rules: inv.Rules, FirstRules: inv.FirstRules, Plugins: inv.Plugins,
		Complete: inv.Complete, RulesAllowAll: inv.RulesAllowAll,
	}))
	return notes.Value, err
}

// adopts reports whether the adopt plugin will move the queues.
func (m *importer) adopts() bool {
	return !m.queues && slices.ContainsFunc(m.state.Nodes, func(n api.ImportNode) bool { return n.Adopts })
}

// discountUnreadQueues corrects the rows for queued messages that the source has counted but does not provide. Those of
// the node's own bridges are not missing, and neither are those that the adopt plugin will move. It returns the number
// of the latter.
func (m *importer) discountUnreadQueues() (adopted int) {
	ofBridges := 0
	for _, l := range linksOf(m.state, m.inv.Queues) {
		if l.There != nil {
			ofBridges += int(l.There.Length)
		}
	}
	for i := range m.inv.Rows {
		if r := &m.inv.Rows[i]; r.Kind == inventory.Queued && r.Elsewhere && r.Missing {
			r.Count = max(r.Count-ofBridges, 0)
			if m.adopts() {
				adopted, r.Todo = adopted+r.Count, ""
			}
			r.Missing = r.Count > 0 && !m.adopts()
		}
	}
	return adopted
}

func isBridge(state api.ImportStatus, clientID string) bool {
	return slices.ContainsFunc(state.Nodes, func(n api.ImportNode) bool { return slices.Contains(n.Bridges, clientID) })
}

// excludeSessions removes from the inventory what this run must not import: the sessions of the node's own bridges, the
// queues that the adopt plugin will move, and queues that are too large.
func (m *importer) excludeSessions(state api.ImportStatus) {
	r := m.report
	m.inv.Sessions = slices.DeleteFunc(m.inv.Sessions, func(s inventory.Session) bool {
		if !isBridge(state, s.ClientID) {
			return false
		}
		r.of(inventory.Sessions).Kept++
		r.of(inventory.Subscriptions).Kept += len(s.Subscriptions)
		r.of(inventory.Queued).Kept += len(s.Queue)
		r.addSkipped(inventory.Sessions, s.ClientID, 1, "this session belongs to one of the node's own bridges", "")
		return true
	})
	adopts, queued := m.adopts(), r.of(inventory.Queued)
	unread := queued.Adopt
	for i := range m.inv.Sessions {
		s, size := &m.inv.Sessions[i], 0
		for _, msg := range s.Queue {
			size += itemBytes + sizeOf(msg)
		}
		if adopts {
			queued.Adopt += len(s.Queue)
			s.Queue = nil
		} else if size > maxQueue {
			r.addSkipped(inventory.Queued, s.ClientID, len(s.Queue), fmt.Sprintf("the queue is larger than %d MB", maxQueue>>20), "let the client empty its queue at the old broker")
			s.Queue = nil
		}
	}
	if queued.Adopt > unread {
		r.addSkipped(inventory.Queued, "adopt.from", queued.Adopt-unread, "queues are not imported now, because the adopt plugin moves each one when its device connects",
			"after shutting down the old broker, run once more with --queues for the devices that have not moved")
	}
	for _, n := range state.Nodes {
		if adopts && !n.Adopts {
			r.addSkipped(inventory.Queued, n.Node, 0, "devices that connect to this node will not receive their queued messages", "set adopt.from on this node too")
		}
	}
}

// send imports the parts in batches and prints the progress.
func (m *importer) send(ctx context.Context, parts []part) error {
	for _, p := range parts {
		for i, lastPrinted := 0, time.Now(); i < p.count; {
			b := api.ImportBatch{Again: m.again}
			i = p.fill(&b, i)
			call, cancel := context.WithTimeout(ctx, callTimeout)
			tallies, err := apiclient.Fetch[api.ImportTallies](m.node.Control.ImportBatch(call, b))
			cancel()
			if err != nil {
				return fmt.Errorf("import %s: %w", p.kind, err)
			}
			m.report.addTallies(tallies.Value)
			if i == p.count || time.Since(lastPrinted) >= time.Second {
				fmt.Fprintf(m.progress, "%s: %d of %d\n", p.kind, i, p.count)
				lastPrinted = time.Now()
			}
		}
	}
	return nil
}
