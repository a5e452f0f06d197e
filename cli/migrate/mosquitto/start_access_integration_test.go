//go:build integration && unix

package mosquitto

import (
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/testclient"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// onBothBrokers runs a test against mosquitto, which proves its expectations, and against a node.
func onBothBrokers(t *testing.T, test func(t *testing.T, s *site, run func())) {
	for name, run := range map[string]func(*site){"mosquitto": (*site).runMosquitto, "Lacewing": (*site).runNode} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t)
			test(t, s, func() { run(s) })
		})
	}
}

// listenerLine returns the line of a mosquitto.conf that opens address.
func listenerLine(address string) string {
	host, port, _ := strings.Cut(address, ":")
	return "listener " + port + " " + host
}

func TestStartRefusesAllLoginsAlike(t *testing.T) {
	onBothBrokers(t, func(t *testing.T, s *site, run func()) {
		s.write(files{"mosquitto.conf": "password_file passwd", "passwd": passwordLine("u", "secret")})
		run()
		for _, user := range []string{"", "u", "unknown"} {
			raw, err := net.Dial("tcp", s.address)
			testkit.Must(t, err)
			defer raw.Close()
			conn := testclient.New(raw, packet.V5)
			testkit.Must(t, conn.Send(&packet.Connect{
				Version: packet.V5, ClientID: "c", HasUsername: user != "", Username: user, HasPassword: user != "", Password: []byte("wrong"),
			}))
			p, err := conn.Next(testkit.Timeout)
			testkit.Must(t, err)
			equal(t, "the reason code for the user "+user, p.(*packet.Connack).Code, packet.NotAuthorized)
		}
	})
}

func TestStartWithAListenerWithoutRules(t *testing.T) {
	onBothBrokers(t, func(t *testing.T, s *site, run func()) {
		open := &site{broker: &broker{t: t, network: "tcp", address: testkit.Address(t), version: packet.V5}}
		s.write(files{"rules": "topic public/#\nuser u\ntopic deny #\n"})
		conf := "user root;per_listener_settings true;" + listenerLine(open.address) + ";allow_anonymous true;" +
			listenerLine(s.address) + ";allow_anonymous true;acl_file rules;"
		testkit.WriteFile(t, s.dir+"/mosquitto.conf", []byte(strings.ReplaceAll(conf, ";", "\n")))
		run()
		for _, user := range []string{"", "u"} {
			c := open.login("open"+user, user, "")
			equal(t, "subscribes", c.subscribe(0, packet.Subscription{Filter: "#"}) && c.subscribe(0, packet.Subscription{Filter: "$SYS/x"}), true)
			for name, want := range map[string]bool{"private": true, "$x": true, "$SYS/broker/connection/b/state": true, "$SYS/broker/version": false} {
				equal(t, "publishes "+name, c.publish(name, "x", packet.Publish{QoS: 1}), want)
			}
			equal(t, "receives", c.messages(), []string{"private=x"})
			equal(t, "the other listener has rules", s.login("guarded"+user, user, "").publish("private", "y", packet.Publish{QoS: 1}), false)
		}
	})
}

func TestStartWithClientCertificates(t *testing.T) {
	template := testkit.CATemplate("CA")
	template.KeyUsage |= x509.KeyUsageCRLSign // OpenSSL requires it
	ca := testkit.SelfSigned(t, template)
	template = testkit.LeafTemplate("localhost")
	template.DNSNames = []string{"localhost"}
	server := ca.Issue(t, template)
	template = testkit.LeafTemplate("")
	for _, name := range []string{"first", "last"} {
		template.Subject.ExtraNames = append(template.Subject.ExtraNames, pkix.AttributeTypeAndValue{Type: []int{2, 5, 4, 3}, Value: name})
	}
	options := &tls.Config{RootCAs: ca.Pool(), ServerName: "localhost", Certificates: ca.Issue(t, template).TLS()}

	for _, age := range []time.Duration{time.Hour, 25 * time.Hour} { // a list is valid for a day
		t.Run(fmt.Sprint("revocation list of ", age), func(t *testing.T) {
			onBothBrokers(t, func(t *testing.T, s *site, run func()) {
				secure := testkit.Address(t)
				s.write(files{
					"mosquitto.conf": "acl_file rules;" + listenerLine(secure) +
						";certfile cert;keyfile key;cafile ca;crlfile crl;require_certificate true;use_identity_as_username true",
					"cert": string(server.PEM()), "key": string(server.KeyPEM()), "ca": string(ca.PEM()),
					"crl": string(ca.CRL(t, time.Now().Add(-age))), "rules": "pattern %u\n",
				})
				run()
				testkit.Must(t, s.Await(testkit.Listening("tcp", secure)))
				raw, err := tls.Dial("tcp", secure, options)
				testkit.Must(t, err) // in TLS 1.3, a client learns of its rejection after the handshake
				defer raw.Close()
				conn, err := testclient.Over(raw, packet.Connect{Version: packet.V5, ClientID: "c"})
				if equal(t, "is connected", err == nil, age == time.Hour); err == nil {
					c := &client{broker: s.broker, conn: conn}
					for name, want := range map[string]bool{"first": true, "last": false} {
						equal(t, "has the username "+name, c.publish(name, "x", packet.Publish{QoS: 1}), want)
					}
				}
			})
		})
	}
}

// The prefixes that mosquitto does not have must not lead around the rules.
func TestStartChecksTheTopicAfterAPrefix(t *testing.T) {
	s := newSite(t)
	s.write(files{"mosquitto.conf": "allow_anonymous true;acl_file rules", "rules": "topic $delayed/#\ntopic $local/#\ntopic $queue/#\ntopic $replay/#\n"})
	s.runNode()
	c := s.login("c", "", "")
	for _, filter := range []string{"$local/t", "$queue/t", "$replay/all/t"} {
		equal(t, "subscribes to "+filter, c.subscribe(0, packet.Subscription{Filter: filter}), false)
	}
	for _, name := range []string{"$delayed/1/t", "$delayed/1/$SYS/t"} {
		equal(t, "publishes "+name, c.publish(name, "x", packet.Publish{QoS: 1}), false)
	}
}
