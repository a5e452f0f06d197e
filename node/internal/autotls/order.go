package autotls

import (
	"context"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"golang.org/x/crypto/acme"

	"github.com/lacewing-mqtt/lacewing/internal/periodic"
)

const (
	maxNonceRetries = 20
	maxErrorLength  = 1000
	// replicationPause lets the other nodes apply a challenge before the CA asks them. A TLS handshake cannot wait for it.
	replicationPause = time.Second
)

// errUnusable marks an order that cannot succeed any more.
var errUnusable = errors.New("the order cannot be completed")

// finalizeError is a failure after the CA has seen the key, so it may not apply to the other key type.
type finalizeError struct{ error }

func (e finalizeError) Unwrap() error { return e.error }

// attempt tries once to replace one of the certificates, and stores the outcome.
func (m *Manager) attempt(ctx context.Context, p *progress, index int, all certificates) (err error) {
	name, old := certificateNames[index], all[index]
	p.choose(name)
	if p.AccountKey == nil {
		if p.AccountKey, err = newKey(ecdsaName); err != nil {
			return err
		}
	}
	p.Attempts++
	if p.Order == nil || p.Order.Name != name {
		p.Order, p.RetryAt = nil, time.Now().Add(backoff(p.Attempts, old, time.Now())) // in case this process crashes
	}
	if err := m.saveProgress(ctx, p); err != nil {
		return err
	}
	limited, cancel := context.WithTimeout(ctx, orderTimeout)
	defer cancel()
	c, err := m.obtain(limited, p, old)
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if err != nil {
		p.recordFailure(err, time.Now(), backoff(p.Attempts, old, time.Now()))
		if _, own := errors.AsType[finalizeError](err); !own {
			m.shareFailure(p, all)
		}
		m.o.Log.Warn("certificate order failed", "domains", strings.Join(m.o.Domains, ","), "key", keyTypes[index], "err", p.Error, "retry", p.nextAttempt().UTC().Format(time.RFC3339))
		return m.saveProgress(ctx, p)
	}
	if err := m.save(ctx, name, &old.stored, c); err != nil {
		return err
	}
	m.o.Always.Info("certificate obtained", "domains", strings.Join(m.o.Domains, ","), "key", c.pair.Leaf.PublicKeyAlgorithm.String(), "expires", c.pair.Leaf.NotAfter.Format(time.RFC3339))
	return m.finish(ctx, p)
}

// shareFailure counts a failure that has nothing to do with the key for the other certificates that are due. Ordering them
// too would double the failed validations, which CAs limit.
func (m *Manager) shareFailure(p *progress, all certificates) {
	now := time.Now()
	for i, c := range all {
		if e, waits := p.Waiting[certificateNames[i]]; waits && m.o.wants(i) && !c.dueAt(m.o.Settings).After(now) {
			if e.Error = p.Error; !e.RetryAt.After(now) {
				e.Attempts++
				e.RetryAt = now.Add(backoff(e.Attempts, c, now))
			}
			p.Waiting[certificateNames[i]] = e
		}
	}
}

// finish forgets the order and the failures of the current certificate.
func (m *Manager) finish(ctx context.Context, p *progress) error {
	p.effort = effort{}
	return m.saveProgress(ctx, p)
}

// recordFailure schedules the next attempt. The order is kept unless the CA has rejected it for good.
func (p *progress) recordFailure(err error, now time.Time, wait time.Duration) {
	text := strings.Join(strings.Fields(err.Error()), " ")
	p.Error, p.RetryAt = strings.TrimSuffix(strings.ToValidUTF8(text[:min(len(text), maxErrorLength)], ""), "."), now.Add(wait)
	_, unauthorized := errors.AsType[*acme.AuthorizationError](err)
	_, invalid := errors.AsType[*acme.OrderError](err)
	final := unauthorized || invalid || errors.Is(err, errUnusable)
	if e, ok := errors.AsType[*acme.Error](err); ok {
		p.RetryAfter = now.Add(min(retryAfter(e.Header, now), maxRetryAfter))
		// An order is not ready if a former leader has just finalized it.
		temporary := e.StatusCode == http.StatusTooManyRequests || isProblem(e, "badNonce") || isProblem(e, "orderNotReady")
		final = e.StatusCode/100 == 4 && !temporary
		if isProblem(e, "badCSR") || isProblem(e, "badPublicKey") {
			p.Error += "; if the CA refuses this key type, remove it from acme.key_types"
		}
	}
	if final {
		p.Order = nil
	}
}

func isProblem(e *acme.Error, kind string) bool {
	return e.ProblemType == "urn:ietf:params:acme:error:"+kind
}

// obtain continues the stored order, or places a new one, until it has the certificate.
func (m *Manager) obtain(ctx context.Context, p *progress, old certificate) (c certificate, err error) {
	client, err := m.login(ctx, p)
	if err != nil {
		return c, err
	}
	var o *acme.Order
	if p.Order != nil {
		o, err = client.GetOrder(ctx, p.Order.URL)
	} else {
		o, err = m.placeOrder(ctx, client, p, old)
	}
	if err != nil {
		return c, err
	}
	if o.Status == acme.StatusPending || o.Status == acme.StatusInvalid { // the authorizations say why it is invalid
		if err := m.authorize(ctx, client, p, o.AuthzURLs); err != nil {
			return c, err
		}
	}
	if o, err = client.WaitOrder(ctx, p.Order.URL); err != nil {
		return c, err
	}
	c = certificate{Directory: m.o.Directory, Key: p.Order.Key}
	if c.Chain, err = m.fetchChain(ctx, client, o, c.Key); err != nil {
		return c, finalizeError{err}
	}
	if err := c.parse(); err != nil {
		return c, fmt.Errorf("%w: the CA sent an invalid certificate: %w", errUnusable, err)
	}
	if !c.satisfies(m.o.Settings) {
		return c, fmt.Errorf("%w: the CA sent a certificate for %q", errUnusable, c.pair.Leaf.DNSNames)
	}
	c.Obtained = time.Now()
	c.schedule(window{})
	return c, nil
}

// login returns a client for the account, which it creates if the CA does not know the key.
func (m *Manager) login(ctx context.Context, p *progress) (*acme.Client, error) {
	key, err := parseKey(p.AccountKey)
	if err != nil {
		p.AccountKey, p.Order = nil, nil
		return nil, err
	}
	client, account := m.newClient(m.o.Directory, key), &acme.Account{}
	if m.o.Email != "" {
		account.Contact = []string{"mailto:" + m.o.Email}
	}
	directory, err := client.Discover(ctx)
	if err != nil {
		return nil, fmt.Errorf("read acme.directory: %w", err)
	}
	err = m.register(ctx, client, *account, directory.ExternalAccountRequired)
	if errors.Is(err, acme.ErrAccountAlreadyExists) {
		if err = nil; m.o.Email != "" {
			_, err = client.UpdateReg(ctx, account)
		}
	}
	if e, ok := errors.AsType[*acme.Error](err); ok && isProblem(e, "unauthorized") { // the account was deactivated
		p.AccountKey, p.Order = nil, nil
	}
	return client, err
}

func (m *Manager) newClient(directory string, key crypto.Signer) *acme.Client {
	return &acme.Client{Key: key, DirectoryURL: directory, HTTPClient: m.client, UserAgent: "lacewing", RetryBackoff: retryNonce}
}

// register creates the account, or returns acme.ErrAccountAlreadyExists.
func (m *Manager) register(ctx context.Context, client *acme.Client, account acme.Account, needsBinding bool) (err error) {
	if account.ExternalAccountBinding, err = m.o.binding(); err != nil {
		return err
	}
	if account.ExternalAccountBinding != nil || needsBinding { // some CAs accept a binding only once
		switch existing, err := client.GetReg(ctx, ""); {
		case err == nil:
			client.KID = acme.KeyID(existing.URI)
			return acme.ErrAccountAlreadyExists
		case !errors.Is(err, acme.ErrNoAccount):
			return err
		case account.ExternalAccountBinding == nil:
			return errors.New("the CA requires external account binding; set acme.eab_key_id and acme.eab_hmac_key")
		}
	}
	_, err = client.Register(ctx, &account, acme.AcceptTOS)
	return err
}

// retryNonce repeats a request whose nonce was rejected, which is the only status 400 that the client asks about. Other
// errors end the attempt, so that the wait is stored.
func retryNonce(n int, _ *http.Request, r *http.Response) time.Duration {
	if r.StatusCode != http.StatusBadRequest || n > maxNonceRetries {
		return 0
	}
	return time.Duration(n) * 10 * time.Millisecond
}

// placeOrder orders the successor of old, which is the current certificate of p.
func (m *Manager) placeOrder(ctx context.Context, client *acme.Client, p *progress, old certificate) (o *acme.Order, err error) {
	key, err := newKey(p.Current)
	if err != nil {
		return nil, err
	}
	url := ""
	if old.satisfies(m.o.Settings) {
		// The CA refuses this if an abandoned order has claimed the certificate, or if the account has changed.
		if url, err = m.placeRenewal(ctx, client, old); err != nil {
			if e, ok := errors.AsType[*acme.Error](err); ok && retryAfter(e.Header, time.Now()) > 0 {
				return nil, err
			}
			m.o.Log.Info("cannot order a renewal: ordering a new certificate", "err", err)
		}
	}
	if url == "" {
		if o, err = client.AuthorizeOrder(ctx, acme.DomainIDs(m.o.Domains...)); err != nil {
			return nil, err
		}
		url = o.URI
	}
	p.Order, p.RetryAt = &order{Name: p.Current, URL: url, Key: key}, time.Time{} // continuing an order needs no backoff
	if err := m.saveProgress(ctx, p); err != nil || o != nil {
		return o, err
	}
	return client.GetOrder(ctx, url)
}

// authorize publishes the answers to the pending challenges, and waits until the CA has checked them.
func (m *Manager) authorize(ctx context.Context, client *acme.Client, p *progress, urls []string) error {
	kind := "http-01"
	if m.o.Listener == "" {
		kind = "tls-alpn-01"
	}
	var pending []*acme.Challenge
	p.Order.Tokens = map[string]string{}
	for _, url := range urls {
		a, err := client.GetAuthorization(ctx, url)
		if err != nil {
			return err
		}
		if a.Status == acme.StatusValid || a.Status == acme.StatusInvalid {
			continue
		}
		if a.Status != acme.StatusPending {
			return fmt.Errorf("%w: the authorization for %s is %s", errUnusable, a.Identifier.Value, a.Status)
		}
		i := slices.IndexFunc(a.Challenges, func(c *acme.Challenge) bool { return c.Type == kind })
		if i < 0 {
			return fmt.Errorf("%w: the CA offers no %s challenge for %s; change acme.listener", errUnusable, kind, a.Identifier.Value)
		}
		p.Order.Tokens[normalizeDomain(a.Identifier.Value)] = a.Challenges[i].Token
		if a.Challenges[i].Status == acme.StatusPending {
			pending = append(pending, a.Challenges[i])
		}
	}
	if err := m.saveProgress(ctx, p); err != nil {
		return err
	}
	if len(pending) > 0 && len(m.o.Store.Members()) > 1 && !periodic.Sleep(ctx, replicationPause) {
		return ctx.Err()
	}
	for _, c := range pending {
		if _, err := client.Accept(ctx, c); err != nil {
			return err
		}
	}
	for _, url := range urls {
		if _, err := client.WaitAuthorization(ctx, url); err != nil {
			return err
		}
	}
	return nil
}

// fetchChain downloads the certificate of an order. It finalizes the order first, unless an earlier attempt has.
func (m *Manager) fetchChain(ctx context.Context, client *acme.Client, o *acme.Order, keyDER []byte) ([][]byte, error) {
	if o.Status == acme.StatusValid {
		return client.FetchCert(ctx, o.CertURL, true)
	}
	key, err := parseKey(keyDER)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errUnusable, err)
	}
	request := &x509.CertificateRequest{DNSNames: m.o.Domains}
	if len(m.o.Domains[0]) <= 64 { // the limit of a common name, which some old devices check in place of the DNS names
		request.Subject.CommonName = m.o.Domains[0]
	}
	csr, err := x509.CreateCertificateRequest(rand.Reader, request, key)
	if err != nil {
		return nil, err
	}
	chain, _, err := client.CreateCertFromOrder(ctx, o, csr, true)
	return chain, err
}

// newKey returns a private key for the named certificate, in PKCS #8 format.
func newKey(name string) (der []byte, err error) {
	var key crypto.Signer
	if name == rsaName {
		key, err = rsa.GenerateKey(rand.Reader, 2048)
	} else {
		key, err = ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	}
	if err != nil {
		return nil, err
	}
	return x509.MarshalPKCS8PrivateKey(key)
}
