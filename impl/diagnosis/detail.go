package diagnosis

import (
	"context"
	"encoding/json"
	"fmt"
	"math"

	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
)

// askClient is the query for the details of a client.
const askClient admin.Query[string, *api.ClientDetail] = "client"

// Client returns the details of a client. Errors: SessionNotFound.
func (m *Monitor) Client(ctx context.Context, client string) (api.ClientDetail, error) {
	return askOwner(ctx, m, client, askClient, client)
}

// detail handles askClient on this node. It returns nil if the client has no session here.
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
		d.Listener, d.Zone, d.Keepalive, d.Superuser = nonZero(c.Listener), nonZero(c.Zone), &keepAlive, nonZero(c.Superuser)
		d.Mountpoint, d.WillTopic, d.BytesIn, d.BytesOut = nonZero(c.Mountpoint), nonZero(c.WillTopic), &in, &out
		if c.PeerCert != nil {
			d.Certificate = nonZero(c.PeerCert.Subject)
		}
	}
	raw, err := json.Marshal(row) // ClientDetail has all the fields of Client
	if err != nil {
		return nil, fmt.Errorf("encode client: %w", err)
	}
	return d, json.Unmarshal(raw, d)
}
