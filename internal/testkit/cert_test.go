package testkit

import (
	"crypto/tls"
	"crypto/x509"
	"testing"
)

func TestIssuedCertificateVerifies(t *testing.T) {
	ca := NewCA(t)
	pair, err := tls.LoadX509KeyPair(ca.Issue(t, LeafTemplate("server")).Write(t, t.TempDir()))
	Must(t, err)
	if _, err := pair.Leaf.Verify(x509.VerifyOptions{Roots: ca.Pool(), DNSName: "127.0.0.1"}); err != nil {
		t.Errorf("its own CA: %v", err)
	}
	if _, err := pair.Leaf.Verify(x509.VerifyOptions{Roots: NewCA(t).Pool()}); err == nil {
		t.Error("another CA verifies the certificate")
	}
}
