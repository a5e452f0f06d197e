package diagnosis

import (
	"context"
	"encoding/json"
	"fmt"
	"math"

	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
)

// askClient is the question for all about a client.
const askClient = "client"

// Client tells all about a client. SessionNotFound.
func (m *Monitor) Client(ctx context.Context, client string) (api.ClientDetail, error) {
	return ofClient[api.ClientDetail](ctx, m, client, askClient, client)
}

// detail answers for this node; nil where the client has no session here.
func (m *Monitor) detail(_ context.Context, client string) (*api.ClientDetail, error) {
	s, ok := m.o.Engine.Session(client)
	row, there := m.clientOf(client)
	if !ok || !there {
		return nil, nil
	}
	d := &api.ClientDetail{
		CleanStart: s.CleanStart, Persistent: s.Persistent, SessionSince: s.CreatedAt.UTC(),
		Delivered: s.Delivered, MaxInflight: s.MaxInflight, AwaitingRelease: s.AwaitingRel,
	}
	if s.Expiry != math.MaxUint32 {
		expiry := int64(s.Expiry)
		d.Expiry = &expiry
	}
	if c, on := m.o.Engine.Client(client); on {
		keepAlive := int(c.KeepAlive)
		in, out := c.Counters.BytesReceived, c.Counters.BytesSent
		d.Listener, d.Zone, d.Keepalive, d.Superuser = some(c.Listener), some(c.Zone), &keepAlive, some(c.Superuser)
		d.Mountpoint, d.WillTopic, d.BytesIn, d.BytesOut = some(c.Mountpoint), some(c.WillTopic), &in, &out
		if c.PeerCert != nil {
			d.Certificate = some(c.PeerCert.Subject)
		}
	}
	raw, err := json.Marshal(row) // the detail has all members of a row
	if err != nil {
		return nil, fmt.Errorf("row of a client: %w", err)
	}
	return d, json.Unmarshal(raw, d)
}
