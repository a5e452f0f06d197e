package diagnosis

import (
	"crypto/x509"
	"testing"
	"time"
)

func TestRenewedCertificateAlertsOnlyWhenExpired(t *testing.T) {
	now := time.Now()
	end := now.Add(10 * time.Second)
	m := &Monitor{o: Options{
		Certificates: func() map[string]*x509.Certificate { return map[string]*x509.Certificate{"a": {NotAfter: end}} },
		RenewsItself: func(string) bool { return true },
	}}
	if got := m.certificates(now); len(got) > 0 {
		t.Errorf("a short-lived certificate: got %v", got)
	}
	end = now.Add(30 * time.Second)
	if got := m.certificates(now.Add(20 * time.Second)); len(got) > 0 {
		t.Errorf("a renewed certificate: got %v", got)
	}
	if got := m.certificates(now.Add(40 * time.Second)); len(got) != 1 {
		t.Errorf("an expired certificate: got %v", got)
	}
}
