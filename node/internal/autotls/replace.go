package autotls

import (
	"context"
	"errors"
	"fmt"
	"time"

	"golang.org/x/crypto/acme"

	"github.com/lacewing-mqtt/lacewing/internal/periodic"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// replaceTimeout limits Replace. It is shorter than the timeout of a call of the node API.
const replaceTimeout = 80 * time.Second

// Replace makes the leader order new certificates with new keys at once, and waits until they are stored. With revoke, it
// first revokes the current ones, because that needs their keys.
func (m *Manager) Replace(ctx context.Context, revoke bool) error {
	ctx, cancel := context.WithTimeout(ctx, replaceTimeout)
	defer cancel()
	if !m.o.Store.Sync(ctx) {
		return errors.New("the cluster has no leader; nothing was changed")
	}
	if revoke {
		if err := m.revoke(ctx); err != nil {
			return fmt.Errorf("%w; the keys were not replaced: try again, or replace them without revoking", err)
		}
	}
	outcome := "the previous certificates stay in use until an order succeeds"
	if revoke {
		outcome = "the revoked certificates stay in use until an order succeeds"
	}
	err := m.requestReplacement(ctx)
	for errors.Is(err, raftstore.ErrSecretChanged) && m.o.Store.Sync(ctx) { // the leader is at work
		err = m.requestReplacement(ctx)
	}
	if err != nil {
		return fmt.Errorf("schedule the replacement: %w", err)
	}
	for m.o.Store.Sync(ctx) {
		all, p, waiting := m.certs.Load().read(m.o.Store.View()), m.progress(), false
		for i, c := range all {
			if !m.o.wants(i) || !c.Replace && c.satisfies(m.o.Settings) {
				continue
			}
			waiting = true
			if failure := p.of(certificateNames[i]).Error; failure != "" {
				return fmt.Errorf("the order of the %s certificate failed: %s; %s", keyTypes[i], failure, outcome)
			}
		}
		if !waiting {
			return nil
		}
		if p.RetryAfter.After(time.Now()) {
			return fmt.Errorf("the CA accepts no order before %s; %s", p.RetryAfter.UTC().Format(time.RFC3339), outcome)
		}
		if !periodic.Sleep(ctx, pollInterval) {
			break
		}
	}
	return fmt.Errorf("the orders have not completed yet; %s", outcome)
}

// revoke revokes the stored certificates. A request that is signed with the certificate's key proves that the key may be
// reported as compromised (RFC 8555, section 7.6).
func (m *Manager) revoke(ctx context.Context) error {
	for i, c := range m.certs.Load().read(m.o.Store.View()) {
		if c.pair.Leaf == nil || time.Now().After(c.pair.Leaf.NotAfter) {
			continue
		}
		key, err := parseKey(c.Key)
		if err == nil {
			err = m.newClient(c.Directory, nil).RevokeCert(ctx, key, c.Chain[0], acme.CRLReasonKeyCompromise)
		}
		if err != nil {
			return fmt.Errorf("revoke the %s certificate: %w", keyTypes[i], err)
		}
		m.o.Always.Info("certificate revoked", "key", c.pair.Leaf.PublicKeyAlgorithm.String(), "serial", c.pair.Leaf.SerialNumber.Text(16))
	}
	return nil
}

// requestReplacement makes all certificates due. It drops the pending orders, whose keys may have leaked too.
func (m *Manager) requestReplacement(ctx context.Context) error {
	p := m.progress()
	p.effort, p.Waiting = effort{}, nil
	if err := m.saveProgress(ctx, &p); err != nil {
		return err
	}
	for i, c := range m.certs.Load().read(m.o.Store.View()) {
		if c.pair.Leaf != nil && !c.Replace {
			c.Replace, c.RenewAt = true, time.Now()
			if err := m.save(ctx, certificateNames[i], &c.stored, c); err != nil {
				return err
			}
		}
	}
	return nil
}
