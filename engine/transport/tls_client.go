package transport

import (
	"cmp"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/tls"
	"slices"
)

// adaptToClients gives a client a variant of cfg if it has a small buffer, or would get a needlessly expensive curve. Each variant is
// copied during its handshake, so it has whatever was set in cfg after [TLS.Config], such as the CAs that a renewal keeps.
func (o TLS) adaptToClients(cfg *tls.Config) {
	next := cfg.GetConfigForClient
	cfg.GetConfigForClient = func(h *tls.ClientHelloInfo) (*tls.Config, error) {
		base := cfg
		if next != nil {
			chosen, err := next(h)
			if err != nil {
				return nil, err
			}
			base = cmp.Or(chosen, cfg)
		}
		variant := base
		if cert := certificateForP384(h, base); cert != nil {
			// crypto/tls takes the client's first curve that is enabled, so no other one may be. It would then find no certificate
			// with another curve by itself.
			variant = base.Clone()
			variant.CurvePreferences = []tls.CurveID{tls.CurveP384}
			variant.Certificates, variant.GetCertificate = []tls.Certificate{*cert}, nil
		}
		if limit := o.recordLimit(h); limit < maxRecordSize && !o.NoTickets {
			if variant == base {
				variant = base.Clone()
			}
			variant.WrapSession = limitTickets(cfg, limit)
		}
		return variant, nil
	}
}

// certificateForP384 returns the certificate for a client that would get P-521 although it offers P-384, and nil for any other client.
// That happens before TLS 1.3, where the client's order decides. A certificate with a P-521 key keeps its curve.
func certificateForP384(h *tls.ClientHelloInfo, cfg *tls.Config) *tls.Certificate {
	if slices.Contains(h.SupportedVersions, tls.VersionTLS13) && cmp.Or(cfg.MaxVersion, tls.VersionTLS13) >= tls.VersionTLS13 {
		return nil
	}
	first := slices.IndexFunc(h.SupportedCurves, func(c tls.CurveID) bool {
		return c == tls.X25519 || c == tls.CurveP256 || c == tls.CurveP384 || c == tls.CurveP521
	})
	if first < 0 || h.SupportedCurves[first] != tls.CurveP521 || !slices.Contains(h.SupportedCurves, tls.CurveP384) {
		return nil
	}
	cert := cmp.Or(usable(h, cfg.Certificates), &cfg.Certificates[0])
	if key, ok := cert.Leaf.PublicKey.(*ecdsa.PublicKey); ok && key.Curve == elliptic.P521() {
		return nil
	}
	return cert
}

// recordLimit returns the most plaintext that a record to the client may have.
func (o TLS) recordLimit(h *tls.ClientHelloInfo) int {
	limit := cmp.Or(max(o.MaxRecordSize, 0), maxRecordSize)
	if w, ok := h.Conn.(*wire); ok && w.tap != nil {
		limit = min(limit, announcedRecordSize(*w.tap))
	}
	return limit
}

// ticketOverhead is the size of a NewSessionTicket message without its ticket, in TLS 1.3. It is less in earlier versions.
const ticketOverhead = 17

// limitTickets returns a [tls.Config.WrapSession] that withholds a ticket whose message would exceed limit. A ticket contains the client's
// whole certificate chain. Several records would not help, because mbedTLS 2 cannot join them. cfg has the keys of all variants.
func limitTickets(cfg *tls.Config, limit int) func(tls.ConnectionState, *tls.SessionState) ([]byte, error) {
	return func(cs tls.ConnectionState, state *tls.SessionState) ([]byte, error) {
		ticket, err := cfg.EncryptTicket(cs, state)
		switch {
		case err != nil || len(ticket)+ticketOverhead <= limit:
			return ticket, err
		case cs.Version < tls.VersionTLS13: // the server has changed its mind (RFC 5077, section 3.3)
			return nil, nil
		}
		return []byte{0}, nil // TLS 1.3 has no empty ticket; this one leads to a full handshake
	}
}
