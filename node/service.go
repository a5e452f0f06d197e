package node

import (
	"context"
	"errors"
	"math"
	"net/http"
	"slices"

	"github.com/lacewing-mqtt/lacewing/dashboard"
	"github.com/lacewing-mqtt/lacewing/impl"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/diagnosis"
	"github.com/lacewing-mqtt/lacewing/impl/lacewing"
)

// startAdmin makes the management of the node and what serves it over HTTP. The
// listeners themselves are opened by the plugins management and dashboard.
func (n *Node) startAdmin() error {
	n.web = &web{log: n.log}
	questions := admin.Questions{}
	var err error
	n.diagnosis, err = diagnosis.New(diagnosis.Options{
		Node: n.name, Dir: n.data.path, Engine: n.engine, Config: n.Config, Logger: n.log, Machine: n.machine(),
		Certificates: n.certificateEnds, Members: (*members)(n), Listeners: controlled{n}, Plugins: n.plugins,
	}, questions)
	if err != nil {
		return err
	}
	n.local = admin.NewLocal(admin.LocalOptions{
		Name: n.name, ID: n.meta.NodeID(), Release: n.release, Engine: n.engine, Plugins: n.plugins,
		Config: n.Config, Reconfigure: n.Reconfigure, Effective: n.effective,
		HTTPListeners: n.httpListeners, Started: n.started, Questions: questions,
	})
	n.service = admin.New(admin.Options{
		Local: n.local, Peers: n.peers, Store: n.meta, Config: n.Config, Logger: n.log,
	})
	n.service.Answers(questions)
	n.importer.start(n, questions)
	n.diagnosis.Join(n.service)
	own := lacewing.New(lacewing.Options{Admin: n.service, Monitor: n.diagnosis, Logger: n.log})
	processor := machineGauges(n.limits, nil, nil).processor // its own: each call is about the time since the last
	processor()
	n.http, err = impl.New(impl.Options{
		Admin: n.service, Config: n.Config, Logger: n.log, Ready: n.ready, Changes: n.changeable,
		OneListener: func() bool { return len(n.web.listeners("dashboard")) == 0 },
		Private:     map[string]http.Handler{ControlPath + "/": n.control}, Lacewing: own,
		Console: dashboard.Files(), MQTT: newConsoleMQTT(n),
		Sync: n.meta.Sync, Processor: processor,
		Figures: func() []impl.Figure {
			return slices.Concat(n.homesFigures(), n.listenerFigures(), n.authFigures(), n.pluginFigures(), n.connectorFigures())
		},
	})
	if err != nil {
		return err
	}
	return n.openControl()
}

// machine reads what the process has of its machine, for the history.
func (n *Node) machine() func() diagnosis.Machine {
	processor := machineGauges(n.limits, nil, nil).processor
	return func() diagnosis.Machine {
		m := diagnosis.Machine{Processor: math.NaN(), Memory: int64(processMemory())}
		if share, ok := processor(); ok {
			m.Processor = share
		}
		return m
	}
}

// pushed are the figures for a push gateway.
func (n *Node) pushed(ctx context.Context) ([]byte, error) { return n.http.Pushed(ctx) }

func (n *Node) managementHandler() http.Handler { return n.http.Handler(impl.API) }
func (n *Node) dashboardHandler() http.Handler  { return n.http.Handler(impl.Dashboard) }
func (n *Node) socketHandler() http.Handler     { return n.http.Handler(impl.Control) }

// ready says why the node is no place for clients: it starts, stops or drains, or is not in its cluster. Nobody has to lead: clients are served all
// the same, and a cluster that has lost its majority must not lose all its addresses with it.
func (n *Node) ready() error {
	if err := n.runs(); err != nil {
		return err
	}
	if n.drainStatus() != nil {
		return errors.New("the node gives its sessions to others and takes no clients")
	}
	if n.cluster != nil && n.Config().String("cluster.minority.connect") == "refuse_all" && !n.meta.HasLeader() && n.cluster.Alone() {
		return errors.New("the cluster has no leader, and clients are refused then (cluster.minority.connect)")
	}
	return nil
}

// changeable says why metadata cannot be changed through the node.
func (n *Node) changeable() error {
	if err := n.runs(); err != nil {
		return err
	}
	if !n.meta.HasLeader() {
		return errors.New("the cluster has no leader: metadata cannot be written")
	}
	return nil
}

// runs says why the node is nothing that anybody should ask.
func (n *Node) runs() error {
	if err := n.serves(); err != nil || n.cluster == nil {
		return err
	}
	return n.cluster.Fit()
}

// serves says why the listeners are not open, or not for long.
func (n *Node) serves() error {
	select {
	case <-n.closing:
		return errors.New("the node is stopping")
	default:
	}
	select {
	case <-n.serving:
		return nil
	default:
		return errors.New("the node is starting")
	}
}

// httpListeners are the rows of the HTTP listeners in the lists of both APIs.
func (n *Node) httpListeners() []admin.Listener {
	var out []admin.Listener
	for _, l := range n.web.listeners("") {
		service := admin.ServiceAPI
		if l.plugin == "dashboard" {
			service = admin.ServiceDashboard
		}
		row := admin.Listener{
			Service: service, Protocol: l.scheme, Address: l.address, Acceptors: l.acceptors,
			MaxConnections: l.max, Connections: l.gate.Open(),
		}
		if n := l.gate.Evicted(); n > 0 {
			row.Shutdowns = map[string]int64{"overload": n}
		}
		out = append(out, row)
	}
	return out
}
