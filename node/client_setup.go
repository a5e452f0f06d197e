package node

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"

	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/diagnosis/checklist"
	"github.com/lacewing-mqtt/lacewing/internal/gate"
	"github.com/lacewing-mqtt/lacewing/node/internal/certs"
)

// Endpoints returns the open client listeners.
func (n controlled) Endpoints() (rows []api.Endpoint) {
	cfg, closed, hasPlugin := n.Config(), n.gate.Has(gate.PluginMissing) || n.plugins.Strict(), n.engine.HasLogins()
	for _, l := range n.listeners.Endpoints() {
		row := api.Endpoint{Node: n.name, Name: l.Name, Address: l.Address, Path: l.Path, Zone: l.Zone, NoPlugin: !hasPlugin}
		row.Anonymous = !closed && !l.RequiresCert && cfg.Zone(l.Zone).Anonymous.IsOpen(hasPlugin)
		if info := l.Engine.Info(); !hasPlugin && !info.PeerCertLogin {
			row.ClientsWithoutLogin = info.CurrentConnections
		}
		rows = append(rows, row)
	}
	return rows
}

// clientListeners returns the listeners that the checklist probes.
func (n *Node) clientListeners() (all []checklist.Listener) {
	for _, l := range n.listeners.Endpoints() {
		all = append(all, checklist.Listener{
			Listener: l.Engine, Name: l.Name, Address: l.Address, RequiresCert: l.RequiresCert, IsEncrypted: l.IsEncrypted, IsProxied: l.IsProxied,
		})
	}
	return all
}

// Certificates implements nodes.Listeners.
func (n controlled) Certificates() (rows []api.ServerCertificate) {
	for _, c := range n.certificates() {
		row := describeCertificates(c)
		row.Node, row.Listener, row.File = n.name, c.Listener, c.Files.CertFile
		if c.Files.UseIssued {
			row.NextRenewal = n.acme.NextRenewal()
			if len(n.acme.Certificates()) > 0 && !row.SelfSigned {
				row.File = ""
			}
		}
		rows = append(rows, row)
	}
	return rows
}

// describeCertificates describes the certificate that a client gets if it sends no server name. The expiry is the
// earliest of all the listener's certificates, because other clients get the others.
func describeCertificates(c certs.InUse) api.ServerCertificate {
	leaf := c.Config.Certificates[0].Leaf
	names := append([]string{}, leaf.DNSNames...)
	for _, ip := range leaf.IPAddresses {
		names = append(names, ip.String())
	}
	subject := leaf.Subject.String()
	if subject == "" && len(names) > 0 {
		subject = names[0]
	}
	sum := sha256.Sum256(leaf.Raw)
	return api.ServerCertificate{
		Subject: subject, Issuer: leaf.Issuer.String(), Names: names, NotBefore: leaf.NotBefore, NotAfter: c.FirstToExpire().NotAfter,
		SelfSigned: bytes.Equal(leaf.RawSubject, leaf.RawIssuer), Fingerprint: hex.EncodeToString(sum[:]),
	}
}
