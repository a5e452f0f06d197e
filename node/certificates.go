package node

import (
	"context"
	"crypto/x509"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/admin/imports"
	"github.com/lacewing-mqtt/lacewing/impl/diagnosis"
	"github.com/lacewing-mqtt/lacewing/internal/alarm"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
	"github.com/lacewing-mqtt/lacewing/node/internal/certs"
	"github.com/lacewing-mqtt/lacewing/plugins/reloader"
)

// This file keeps the certificates and the CRLs of the listeners current.

// certificates returns the certificates of all listeners, including the cluster port.
func (n *Node) certificates() []certs.InUse {
	all := n.listeners.Certificates()
	if n.clusterTLS != nil {
		all = append(all, n.clusterTLS.InUse(diagnosis.ClusterListener))
	}
	return all
}

// certificatesToExpire returns the certificate of each listener that expires first.
func (n *Node) certificatesToExpire() map[string]*x509.Certificate {
	first := map[string]*x509.Certificate{}
	for _, c := range n.certificates() {
		first[c.Listener] = c.FirstToExpire()
	}
	return first
}

// ReloadCertificates reloads the certificates of all TLS listeners and of the cluster port. New handshakes use them.
// A listener whose files are invalid keeps its previous certificate. It also reloads the CRL files, and disconnects the
// clients that they revoke or whose CA is gone. For acme.domains, it checks whether a renewal is due, and retries a failed order.
// Finally, it opens the listeners that have failed for a file.
func (n *Node) ReloadCertificates() error {
	errs := []error{n.reloadCRLs(), n.refreshACME()}
	for _, c := range n.certificates() {
		errs = append(errs, n.reportReload(c.Listener, c.Reload()))
	}
	return errors.Join(append(errs, n.engine.RecheckLogins(context.Background()), n.retryListeners())...)
}

func (n *Node) warnOfExpiredCertificates(ctx context.Context) {
	for _, c := range n.certificates() {
		if first := c.FirstToExpire(); first != nil && n.now().After(first.NotAfter) {
			admin.Warn(ctx, "the certificate of %s has expired, so clients that verify it cannot connect", c.Listener)
		}
	}
}

// certificateInterval is the time between two checks of the listeners' files. A renewal takes two checks.
const certificateInterval = 10 * time.Second

// followCertificates loads renewed certificates, and opens the listeners whose files have returned.
func (n *Node) followCertificates(ctx context.Context) {
	watcher := certs.Watcher{
		Renewed: func(c certs.InUse) {
			n.logging.Always.Info("renewed certificate loaded", "node", n.name, "listener", c.Listener, "file", c.Files.CertFile)
		},
		Report: func(listener string, err error) { _ = n.reportReload(listener, err) }, // it returns the same error
	}
	for {
		_ = n.retryListeners()     // an alarm has the errors
		n.reportMissingListeners() // a gateway may have been loaded or unloaded
		all := n.certificates()
		watcher.Check(all)
		changes := watcher.DescribeChanges()
		if changes != "" {
			changes += "; correct the files, or if that is intended, run lacewing ctl reload certificates --all-nodes"
		}
		admin.SetAlarm(n.engine.Alarms(), alarm.CertificateChanged.New(changes))
		setup, _ := n.meta.Setup() // applying the configuration reports the error
		admin.SetAlarm(n.engine.Alarms(), alarm.ImportedCopy.New(strings.Join(imports.ListCopies(n.Config(), setup), ", ")))
		for _, f := range n.watchedCertificates() {
			f.Changed() // the first call for a new listener records the version that it has loaded
		}
		select {
		case <-n.engine.Scheduler().NextAt(periodic.SteadyIf(len(all) > 0, periodic.Relaxed), certificateInterval, nil):
		case <-ctx.Done():
			return
		}
	}
}

// crlInterval is how often CRL files are checked for changes. Unlike other files they are watched without the reloader
// plugin, because they are replaced routinely and a missed reload would leave a revoked client connected.
const crlInterval = time.Second

// followCRLs reloads CRL files when they change, and raises an alarm while one is out of date.
func (n *Node) followCRLs(ctx context.Context) {
	seen := map[string]string{} // stamps by key
	for scheduler := n.engine.Scheduler(); ; {
		changed, all := scheduler.Changed(), n.crls.All()
		for key := range seen {
			if !slices.ContainsFunc(all, func(c *certs.CRL) bool { return c.Key == key }) { // the listener no longer has a file
				delete(seen, key)
				n.engine.Alarms().Clear(alarm.CRLExpired.IDFor(key))
				n.engine.Alarms().Clear(alarm.CRLRejected.IDFor(key))
			}
		}
		for _, c := range all {
			if stamp := reloader.Stamp(c.File, c.CAFile); stamp != seen[c.Key] {
				seen[c.Key] = stamp
				_ = n.reloadCRL(ctx, c) // it raises an alarm
				if date := c.Lists().Postdated(); !date.IsZero() {
					n.logging.Always.Warn("CRL is dated in the future: check the clocks of the CA and of this node", "file", c.File, "date", date.UTC().Format(time.RFC3339))
				}
			}
			summary := ""
			if due := c.Lists().NextUpdate(); !due.IsZero() && time.Now().After(due) {
				effect := "certificates that were revoked since are still accepted"
				if c.MustBeCurrent {
					effect = "the clients of its CA are rejected"
				}
				summary = c.File + " should have been replaced by " + due.UTC().Format(time.RFC3339) + "; " + effect
			}
			admin.SetAlarm(n.engine.Alarms(), alarm.CRLExpired.NewFor(c.Key, summary))
		}
		select {
		case <-scheduler.NextAt(periodic.SteadyIf(len(all) > 0, periodic.Unused), crlInterval, changed):
		case <-ctx.Done():
			return
		}
	}
}

// reloadCRL reloads one file and disconnects the clients that it revokes.
func (n *Node) reloadCRL(ctx context.Context, c *certs.CRL) error {
	before := c.Lists().Digest()
	err, summary := c.Reload(), ""
	if err != nil {
		summary = err.Error()
	}
	admin.SetAlarm(n.engine.Alarms(), alarm.CRLRejected.NewFor(c.Key, summary))
	if err != nil {
		return err
	}
	if c.Lists().Digest() != before {
		n.logging.Always.Info("CRL file reloaded", "node", n.name, "file", c.File)
	}
	return n.engine.RecheckLogins(ctx)
}

// reloadCRLs calls reloadCRL for every file.
func (n *Node) reloadCRLs() (err error) {
	for _, c := range n.crls.All() {
		err = errors.Join(err, n.reloadCRL(context.Background(), c))
	}
	return err
}

// SelfSignedName is the issuer of the certificates that a node creates in its data directory.
const SelfSignedName = certs.SelfSignedName
