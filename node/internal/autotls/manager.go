// Package autotls obtains and renews the certificates for acme.domains from a certificate authority (CA) by the ACME
// protocol (RFC 8555). By default there are two, with an ECDSA key and with an RSA key.
//
// Only the leader of the metadata store talks to the CA. It stores each step before it takes it, so the next leader
// continues the same order, and a restart does not end a backoff. All writes are conditional, which fences a former
// leader. Every node answers challenges and serves certificates from its own copy of the store.
//
// The tests that need a whole node are in node.
package autotls

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/internal/alarm"
	"github.com/lacewing-mqtt/lacewing/internal/certfile"
	"github.com/lacewing-mqtt/lacewing/internal/gate"
	"github.com/lacewing-mqtt/lacewing/internal/loglimit"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

const (
	pollInterval   = time.Second // for the store; the CA is asked only when something is due
	storePause     = 5 * time.Second
	requestTimeout = 30 * time.Second
	orderTimeout   = 5 * time.Minute

	// leaderDelay lets a load balancer's health checks find the running nodes before a cluster's new leader orders.
	leaderDelay = 5 * time.Second
	// leaderTimeout is how long a follower waits for the leader to begin an order that is due.
	leaderTimeout = 3 * leaderDelay
)

// Options are the dependencies of a Manager.
type Options struct {
	Settings
	Store *raftstore.Store
	Gate  *gate.Gate
	Log   *slog.Logger
	// Always reports new certificates, whatever log.level says.
	Always *slog.Logger
	// Install makes the listeners serve [Manager.Certificates]. It is called every second.
	Install func() error
	// Report raises or updates the alarm, or clears it if its summary is empty.
	Report func(alarm.Alarm)
}

// A Manager keeps the certificates of one node current. Its methods are safe for concurrent use.
type Manager struct {
	o      Options
	client *http.Client
	certs  atomic.Pointer[certificates]

	differs atomic.Bool // whether the leader has other settings, and so does not order what this node needs
}

// New returns a Manager that has the stored certificates, if there are any. It does not contact the CA.
func New(o Options) (*Manager, error) {
	if _, err := o.binding(); err != nil {
		return nil, err
	}
	transport := &http.Transport{Proxy: http.ProxyFromEnvironment, TLSClientConfig: &tls.Config{}}
	if o.CAFile != "" {
		var err error
		if transport.TLSClientConfig.RootCAs, err = certfile.LoadPool(o.CAFile); err != nil {
			return nil, fmt.Errorf("acme.cacertfile: %w", err)
		}
	}
	m := &Manager{o: o, client: &http.Client{Transport: transport, Timeout: requestTimeout}}
	m.certs.Store(new(certificates{}.read(o.Store.View())))
	return m, nil
}

// Certificates returns the issued certificates, ECDSA first.
func (m *Manager) Certificates() (pairs []tls.Certificate) {
	for i, c := range m.certs.Load() {
		if c.pair.Leaf != nil && m.o.wants(i) {
			pairs = append(pairs, c.pair)
		}
	}
	return pairs
}

// NextRenewal returns when the next certificate is ordered. It is the current time during an order, and nil if the
// leader does not order for this node's settings.
func (m *Manager) NextRenewal() *time.Time {
	if m.differs.Load() {
		return nil
	}
	_, at := m.certs.Load().next(m.o.Settings, m.progress())
	return new(later(at, time.Now()).UTC().Truncate(time.Second))
}

// Refresh makes the leader ask for the renewal information again, which reveals a revocation. It also ends the backoff
// after a failed order, but not a wait that the CA has asked for.
func (m *Manager) Refresh(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	now := time.Now()
	var errs []error
	if p := m.progress(); slices.ContainsFunc(certificateNames[:], func(name string) bool { return p.of(name).Error != "" && p.of(name).RetryAt.After(now) }) {
		p.endBackoff()
		errs = append(errs, m.saveProgress(ctx, &p))
	}
	for i, c := range m.certs.Load().read(m.o.Store.View()) {
		if c.CheckAt.After(now) && c.RenewAt.After(now) {
			c.CheckAt = time.Time{}
			errs = append(errs, m.save(ctx, certificateNames[i], &c.stored, c))
		}
	}
	for _, err := range errs {
		// A record has changed if another node got the same request, or if the leader has just asked the CA.
		if err != nil && !errors.Is(err, raftstore.ErrSecretChanged) {
			return fmt.Errorf("schedule the renewal check for acme.domains: %w", err)
		}
	}
	return nil
}

func (m *Manager) progress() progress { return readProgress(m.o.Store.View()).adapt(m.o.Settings) }

// Run works until ctx ends.
func (m *Manager) Run(ctx context.Context) {
	var leading sync.WaitGroup
	defer leading.Wait()
	leading.Go(func() { m.lead(ctx) })
	var overdue, ignored stopwatch
	for {
		all, now := m.certs.Load().read(m.o.Store.View()), time.Now()
		m.certs.Store(&all)
		_, at := all.next(m.o.Settings, progress{})
		due, stored := !at.After(now), readProgress(m.o.Store.View())
		late := overdue.measure(due, now) > orderTimeout
		// The leader stores its subject before it contacts the CA.
		follows := m.o.Store.Leader() != "" && !m.o.Store.Leads()
		differs := ignored.measure(due && follows && stored.Subject != m.o.subject(), now) > leaderTimeout
		if before := m.differs.Swap(differs); differs && !before {
			m.o.Log.Warn("no certificate is ordered: acme.domains or acme.directory differs from the leader's", "domains", strings.Join(m.o.Domains, ","))
		}
		failures, cause := m.describeFailures(stored.adapt(m.o.Settings), now), ""
		switch err := m.o.Install(); {
		case err != nil:
			cause = "A listener cannot use the new certificate: " + err.Error() + "."
		case differs:
			cause = "The nodes' settings differ, so the leader orders no certificate for " + strings.Join(m.o.Domains, ", ") +
				". Set the same acme.domains and acme.directory on all nodes, and restart the nodes that you change."
		case failures != "":
			cause = failures
		case late:
			cause = "No order has completed. The cluster needs a leader, and all nodes need the same acme keys."
		}
		m.o.Report(m.describe(cause, all, now))
		if !periodic.Sleep(ctx, periodic.Until(pollInterval)) {
			return
		}
	}
}

// describeFailures says why the latest orders failed, or returns "".
func (m *Manager) describeFailures(p progress, now time.Time) string {
	var failed []int
	for i, name := range certificateNames {
		if m.o.wants(i) && p.of(name).Error != "" {
			failed = append(failed, i)
		}
	}
	var sentences []string
	for _, i := range failed {
		e, subject := p.of(certificateNames[i]), "The order of the "+strings.ToUpper(keyTypes[i])+" certificate"
		same := len(failed) > 1 && p.of(ecdsaName).Error == p.of(rsaName).Error
		if same {
			subject = "The order"
		}
		sentences = append(sentences, subject+" failed: "+e.Error+".")
		if next := later(e.RetryAt, p.RetryAfter); next.After(now) {
			sentences = append(sentences, "The next attempt is at "+next.UTC().Format(time.RFC3339)+".")
		}
		if same {
			break
		}
	}
	return strings.Join(sentences, " ")
}

// describe returns the alarm about a cause, with the time that is left.
func (m *Manager) describe(cause string, all certificates, now time.Time) alarm.Alarm {
	if cause == "" {
		return alarm.ACMEFailed.New("")
	}
	var first *certificate
	for i, c := range all {
		if c.pair.Leaf != nil && m.o.wants(i) && (first == nil || c.pair.Leaf.NotAfter.Before(first.pair.Leaf.NotAfter)) {
			first = &c
		}
	}
	if first == nil {
		return alarm.ACMEFailed.New("There is no certificate for " + strings.Join(m.o.Domains, ", ") + " yet, so the self-signed one is served. " + cause)
	}
	definition, end := alarm.ACMEFailed, first.pair.Leaf.NotAfter
	if end.Sub(now) < first.lifetime()/6 {
		definition = alarm.ACMEExpiring
	}
	names := strings.Join(first.pair.Leaf.DNSNames, ", ")
	if now.After(end) {
		a := definition.New(fmt.Sprintf("The certificate for %s expired at %s. %s", names, end.Format(time.RFC3339), cause))
		a.Title = "The certificate has expired and cannot be renewed"
		return a
	}
	return definition.New(fmt.Sprintf("The certificate for %s has %s left, until %s. %s", names, formatTimeLeft(end.Sub(now)), end.Format(time.RFC3339), cause))
}

// formatTimeLeft writes d in the largest unit of which it has at least two.
func formatTimeLeft(d time.Duration) string {
	switch {
	case d >= 48*time.Hour:
		return fmt.Sprintf("%.1f days", d.Hours()/24)
	case d >= 2*time.Hour:
		return fmt.Sprintf("%d hours", d/time.Hour)
	case d >= 2*time.Minute:
		return fmt.Sprintf("%d minutes", d/time.Minute)
	case d >= 2*time.Second:
		return fmt.Sprintf("%d seconds", d/time.Second)
	}
	return "less than 2 seconds"
}

// A stopwatch measures how long a condition has been true without interruption.
type stopwatch struct{ start time.Time }

func (s *stopwatch) measure(condition bool, now time.Time) time.Duration {
	if !condition {
		s.start = time.Time{}
		return 0
	}
	if s.start.IsZero() {
		s.start = now
	}
	return now.Sub(s.start)
}

// lead does the leader's work whenever this node is the leader.
func (m *Manager) lead(ctx context.Context) {
	var failures loglimit.Limiter
	var term stopwatch
	for wait := time.Duration(0); periodic.Sleep(ctx, wait); {
		wait = periodic.Until(pollInterval)
		leads := m.o.Store.Leads() && m.o.Gate.Check(gate.ClusterWork) == nil
		if elapsed := term.measure(leads, time.Now()); !leads || elapsed < leaderDelay && len(m.o.Store.Members()) > 1 {
			continue
		}
		if err := m.step(ctx); err != nil && ctx.Err() == nil && !errors.Is(err, raftstore.ErrSecretChanged) {
			if suppressed, ok := failures.Allow(time.Minute); ok {
				m.o.Log.Warn("cannot store the state of the certificate order", "err", err, loglimit.Key, suppressed)
			}
			wait = storePause
		}
		m.client.CloseIdleConnections()
	}
}

// step does the next thing that is due, and returns only errors of the store. It may act on an outdated view, because
// its first write then fails.
func (m *Manager) step(ctx context.Context) error {
	v, now := m.o.Store.View(), time.Now()
	all, p := m.certs.Load().read(v), readProgress(v).adapt(m.o.Settings)
	if i, at := all.next(m.o.Settings, p); !at.After(now) {
		return m.attempt(ctx, &p, i, all)
	}
	for i, c := range all {
		// The certificate came from a former leader or from a backup, or it has been turned off.
		if name := certificateNames[i]; p.of(name).Attempts > 0 && (!m.o.wants(i) || c.dueAt(m.o.Settings).After(now)) {
			p.choose(name)
			return m.finish(ctx, &p)
		}
	}
	for i, c := range all {
		if m.o.wants(i) && c.dueAt(m.o.Settings).After(now) && !c.CheckAt.After(now) {
			m.checkRenewalInfo(ctx, &c)
			return m.save(ctx, certificateNames[i], &c.stored, c)
		}
	}
	return nil
}
