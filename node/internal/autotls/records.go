package autotls

import (
	"bytes"
	"context"
	"crypto"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"slices"
	"time"

	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// The names of the secrets in the metadata store. Each value is JSON.
const (
	progressName = "acme.progress"
	ecdsaName    = "acme.ecdsa"
	rsaName      = "acme.rsa"
)

// certificateNames has the order in which certificates are obtained and offered. ECDSA handshakes need less CPU time.
var certificateNames = [...]string{ecdsaName, rsaName}

// keyTypes are the values of acme.key_types, indexed like certificateNames.
var keyTypes = [...]string{"ecdsa", "rsa"}

// progress is all that another node, or this one after a crash, needs to continue the work.
type progress struct {
	Revision   int    `json:"revision"`    // keeps a value from recurring, which would satisfy an outdated condition
	AccountKey []byte `json:"account_key"` // PKCS #8
	Subject    string `json:"subject"`     // see Settings.subject
	Method     string `json:"method"`      // see Settings.method

	RetryAfter time.Time `json:"retry_after"` // the CA's own limit, which nobody can skip

	// effort belongs to the certificate Current, which was tried last. A record that release 0.4.0 has stored lacks Current,
	// and the effort then applies to all certificates.
	effort
	Current string            `json:"current,omitempty"`
	Waiting map[string]effort `json:"waiting,omitempty"` // of the other certificates, by name

	stored []byte
}

// effort is the state of the attempts to obtain one certificate.
type effort struct {
	Attempts int       `json:"attempts"` // since the last success
	Error    string    `json:"error"`    // of the last attempt
	RetryAt  time.Time `json:"retry_at"` // the end of the backoff
	Order    *order    `json:"order"`
}

// of returns the effort for the named certificate.
func (p progress) of(name string) effort {
	if p.Current == "" || p.Current == name {
		return p.effort
	}
	return p.Waiting[name]
}

// choose makes the named certificate the current one.
func (p *progress) choose(name string) {
	waiting := map[string]effort{}
	for _, other := range certificateNames {
		waiting[other] = p.of(other)
	}
	p.effort, p.Current, p.Waiting = waiting[name], name, waiting
	delete(waiting, name)
}

// endBackoff lets all certificates be ordered at once.
func (p *progress) endBackoff() {
	p.RetryAt = time.Time{}
	for name, e := range p.Waiting {
		e.RetryAt = time.Time{}
		p.Waiting[name] = e
	}
}

// nextAttempt returns the time before which the CA must not be asked for the current certificate.
func (p progress) nextAttempt() time.Time { return later(p.RetryAt, p.RetryAfter) }

// order is an order that the CA has accepted.
type order struct {
	Name   string            `json:"name"` // of the certificate
	URL    string            `json:"url"`
	Key    []byte            `json:"key"`    // PKCS #8
	Tokens map[string]string `json:"tokens"` // of the pending challenges, by domain
}

// certificate is an issued certificate with its schedule.
type certificate struct {
	Directory string    `json:"directory"`
	Chain     [][]byte  `json:"chain"`
	Key       []byte    `json:"key"` // PKCS #8
	Obtained  time.Time `json:"obtained"`
	RenewAt   time.Time `json:"renew_at"`
	CheckAt   time.Time `json:"check_at"`          // when to ask for renewal information
	Window    window    `json:"window"`            // the suggestion that RenewAt was chosen from
	Replace   bool      `json:"replace,omitempty"` // an operator has asked for a new key

	stored []byte
	pair   tls.Certificate // zero if there is no usable certificate
}

// parse sets c.pair.
func (c *certificate) parse() error {
	key, err := parseKey(c.Key)
	if err != nil {
		return err
	}
	if len(c.Chain) == 0 {
		return errors.New("the chain is empty")
	}
	leaf, err := x509.ParseCertificate(c.Chain[0])
	if err != nil {
		return err
	}
	if public, ok := leaf.PublicKey.(interface{ Equal(crypto.PublicKey) bool }); !ok || !public.Equal(key.Public()) {
		return errors.New("the certificate is for another key")
	}
	c.pair = tls.Certificate{Certificate: c.Chain, PrivateKey: key, Leaf: leaf}
	return nil
}

// satisfies reports whether c is from the configured CA and has all configured names. It may have more, so that a node
// that has not been restarted with an added name does not replace it.
func (c certificate) satisfies(s Settings) bool {
	lacks := func(name string) bool { return c.pair.Leaf.VerifyHostname(name) != nil }
	return c.pair.Leaf != nil && c.Directory == s.Directory && !slices.ContainsFunc(s.Domains, lacks)
}

func (c certificate) lifetime() time.Duration { return c.pair.Leaf.NotAfter.Sub(c.pair.Leaf.NotBefore) }

// certificates are indexed like certificateNames.
type certificates [len(certificateNames)]certificate

// read returns the stored certificates, and reuses those of all that have not changed. A record that cannot be read
// counts as missing.
func (all certificates) read(v raftstore.View) certificates {
	for i, name := range certificateNames {
		if stored, _ := v.ClusterSecret(name); !bytes.Equal(stored, all[i].stored) {
			all[i] = certificate{stored: stored}
			if json.Unmarshal(stored, &all[i]) != nil || all[i].parse() != nil {
				all[i] = certificate{stored: stored}
			}
		}
	}
	return all
}

// dueAt returns when c must be ordered. The time is zero if it is missing.
func (c certificate) dueAt(s Settings) time.Time {
	if !c.satisfies(s) {
		return time.Time{}
	}
	return c.RenewAt
}

// next returns the index of the certificate to order next, and when. Each certificate has its own backoff in p, so one
// that the CA refuses does not block the other.
func (all certificates) next(s Settings, p progress) (index int, at time.Time) {
	index = -1
	for i, c := range all {
		if due := later(c.dueAt(s), p.of(certificateNames[i]).RetryAt); s.wants(i) && (index < 0 || due.Before(at)) {
			index, at = i, due
		}
	}
	return index, later(at, p.RetryAfter)
}

// readProgress returns the stored progress. A record that cannot be read counts as missing.
func readProgress(v raftstore.View) (p progress) {
	p.stored, _ = v.ClusterSecret(progressName)
	if json.Unmarshal(p.stored, &p) != nil {
		return progress{stored: p.stored}
	}
	return p
}

// adapt returns p as it applies to s. Changed settings end the backoff, because they may fix its cause.
func (p progress) adapt(s Settings) progress {
	if p.Subject != s.subject() {
		p = progress{Revision: p.Revision, AccountKey: p.AccountKey, Subject: s.subject(), stored: p.stored}
	}
	if p.Method != s.method() {
		p.Method = s.method()
		p.endBackoff()
	}
	return p
}

// save replaces the record whose value is *stored. It fails if another node has written the record since.
func (m *Manager) save(ctx context.Context, name string, stored *[]byte, record any) error {
	value, err := json.Marshal(record)
	if err == nil {
		err = m.o.Store.PutClusterSecret(ctx, name, *stored, value)
	}
	if err == nil {
		*stored = value
	}
	return err
}

func (m *Manager) saveProgress(ctx context.Context, p *progress) error {
	p.Revision++
	return m.save(ctx, progressName, &p.stored, p)
}

func parseKey(der []byte) (crypto.Signer, error) {
	key, err := x509.ParsePKCS8PrivateKey(der)
	if signer, ok := key.(crypto.Signer); ok && err == nil {
		return signer, nil
	}
	return nil, errors.New("the stored key is invalid")
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}
