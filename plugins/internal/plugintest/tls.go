package plugintest

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// TLSServer describes the server of an authentication plugin. The system does not trust its certificate.
type TLSServer struct {
	Prefix string // of the plugin's TLS keys
	CAFile string // the CA that has issued the certificate
	// Start starts a broker whose plugin connects with TLS, and has the given settings too.
	Start func(t *testing.T, settings ...string) *Broker
	Login *packet.Connect
}

// CheckVerification tests with which TLS settings the plugin trusts the server, and that it otherwise names the remedies.
func (s TLSServer) CheckVerification(t *testing.T) {
	ca, otherCA := "cacertfile="+s.CAFile, "cacertfile="+filepath.Join(testkit.Certificates(t), "ca.pem")
	const otherName = "server_name_indication=other.invalid"
	for _, c := range []struct {
		name    string
		keys    []string
		trusted bool
	}{
		{"default", nil, false},
		{"verify_none", []string{"verify=verify_none"}, true},
		{"verify_none and another CA", []string{"verify=verify_none", otherCA}, true},
		{"its CA", []string{ca}, true},
		{"its CA and another name", []string{ca, otherName}, false},
		{"verify_ca and another name", []string{"verify=verify_ca", ca, otherName}, true},
		{"verify_ca and another CA", []string{"verify=verify_ca", otherCA}, false},
		{"another CA", []string{otherCA}, false},
		{"verify_peer", []string{"verify=verify_peer"}, false},
		{"verify_peer and its CA", []string{"verify=verify_peer", ca}, true},
		{"verify_peer and another name", []string{"verify=verify_peer", ca, otherName}, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			settings := []string{"mqtt.allow_anonymous=false"}
			for _, key := range c.keys {
				settings = append(settings, s.Prefix+"."+key)
			}
			b := s.Start(t, settings...)
			testkit.Retry(t, func() error {
				_, code := b.Login(s.Login)
				if !c.trusted {
					return s.checkRejection(t, b, code, slices.Contains(c.keys, otherName))
				}
				if code != packet.Success {
					return fmt.Errorf("got %v, want a successful login", code)
				}
				return nil
			})
		})
	}
}

func (s TLSServer) checkRejection(t *testing.T, b *Broker, code packet.ReasonCode, hasOtherName bool) error {
	if code != packet.ServerUnavailable {
		t.Fatalf("got %v, want %v", code, packet.ServerUnavailable)
	}
	alerts := fmt.Sprint(b.Plugins.List()[0].Outages)
	remedies := []string{s.Prefix + ".cacertfile", s.Prefix + ".verify = verify_none"}
	if hasOtherName {
		remedies = []string{s.Prefix + ".server_name_indication", s.Prefix + ".verify = verify_ca"}
	}
	for _, want := range append(remedies, "x509: ") {
		if !strings.Contains(alerts, want) || strings.Contains(alerts, "unreachable") {
			return fmt.Errorf("got the alerts %s, want %q and no outage", alerts, want)
		}
	}
	return nil
}
