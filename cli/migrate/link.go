package migrate

import (
	"fmt"

	"github.com/lacewing-mqtt/lacewing/cli/migrate/inventory"
	api "github.com/lacewing-mqtt/lacewing/gen/node"
)

// link is the state of one of the node's own bridges, in both directions.
type link struct {
	Name    string           `json:"name"`
	Queued  int              `json:"queued"`          // on the nodes, for the remote broker
	Dropped int64            `json:"dropped"`         // by the nodes, since they started
	There   *inventory.Queue `json:"there,omitempty"` // the bridge's queue at the old broker; nil if no source reports it
}

// linksOf combines what the nodes and the source report about the nodes' bridges.
func linksOf(state api.ImportStatus, queues map[string]inventory.Queue) []*link {
	links, byName := []*link{}, map[string]*link{}
	for _, n := range state.Nodes {
		for _, b := range n.Links {
			l := byName[b.Name]
			if l == nil {
				l = &link{Name: b.Name}
				byName[b.Name], links = l, append(links, l)
			}
			l.Queued, l.Dropped = l.Queued+b.Queued, l.Dropped+b.Dropped
			if q, found := queues[b.ClientId]; found {
				l.There = &q
			}
		}
	}
	return links
}

// losesMessages reports whether the old broker has dropped messages for the bridge, or drops them now.
func (l *link) losesMessages() bool {
	q := l.There
	return q != nil && (q.Dropped != nil && *q.Dropped > 0 || q.Limit > 0 && q.Length >= q.Limit)
}

func (p *page) links(links []*link) {
	for _, l := range links {
		p.line("bridge %s, on this side: %d queued, %d dropped", l.Name, l.Queued, l.Dropped)
		if l.There == nil {
			p.line("bridge %s, at the old broker: not reported; add the old broker's REST API or mosquitto.db as a source", l.Name)
			continue
		}
		limit, dropped := "no limit", "drops not reported"
		if l.There.Limit > 0 {
			limit = fmt.Sprint("limit ", l.There.Limit)
		}
		if l.There.Dropped != nil {
			dropped = fmt.Sprint(*l.There.Dropped, " dropped")
		}
		p.line("bridge %s, at the old broker: %d queued, %s, %s", l.Name, l.There.Length, limit, dropped)
		if l.losesMessages() {
			p.wrap(" ", "WARNING: messages for this node were lost at the old broker. Raise its queue limit as described in docs/guides/migration.md.")
		}
	}
}
