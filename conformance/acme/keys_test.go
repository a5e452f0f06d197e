//go:build integration

package acme

import (
	"bytes"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"io"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// signedFields returns the fields of the payload of an ACME request, whose body can then be read again.
func signedFields(r *http.Request) (fields struct{ CSR, Replaces string }) {
	body, _ := io.ReadAll(r.Body)
	r.Body = io.NopCloser(bytes.NewReader(body))
	var signed struct{ Payload string }
	_ = json.Unmarshal(body, &signed) // Pebble reports a malformed request
	payload, _ := base64.RawURLEncoding.DecodeString(signed.Payload)
	_ = json.Unmarshal(payload, &fields)
	return fields
}

func TestRefusedKeyTypeDoesNotBlockTheOther(t *testing.T) {
	t.Parallel()
	for refused, allowed := range map[x509.PublicKeyAlgorithm]x509.PublicKeyAlgorithm{x509.RSA: x509.ECDSA, x509.ECDSA: x509.RSA} {
		t.Run(refused.String(), func(t *testing.T) {
			t.Parallel()
			a := startAuthority(t, 20)
			a.inject(func(w http.ResponseWriter, r *http.Request) bool {
				der, _ := base64.RawURLEncoding.DecodeString(signedFields(r).CSR)
				csr, err := x509.ParseCertificateRequest(der)
				return err == nil && csr.PublicKeyAlgorithm == refused && problem(w, http.StatusBadRequest, "badCSR", "key type not allowed")
			})
			n := newNodes(t, a, 1)[0]
			n.Start(t)
			first := a.awaitIssued(t, n.Settings[mqttTLS], allowed, nil)
			awaitOutput(t, n, "alarms", "key type not allowed", "acme.key_types")
			a.awaitIssued(t, n.Settings[mqttTLS], allowed, first)

			n.Kill()
			n.Settings["acme.key_types"] = allowed.String()
			n.Start(t)
			awaitOutput(t, n, "alarms", "no active alarms")
		})
	}
}

func TestKeysAreRevokedAndReplaced(t *testing.T) {
	t.Parallel()
	a := startAuthority(t, ninetyDays)
	n := newNodes(t, a, 1)[0]
	n.Start(t)
	rsa, ecdsa := a.awaitIssued(t, n.Settings[mqttTLS], x509.RSA, nil), a.awaitIssued(t, n.Settings[mqttTLS], x509.ECDSA, nil)

	a.inject(inMaintenance)
	if out, err := n.Ctl("certificates", "replace", "--revoke").CombinedOutput(); err == nil || !strings.Contains(string(out), "were not replaced") {
		t.Errorf("while the CA is down: got %v, %s", err, out)
	}
	var plainOrders atomic.Int32
	a.inject(func(_ http.ResponseWriter, r *http.Request) bool {
		if r.URL.Path == newOrderPath && signedFields(r).Replaces == "" {
			plainOrders.Add(1)
		}
		return false
	})
	testkit.Run(t, n.Ctl("certificates", "replace", "--revoke"))
	for _, old := range []*x509.Certificate{rsa, ecdsa} {
		if now := a.awaitIssued(t, n.Settings[mqttTLS], old.PublicKeyAlgorithm, old); bytes.Equal(now.RawSubjectPublicKeyInfo, old.RawSubjectPublicKeyInfo) {
			t.Errorf("the new %v certificate has the old key", old.PublicKeyAlgorithm)
		}
		if status, err := a.status(old); err != nil || !strings.Contains(status.Body, "Revoked") {
			t.Errorf("the CA says about the old certificate: %v, %v", status, err)
		}
	}
	if got := plainOrders.Load(); got != 0 {
		t.Errorf("%d orders do not name the certificate that they replace", got)
	}
}

func TestExternalAccountBinding(t *testing.T) {
	t.Parallel()
	key := base64.RawURLEncoding.EncodeToString(bytes.Repeat([]byte{0xfb}, 32))
	a := startAuthorityWith(t, ninetyDays, map[string]any{"externalAccountBindingRequired": true, "externalAccountMACKeys": map[string]string{"plant": key}})
	n := newNodes(t, a, 1)[0]
	n.Start(t)
	awaitOutput(t, n, "alarms", "acme.eab_key_id")
	n.Kill()
	n.Settings["acme.eab_key_id"], n.Settings["acme.eab_hmac_key"] = "plant", key
	n.Start(t)
	a.awaitIssued(t, n.Settings[mqttTLS], x509.ECDSA, nil)
	a.awaitIssued(t, n.Settings[mqttTLS], x509.RSA, nil)

	c, err := net.Dial("tcp", a.httpAddress)
	testkit.Must(t, err)
	defer c.Close()
	exchange(t, c, "PROXY TCP4 192.0.2.1 192.0.2.2 1234 80\r\nGET / HTTP/1.1\r\nHost: "+domain+"\r\n\r\n", "HTTP/1.1 404")
}
