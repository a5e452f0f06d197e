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
	askEndpoints          admin.Query[struct{}, []api.Endpoint]          = "endpoints"
	askCertificates       admin.Query[struct{}, []api.ServerCertificate] = "certificates"
	askReloadCertificates admin.Query[struct{}, bool]                    = "certificates.reload"
	askReach              admin.Query[string, api.Reachability]          = "reach"
)

// reachTimeout limits a connection test.
const reachTimeout = 5 * time.Second

// NodeSetup describes how clients reach a node.
type NodeSetup interface {
	// Endpoints returns the open client listeners.
	Endpoints() []api.Endpoint
	// Certificates returns the certificates that the node presents.
	Certificates() []api.ServerCertificate
	// ReloadCertificates reads the certificate files again. Its error is shown to operators.
	ReloadCertificates() error
}

func (m *Monitor) answerSetup(q admin.Queries) {
	askReach.Answer(q, m.reach)
	own := m.o.Setup
	if own == nil {
		return
	}
	askEndpoints.Answer(q, func(context.Context, struct{}) ([]api.Endpoint, error) { return own.Endpoints(), nil })
	askCertificates.Answer(q, func(context.Context, struct{}) ([]api.ServerCertificate, error) { return own.Certificates(), nil })
	askReloadCertificates.Answer(q, func(context.Context, struct{}) (bool, error) {
		if err := own.ReloadCertificates(); err != nil {
			return false, &admin.Error{Kind: admin.ConfigRefused, Message: m.o.Node + ": " + err.Error()}
		}
		return true, nil
	})
}

// Setup returns the client addresses of all nodes and how they are protected.
func (m *Monitor) Setup(ctx context.Context) (api.Setup, error) {
	endpoints, err := admin.Collect(ctx, m.admin, askEndpoints)
	return api.Setup{Cluster: m.o.Config().String("cluster.name"), DefaultPassword: m.admin.DefaultPassword(), Endpoints: endpoints}, err
}

// Certificates lists the server certificates of all nodes.
func (m *Monitor) Certificates(ctx context.Context) (api.ServerCertificates, error) {
	items, err := admin.Collect(ctx, m.admin, askCertificates)
	return api.ServerCertificates{Items: items}, err
}

// ReloadCertificates makes all nodes read their certificate files again. Errors: ConfigRefused.
func (m *Monitor) ReloadCertificates(ctx context.Context) error {
	_, err := askReloadCertificates.TellAll(ctx, m.admin, struct{}{})
	return err
}

// Reach tests whether each node can open a TCP connection to a host and port. Errors: BadParam.
func (m *Monitor) Reach(ctx context.Context, address string) (api.Reachabilities, error) {
	host, port, _ := net.SplitHostPort(address) // an error leaves both empty
	if n, err := strconv.ParseUint(port, 10, 16); err != nil || n == 0 || host == "" {
		return api.Reachabilities{}, &admin.Error{Kind: admin.BadParam, Message: "invalid address: use HOST:PORT, such as db.example.com:5432"}
	}
	items, err := askReach.TellAll(ctx, m.admin, address)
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
