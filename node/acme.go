package node

import (
	"context"
	"crypto/tls"
	"errors"
	"slices"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/internal/alarm"
	"github.com/lacewing-mqtt/lacewing/node/internal/autotls"
	"github.com/lacewing-mqtt/lacewing/node/internal/certs"
)

// loadACME returns nil unless acme.domains is set in cfg, whose keys it adds to o.
func loadACME(cfg *config.Config, o autotls.Options) (*autotls.Manager, error) {
	if o.Settings = autotls.ReadSettings(cfg); len(o.Domains) == 0 {
		return nil, nil
	}
	m, err := autotls.New(o)
	if err != nil {
		return nil, &StartError{What: "invalid configuration", Err: err, Code: ExitConfig}
	}
	return m, nil
}

// startACME precedes the listeners, so that they start with the stored certificates.
func (n *Node) startACME() (err error) {
	n.acme, err = loadACME(n.Config(), autotls.Options{
		Store: n.meta, Gate: &n.gate, Log: n.log, Always: n.logging.Always.With("node", n.name), Install: n.installIssued, Report: n.reportACME,
	})
	return err
}

// openChallengeListener opens acme.listener if it is needed.
func (n *Node) openChallengeListener() error {
	address := autotls.ReadSettings(n.Config()).Listener
	if n.acme == nil || address == "" {
		return nil
	}
	err := n.listeners.OpenChallenge(address, n.acme)
	if e, ok := errors.AsType[*StartError](err); ok {
		e.What = "acme.listener cannot be used; set it to a port that port 80 is forwarded to, or to off if a TLS listener has port 443: " + e.What
	}
	return err
}

// installIssued reloads the listeners that do not serve the issued certificates yet.
func (n *Node) installIssued() (err error) {
	issued := n.acme.Certificates()
	for _, c := range n.certificates() {
		lacks := func(want tls.Certificate) bool {
			return !slices.ContainsFunc(c.Config.Certificates, func(has tls.Certificate) bool { return has.Leaf.Equal(want.Leaf) })
		}
		if c.Files.UseIssued && slices.ContainsFunc(issued, lacks) {
			err = errors.Join(err, c.Reload())
		}
	}
	return err
}

func (n *Node) reportACME(a alarm.Alarm) {
	if a.Summary == "" {
		n.engine.Alarms().Clear(a.ID)
	} else {
		n.engine.Alarms().Update(a)
	}
}

// refreshACME checks whether the certificates must be renewed, and ends the backoff after a failed order.
func (n *Node) refreshACME() error {
	if n.acme == nil {
		return nil
	}
	return n.acme.Refresh(context.Background())
}

// renewsItself reports whether acme.domains applies to the named listener.
func (n *Node) renewsItself(listener string) bool {
	return n.acme != nil && slices.ContainsFunc(n.certificates(), func(c certs.InUse) bool { return c.Listener == listener && c.Files.UseIssued })
}

// ReplaceCertificates implements control.Node.
func (n controlled) ReplaceCertificates(ctx context.Context, revoke bool) error {
	if n.acme == nil {
		return errors.New("acme.domains is not set; to change a certificate from a file, replace the file and run: lacewing ctl reload certificates")
	}
	return n.acme.Replace(ctx, revoke)
}
