package sites

import (
	"context"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
)

// askSessions is the query for the sessions that a node has of some publishers, by their positions in the list.
const askSessions admin.Query[[]publisher, map[int]session] = "sites.sessions"

// publisher is the sender of a report as the hub has recorded it. Nothing in a report's payload can change it.
type publisher struct {
	ClientID string `json:"client_id"`
	Username string `json:"username,omitempty"`
}

type session struct {
	Connected   bool      `json:"connected,omitempty"`
	Since       time.Time `json:"since,omitzero"`
	Commands    int       `json:"commands,omitempty"`
	CommandsAge int64     `json:"commands_age,omitempty"` // seconds
}

// sessions handles askSessions on this node.
func (s *Service) sessions(_ context.Context, publishers []publisher) (map[int]session, error) {
	found, now := map[int]session{}, s.cluster.Now()
	for i, p := range publishers {
		v, ok := s.cluster.Engine.VitalsOf(p.ClientID)
		if !ok || v.Username != p.Username { // another user may have taken the client ID since
			continue
		}
		x := session{Connected: v.Connected, Since: v.Since.UTC(), Commands: v.Queue + v.Inflight}
		if !v.Oldest.IsZero() {
			x.CommandsAge = int64(max(now.Sub(v.Oldest), 0).Seconds())
		}
		found[i] = x
	}
	return found, nil
}

// joinSessions adds to each row the session of the client that has published its report.
func (s *Service) joinSessions(ctx context.Context, rows []api.Site, reports []*engine.Message) error {
	var publishers []publisher
	var joined []*api.Site
	for i, m := range reports {
		if !m.Inside {
			publishers, joined = append(publishers, publisher{m.From, m.Username}), append(joined, &rows[i])
		}
	}
	if len(publishers) == 0 {
		return nil
	}
	answers, err := askSessions.Ask(ctx, s.cluster, "", publishers)
	if err != nil {
		return err
	}
	isUnsettled := admin.IsUnsettled(ctx)
	for i, row := range joined {
		var best session
		for _, a := range answers {
			// A session that is moving can be on two nodes.
			if x, ok := a.Value[i]; ok && (row.Node == nil || x.Connected) {
				best, row.Node = x, &a.Node
			}
		}
		if row.Node != nil || !isUnsettled {
			row.Online = new(best.Connected)
		}
		if row.Node != nil {
			row.Commands = new(best.Commands)
		}
		if best.Commands > 0 {
			row.CommandsAge = new(best.CommandsAge)
		}
		if best.Connected {
			row.LastSeen = nil
		} else if best.Since.After(row.ReportedAt) {
			row.LastSeen = new(best.Since)
		}
	}
	return nil
}
