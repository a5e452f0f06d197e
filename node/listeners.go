package node

import (
	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/internal/risk"
	"github.com/lacewing-mqtt/lacewing/node/internal/certs"
	"github.com/lacewing-mqtt/lacewing/node/internal/datadir"
	"github.com/lacewing-mqtt/lacewing/node/internal/listen"
)

func (n *Node) newListeners() *listen.Set {
	source := certs.Source{Dir: n.data.File(datadir.CertsDir), Host: hostOf(n.name), Log: n.log, Always: n.logging.Always.With("node", n.name), CRLs: &n.crls}
	if n.acme != nil {
		source.ACME = n.acme
	}
	return listen.New(listen.Options{
		Engine: n.engine, Driver: n.driver, Config: n.Config, Log: n.log, Certs: source, Network: n.sockets,
		MemoryLimit: func() uint64 { return n.memory.Limit() }, // n.memory is set later, before any listener opens
		EnsureZone:  n.ensureZone, Serving: n.checkServing, Closing: n.closing, NoClients: n.IsTiebreaker(),
	})
}

// openMQTT binds the configured MQTT listeners. One that has stored or imported settings may fail, because only a running node can
// undo those, and because the old broker of a migration may be using the address.
func (n *Node) openMQTT() error {
	risk.LogAll(n.logging.Always.With("node", n.name), findIgnoredBans(n.Config()))
	own := n.layers.ownConfig()
	isStored := map[string]bool{}
	for _, o := range own.Overrides() {
		isStored[config.ListenerOf(o.Key)] = true
	}
	if err := n.listeners.OpenMQTT(func(l config.Listener) bool { return isStored[l.Key()] || own.IsImported(l) }); err != nil {
		return err
	}
	for key, err := range n.listeners.Failures() {
		n.logging.Always.Warn("cannot open a stored or imported listener", "node", n.name, "listener", key, "err", err)
	}
	return nil
}

// ensureZone defines a zone that has no configuration keys and that no MQTT listener uses.
func (n *Node) ensureZone(cfg *config.Config, name string) error {
	if _, defined := zones(cfg)[name]; defined {
		return nil
	}
	return n.engine.SetZone(name, zone(cfg.Zone(name)))
}

// Listening returns the open listeners, MQTT first.
func (n *Node) Listening() []Listening { return n.listeners.Listening() }

// Addr returns the address of a listener such as "mqtt:tcp external" or "http management", or "" if it is not open.
// A wildcard address is replaced by the loopback address, so that the result can be dialed.
func (n *Node) Addr(name string) string { return n.listeners.Addr(name) }

// reservedDescriptors returns the number of file descriptors that client connections must leave free.
func (n *Node) reservedDescriptors() int {
	reserved := n.Config().Int("node.reserved_descriptors")
	if limit := int(n.limits.Descriptors); limit > 0 {
		return min(reserved, limit/4)
	}
	return reserved
}

// maxConnections returns how many connections the file descriptor limit allows, or 0 if that is unknown.
func (n *Node) maxConnections() int {
	_, usable := n.driver.MaxFiles()
	return max(usable-int(n.ownDescriptors.Load()), 0)
}

// connections counts the clients that use a file descriptor of their own.
func (n *Node) connections() int {
	_, total := n.engine.Clients(0, 0)
	return max(total-n.listeners.UDPClients(), 0)
}

// handshakeLimit returns how many TLS handshakes may be in progress, so that they need about a tenth of the memory limit.
// It returns 0, for the default, if that limit is unknown.
func handshakeLimit(memoryLimit uint64) int {
	const memoryPerHandshake, least, most = 512 << 10, 1024, 32 << 10
	if memoryLimit == 0 {
		return 0
	}
	return int(min(max(memoryLimit/memoryPerHandshake, least), most))
}
