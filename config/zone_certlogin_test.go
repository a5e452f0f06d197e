package config

import "testing"

func TestCertLoginNeedsPrivateCA(t *testing.T) {
	for name, c := range map[string]struct {
		listener Listener
		valid    bool
	}{
		"verified":        {Listener{TLS: &TLS{VerifyPeer: true, CAFile: "ca.pem"}}, true},
		"load balancer":   {Listener{ProxyProtocol: true}, true},
		"pre-shared keys": {Listener{TLS: &TLS{}, datagrams: true}, true},
		"system roots":    {Listener{TLS: &TLS{VerifyPeer: true}}, false},
		"not verified":    {Listener{TLS: &TLS{CAFile: "ca.pem"}}, false},
		"plain TCP":       {Listener{}, false},
	} {
		if err := c.listener.CheckCertLogin(); err != nil {
			t.Errorf("%s with the key off: %v", name, err)
		}
		c.listener.PeerCertLogin = true
		if err := c.listener.CheckCertLogin(); (err == nil) != c.valid {
			t.Errorf("%s: got %v, want valid %t", name, err, c.valid)
		}
	}
}
