package certfile

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"crypto/x509"
	"encoding/hex"
	"errors"
	"fmt"
	"math/big"
	"slices"
	"time"

	"golang.org/x/crypto/cryptobyte"
	der "golang.org/x/crypto/cryptobyte/asn1"
)

// Revocations are the verified certificate revocation lists (CRLs) of one file. They are immutable.
//
// The CA of each list must be in the CA file. A certificate can then be checked without the chain that its client sent,
// which is no longer known when a list changes under an open connection.
type Revocations struct {
	issuers map[string][]*issuer // by raw subject
	digest  string
}

// issuer is a CA with what its lists say.
type issuer struct {
	ca      *x509.Certificate
	lists   []listInfo
	serials map[string]struct{} // revoked serial numbers
	revoked bool                // the CA itself is revoked, directly or through its own issuer
}

// listInfo describes one CRL, without its entries.
type listInfo struct {
	scope
	thisUpdate, nextUpdate time.Time
	number                 *big.Int // nil if the CA does not number its lists
}

// precedes reports whether l is older than other. A higher number takes precedence over the date, so that a list from a CA
// with a wrong clock does not block its successors. A lower number proves nothing, because a CA's counter may be reset.
// Nor does a date in the future take precedence over a current list.
func (l *listInfo) precedes(other listInfo) bool {
	if other.isPostdated() && !l.isPostdated() && (l.nextUpdate.IsZero() || l.nextUpdate.After(time.Now())) {
		return false
	}
	renumbered := l.number != nil && other.number != nil && l.scope.equal(other.scope) && l.number.Cmp(other.number) > 0
	return !renumbered && l.thisUpdate.Before(other.thisUpdate)
}

// clockSkew is how far a CA's clock may be ahead without counting as wrong.
const clockSkew = time.Minute

func (l *listInfo) isPostdated() bool { return time.Until(l.thisUpdate) > clockSkew }

// LoadRevocations loads a file of CRLs in any mix of PEM and DER, and verifies them against the CAs in caFile.
func LoadRevocations(crlFile, caFile string) (*Revocations, error) {
	cas, err := LoadAuthorities(caFile)
	if err != nil {
		return nil, err
	}
	return load("CRL file", crlFile, func(data []byte) (*Revocations, error) { return ParseRevocations(data, cas) })
}

// ParseRevocations is LoadRevocations for the content of a file.
func ParseRevocations(data []byte, cas []*x509.Certificate) (*Revocations, error) {
	encoded, err := splitLists(data)
	if err != nil {
		return nil, err
	}
	r := &Revocations{issuers: map[string][]*issuer{}}
	for _, ca := range cas {
		r.issuers[string(ca.RawSubject)] = append(r.issuers[string(ca.RawSubject)], &issuer{ca: ca, serials: map[string]struct{}{}})
	}
	slices.SortFunc(encoded, bytes.Compare)
	sum := sha256.Sum256(slices.Concat(encoded...))
	r.digest = hex.EncodeToString(sum[:8])
	for _, raw := range encoded {
		list, err := parseList(raw)
		if err == nil {
			err = r.add(list)
		}
		if err != nil {
			return nil, err
		}
	}
	for again := true; again; { // a revoked CA takes the CAs below it along
		again = false
		for _, ca := range cas {
			for _, i := range r.issuers[string(ca.RawSubject)] {
				if i.ca == ca && !i.revoked && !isRoot(ca) && r.revokes(ca) {
					i.revoked, again = true, true
				}
			}
		}
	}
	return r, nil
}

// splitLists returns the encoded lists of a file.
func splitLists(data []byte) (lists [][]byte, err error) {
	blocks, err := parts(data, "complete CRL")
	if err != nil {
		return nil, err
	}
	for _, b := range blocks {
		if b.Type == typeCRL {
			lists = append(lists, b.Bytes)
		}
	}
	if len(lists) == 0 {
		return nil, explainBlocks(blocks, "complete CRL")
	}
	return lists, nil
}

// parseList parses a CRL of version 1 or 2.
func parseList(raw []byte) (*x509.RevocationList, error) {
	var outer, signed, fields cryptobyte.String
	if in := cryptobyte.String(raw); !in.ReadASN1(&outer, der.SEQUENCE) || !in.Empty() || !outer.ReadASN1Element(&signed, der.SEQUENCE) {
		return nil, errors.New("contains a damaged CRL")
	}
	// Package x509 parses only version 2, but "openssl ca" writes version 1 unless it is configured to number its
	// lists. Version 1 merely lacks the version field, so a copy with that field is parsed.
	if in := signed; in.ReadASN1(&fields, der.SEQUENCE) && !fields.PeekASN1Tag(der.INTEGER) {
		var b cryptobyte.Builder
		b.AddASN1(der.SEQUENCE, func(b *cryptobyte.Builder) {
			b.AddASN1(der.SEQUENCE, func(b *cryptobyte.Builder) {
				b.AddASN1Int64(1)
				b.AddBytes(fields)
			})
			b.AddBytes(outer)
		})
		raw = b.BytesOrPanic() // only a length beyond 4 GiB fails
	}
	list, err := x509.ParseRevocationList(raw)
	if err != nil {
		return nil, fmt.Errorf("contains something that is not a valid CRL: %w", err)
	}
	list.RawTBSRevocationList = signed
	critical := false
	for _, x := range list.Extensions {
		critical = critical || x.Critical && !x.Id.Equal(oidDistributionPoint) || x.Id.Equal(oidDelta)
	}
	for _, entry := range list.RevokedCertificateEntries {
		for _, x := range entry.Extensions {
			critical = critical || x.Critical
		}
	}
	if critical {
		return nil, fmt.Errorf("the CRL of %q has an unsupported critical extension; delta CRLs and indirect CRLs cannot be used", list.Issuer)
	}
	return list, nil
}

// add files a list under the CAs that signed it.
func (r *Revocations) add(list *x509.RevocationList) error {
	covered, err := scopeOf(list)
	if err != nil {
		return fmt.Errorf("the CRL of %q %w", list.Issuer, err)
	}
	named, signed := r.issuers[string(list.RawIssuer)], false
	for _, i := range named {
		if i.ca.CheckSignature(list.SignatureAlgorithm, list.RawTBSRevocationList, list.Signature) != nil {
			continue
		}
		signed = true
		i.lists = append(i.lists, listInfo{covered, list.ThisUpdate, list.NextUpdate, list.Number})
		for _, entry := range list.RevokedCertificateEntries {
			i.serials[entry.SerialNumber.Text(16)] = struct{}{}
		}
	}
	switch {
	case len(named) == 0:
		return fmt.Errorf("the CRL of %q cannot be verified, because that CA is not in cacertfile; add the CA's certificate there", list.Issuer)
	case !signed:
		return fmt.Errorf("the CRL of %q was not signed by the CA of that name in cacertfile", list.Issuer)
	}
	return nil
}

func (i *issuer) revokes(serial *big.Int) bool {
	_, listed := i.serials[serial.Text(16)]
	return listed || i.revoked
}

// newest returns the most recent list with the scope s, or nil.
func (i *issuer) newest(s scope) (newest *listInfo) {
	for n, l := range i.lists {
		if l.scope.equal(s) && (newest == nil || l.thisUpdate.After(newest.thisUpdate)) {
			newest = &i.lists[n]
		}
	}
	return newest
}

// revokes reports whether c or one of its CAs is revoked. The signature tells CAs with the same name apart.
func (r *Revocations) revokes(c *x509.Certificate) bool {
	return slices.ContainsFunc(r.issuers[string(c.RawIssuer)], func(i *issuer) bool {
		return i.revokes(c.SerialNumber) && i.ca.CheckSignature(c.SignatureAlgorithm, c.RawTBSCertificate, c.Signature) == nil
	})
}

// Revokes reports whether a certificate in DER form is revoked. It is cheap for a certificate that is not.
func (r *Revocations) Revokes(raw []byte) bool {
	in, serial := cryptobyte.String(raw), new(big.Int)
	var certificate, name cryptobyte.String
	if !in.ReadASN1(&certificate, der.SEQUENCE) || !certificate.ReadASN1(&in, der.SEQUENCE) ||
		!in.SkipOptionalASN1(der.Tag(0).Constructed().ContextSpecific()) ||
		!in.ReadASN1Integer(serial) || !in.SkipASN1(der.SEQUENCE) || !in.ReadASN1Element(&name, der.SEQUENCE) ||
		!slices.ContainsFunc(r.issuers[string(name)], func(i *issuer) bool { return i.revokes(serial) }) {
		return false
	}
	c, err := x509.ParseCertificate(raw)
	return err != nil || r.revokes(c)
}

// Check returns an error if the first certificate of a verified chain is revoked, or if no list of its issuer covers it.
func (r *Revocations) Check(chain []*x509.Certificate) error {
	c, ca := chain[0], chain[min(1, len(chain)-1)]
	if r.revokes(c) {
		return fmt.Errorf("the certificate of %q with serial number %X is revoked", c.Subject, c.SerialNumber)
	}
	var lists []listInfo
	for _, i := range r.issuers[string(c.RawIssuer)] {
		if len(chain) == 1 || bytes.Equal(i.ca.RawSubjectPublicKeyInfo, ca.RawSubjectPublicKeyInfo) {
			lists = append(lists, i.lists...)
		}
	}
	switch {
	case len(lists) == 0:
		return fmt.Errorf("crlfile has no CRL of %q, which issued the certificate of %q", c.Issuer, c.Subject)
	case !slices.ContainsFunc(lists, func(l listInfo) bool { return l.covers(c) }):
		return fmt.Errorf("crlfile has no CRL of %q that covers the certificate of %q: the one that it has covers only %s", c.Issuer, c.Subject, lists[0].scope)
	}
	return nil
}

// HasExpiredFor reports whether the newest of the lists that cover c is past its next update time.
func (r *Revocations) HasExpiredFor(c *x509.Certificate) bool {
	for _, i := range r.issuers[string(c.RawIssuer)] {
		for _, l := range i.lists {
			if due := i.newest(l.scope).nextUpdate; l.covers(c) && !due.IsZero() && time.Now().After(due) {
				return true
			}
		}
	}
	return false
}

// CheckReplacement returns an error if next lacks a list of r, or has an older one, for a CA that both know. Such a
// file is more often a failed or stale copy than an intent to accept revoked certificates again.
func (r *Revocations) CheckReplacement(next *Revocations) error {
	for name, issuers := range r.issuers {
		for _, was := range issuers {
			for _, now := range next.issuers[name] {
				if now.revoked || !bytes.Equal(was.ca.RawSubjectPublicKeyInfo, now.ca.RawSubjectPublicKeyInfo) {
					continue
				}
				for _, before := range was.lists {
					// A complete list replaces any list.
					switch after := cmp.Or(now.newest(before.scope), now.newest(scope{})); {
					case after == nil:
						return fmt.Errorf("the CRL of %q for %s is missing", was.ca.Subject, before.scope)
					case after.precedes(before):
						return fmt.Errorf("the CRL of %q is older than the one in use (%s instead of %s); to use it anyway, restart the node",
							was.ca.Subject, after.thisUpdate.Format(time.RFC3339), before.thisUpdate.Format(time.RFC3339))
					}
				}
			}
		}
	}
	return nil
}

// NextUpdate returns the earliest time by which a CA has promised a newer list, or the zero time.
func (r *Revocations) NextUpdate() (due time.Time) {
	for _, issuers := range r.issuers {
		for _, i := range issuers {
			for _, l := range i.lists {
				if at := i.newest(l.scope).nextUpdate; !at.IsZero() && (due.IsZero() || at.Before(due)) {
					due = at
				}
			}
		}
	}
	return due
}

// Postdated returns the latest date of a list if that is in the future, or else the zero time.
func (r *Revocations) Postdated() (date time.Time) {
	for _, issuers := range r.issuers {
		for _, i := range issuers {
			for _, l := range i.lists {
				if l.isPostdated() && l.thisUpdate.After(date) {
					date = l.thisUpdate
				}
			}
		}
	}
	return date
}

// Digest returns a checksum of the lists that ignores their order and the file's format.
func (r *Revocations) Digest() string { return r.digest }
