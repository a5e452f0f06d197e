package node

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/internal/alarm"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
	"github.com/lacewing-mqtt/lacewing/node/internal/certs"
	"github.com/lacewing-mqtt/lacewing/plugins/reloader"
)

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
