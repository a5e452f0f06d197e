//go:build integration && unix

package mosquitto

import (
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/testclient"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// onBothBrokers runs a test against mosquitto, which proves its expectations, and against a node on its files and on their translation.
func onBothBrokers(t *testing.T, test func(t *testing.T, s *site, run func())) {
	for name, run := range map[string]func(*site){"mosquitto": (*site).runMosquitto, "Lacewing": (*site).runNode, "translated": (*site).runTranslated} {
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
			code := p.(*packet.Connack).Code
			isNamedDifference := code == packet.BadUserNameOrPassword && strings.HasSuffix(t.Name(), "/translated")
			equal(t, fmt.Sprintf("the user %q gets %v, as in mosquitto", user, code), code == packet.NotAuthorized || isNamedDifference, true)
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
			for name, want := range map[string]bool{"private": true, "$x": true, "$SYS/broker/connection/b/state": true, "$SYS/broker/version": false, "$share/g/t": false} {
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
	s.write(files{"mosquitto.conf": "allow_anonymous true;acl_file rules", "rules": "topic $delayed/#\ntopic $local/#\ntopic $queue/#\ntopic $replay/#\ntopic write w\n"})
	s.runNode()
	c := s.login("c", "", "")
	for filter, isGranted := range map[string]bool{"$local/w": true, "$queue/w": true, "$replay/all/w": false} {
		equal(t, "subscribes to "+filter, c.subscribe(0, packet.Subscription{Filter: filter}), isGranted)
	}
	equal(t, "publishes w", c.publish("w", "x", packet.Publish{QoS: 1}), true)
	equal(t, "messages", len(c.received()), 0)
	for _, name := range []string{"$delayed/1/t", "$delayed/1/$SYS/t"} {
		equal(t, "publishes "+name, c.publish(name, "x", packet.Publish{QoS: 1}), false)
	}
}

func TestStartWithAnACLFileForEachListener(t *testing.T) {
	onBothBrokers(t, func(t *testing.T, s *site, run func()) {
		other := &site{broker: &broker{t: t, network: "tcp", address: testkit.Address(t), version: packet.V5}}
		s.write(files{
			"mosquitto.conf": "allow_anonymous true;acl_file first;" + listenerLine(other.address) + ";allow_anonymous true;acl_file second",
			"first":          "topic both\ntopic first\nuser u\ntopic u/first\npattern first/%c\n",
			"second":         "topic both\ntopic second\nuser u\ntopic u/second\npattern second/%c\n",
		})
		s.prepend("per_listener_settings true")
		run()
		testkit.Must(t, s.Await(testkit.Listening("tcp", other.address)))
		for name, at := range map[string]*site{"first": s, "second": other} {
			for user, want := range map[string][]string{"": {"both", name, name + "/" + name}, "u": {name + "/" + name, "u/" + name}} {
				c := at.login(name, user, "")
				var allowed []string
				for _, topic := range []string{"both", "first", "first/" + name, "second", "second/" + name, "u/first", "u/second"} {
					if c.publish(topic, "x", packet.Publish{QoS: 1}) {
						allowed = append(allowed, topic)
					}
				}
				equal(t, name+" listener, user "+user, allowed, want)
			}
		}
		hub := other.connect("hub", "")
		hub.subscribe(0, packet.Subscription{Filter: "#", QoS: 1})
		hub.leave()
		for topic, at := range map[string]*site{"first": s, "both": s, "second": other} {
			at.login("source", "", "").publish(topic, "x", packet.Publish{QoS: 1})
		}
		hub = s.connect("hub", "")
		testkit.Must(t, s.Await(testkit.Check(func() bool { return len(hub.messages()) > 0 })))
		equal(t, "what a session receives on the other listener", hub.messages(), []string{"both=x"})
	})
}

func TestStartKeepsImportedSessionsOfEachListener(t *testing.T) {
	for name, rules := range map[string]string{"own rules": ";acl_file second", "no rules": ""} {
		t.Run(name, func(t *testing.T) {
			s, other := newSite(t), newSite(t)
			s.write(files{
				"mosquitto.conf": "persistence true;persistence_location .;allow_anonymous true;acl_file first;" + listenerLine(other.address) + ";allow_anonymous true" + rules,
				"first":          "topic first\n", "second": "topic second\n",
			})
			s.prepend("per_listener_settings true")
			s.runMosquitto()
			testkit.Must(t, s.Await(testkit.Listening("tcp", other.address)))
			hub := other.connect("hub", "")
			hub.subscribe(0, packet.Subscription{Filter: "second", QoS: 1})
			hub.leave()
			testkit.Must(t, s.Stop())
			s.runNode()
			other.login("source", "", "").publish("second", "before", packet.Publish{QoS: 1})
			s.write(files{"first": "topic first\ntopic more\n"})
			s.reload()
			other.login("source", "", "").publish("second", "after", packet.Publish{QoS: 1})
			hub = other.connect("hub", "")
			_ = testkit.Poll(t.Context(), 5*time.Second, testkit.Check(func() bool { return len(hub.messages()) == 2 })) // compared below
			equal(t, "messages", hub.messages(), []string{"second=after", "second=before"})
		})
	}
}

// prepend puts a line at the top of mosquitto.conf.
func (s *site) prepend(line string) {
	path := filepath.Join(s.dir, "mosquitto.conf")
	text, err := os.ReadFile(path)
	testkit.Must(s.t, err)
	testkit.WriteFile(s.t, path, append([]byte(line+"\n"), text...))
}

func TestStartAppliesNoPatternToANameWithAWildcard(t *testing.T) {
	onBothBrokers(t, func(t *testing.T, s *site, run func()) {
		s.write(files{"mosquitto.conf": "allow_anonymous true;acl_file rules", "rules": "topic own\nuser u\ntopic own\nuser strict\ntopic own\ntopic deny x\npattern shared\n"})
		run()
		for _, user := range []string{"", "u", "strict", "unknown", "un+known"} {
			for _, id := range []string{"c", "c+", "c#"} {
				c := s.login(id+user, user, "")
				equal(t, "own rule of "+user+" "+id, c.publish("own", "x", packet.Publish{QoS: 1}), !strings.HasSuffix(user, "known"))
				equal(t, "pattern for "+user+" "+id, c.publish("shared", "x", packet.Publish{QoS: 1}), !strings.ContainsAny(id+user, "+#"))
			}
		}
	})
}

func TestStartLimitsTopicLevels(t *testing.T) {
	onBothBrokers(t, func(t *testing.T, s *site, run func()) {
		s.write(files{"mosquitto.conf": "allow_anonymous true"})
		run()
		for slashes, want := range map[int]bool{200: true, 201: false} {
			c := s.login(fmt.Sprint(slashes), "", "")
			testkit.Must(t, c.conn.Send(&packet.Publish{Topic: []byte(strings.Repeat("a/", slashes) + "a"), QoS: 1, PacketID: 1}))
			p, _ := c.conn.Next(testkit.Timeout) // mosquitto disconnects
			ack, isAck := p.(*packet.Ack)
			equal(t, fmt.Sprint("accepts ", slashes, " slashes"), isAck && !ack.Code.Failed(), want)
		}
	})
}

// mosquitto 2.0 lacks the PROXY protocol.
func TestStartTakesLoginsFromALoadBalancer(t *testing.T) {
	s := newSite(t)
	s.write(files{
		"mosquitto.conf": "enable_proxy_protocol 2;require_certificate true;use_identity_as_username true;allow_anonymous true;acl_file rules;password_file passwd;" +
			listenerLine(testkit.Address(t)),
		"rules": "pattern %u\n", "passwd": passwordLine("u", "secret"),
	})
	s.runNode()
	const verified, unverified = "\x20\x00\x0c\x05\x00\x00\x00\x00\x22\x00\x04pump", "\x20\x00\x0c\x05\x00\x00\x00\x01\x22\x00\x04pump"
	for _, certificate := range []string{verified, unverified, ""} {
		for _, user := range []string{"", "u"} {
			raw, err := net.Dial("tcp", s.address)
			testkit.Must(t, err)
			defer raw.Close()
			_, err = fmt.Fprintf(raw, "\r\n\r\n\x00\r\nQUIT\n\x21\x11\x00%c%s%s", 12+len(certificate), "\x0a\x00\x00\x01\x0a\x00\x00\x02\x10\x00\x10\x00", certificate)
			testkit.Must(t, err)
			conn, err := testclient.Over(raw, packet.Connect{
				Version: packet.V5, ClientID: "c", HasUsername: user != "", Username: user, HasPassword: user != "", Password: []byte("secret"),
			})
			if equal(t, fmt.Sprintf("user %q with %q is connected", user, certificate), err == nil, certificate == verified); err == nil {
				equal(t, "has the certificate's name", (&client{broker: s.broker, conn: conn}).publish("pump", "x", packet.Publish{QoS: 1}), true)
			}
		}
	}
}

func TestUpgradeAsksAboutMaxKeepAlive(t *testing.T) {
	s := newSite(t)
	s.write(files{"mosquitto.conf": "allow_anonymous true;max_keepalive 60"})
	s.runNode()
	testkit.Must(t, s.Stop())
	testkit.WriteFile(t, filepath.Join(s.dir, "data", "format"), []byte("4\n"))
	s.launch(testkit.Lacewing(t), "start")
	testkit.Must(t, second(s.Match(&s.Output, "(Set LACEWING_ZONE__EXTERNAL__MAX_KEEPALIVE=60 to confirm)")))
}
