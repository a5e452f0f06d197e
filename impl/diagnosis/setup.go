package diagnosis

import (
	"context"
	"errors"
	"net"
	"strconv"
	"time"

	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
)

const (
	askEndpoints admin.Query[struct{}, []api.Endpoint] = "endpoints"
	askReach     admin.Query[string, api.Reachability] = "reach"
)

// reachTimeout limits a connection test.
const reachTimeout = 5 * time.Second

func (m *Monitor) answerSetup(q admin.Queries) {
	askReach.Answer(q, m.reach)
	askEndpoints.Answer(q, func(context.Context, struct{}) ([]api.Endpoint, error) { return m.o.Endpoints(), nil })
}

// Setup returns the client addresses of all nodes and how they are protected.
func (m *Monitor) Setup(ctx context.Context) (api.Setup, error) {
	endpoints, err := admin.Collect(ctx, m.cluster, askEndpoints)
	return api.Setup{Cluster: m.o.Config().String("cluster.name"), DefaultPassword: m.o.DefaultPassword(), Endpoints: endpoints}, err
}

// Reach tests whether each node can open a TCP connection to a host and port. Errors: BadParam.
func (m *Monitor) Reach(ctx context.Context, address string) (api.Reachabilities, error) {
	host, port, _ := net.SplitHostPort(address) // an error leaves both empty
	if n, err := strconv.ParseUint(port, 10, 16); err != nil || n == 0 || host == "" {
		return api.Reachabilities{}, &admin.Error{Kind: admin.BadParam, Message: "invalid address: use HOST:PORT, such as db.example.com:5432"}
	}
	items, err := askReach.TellAll(ctx, m.cluster, address)
	return api.Reachabilities{Items: items}, err
}

// reach handles askReach on this node.
func (m *Monitor) reach(ctx context.Context, address string) (api.Reachability, error) {
	start := time.Now()
	conn, err := (&net.Dialer{Timeout: reachTimeout}).DialContext(ctx, "tcp", address)
	out := api.Reachability{Node: m.o.Node, Milliseconds: milliseconds(time.Since(start))}
	if err != nil {
		if op, ok := errors.AsType[*net.OpError](err); ok {
			err = op.Err // the caller knows the address
		}
		out.Error = new(err.Error())
		return out, nil
	}
	conn.Close() // nothing was written
	return out, nil
}
