//go:build integration && unix

package mosquitto

import (
	"crypto/tls"
	"crypto/x509/pkix"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/testclient"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// The usernames of the device of a subjectSite.
const (
	mosquittoName = `emailAddress=ops@example.com,CN=pump,O=M\C3\BCller`
	dnName        = "CN=pump,O=Müller,1.2.840.113549.1.9.1=ops@example.com"
)

// A subjectSite has a second listener with use_subject_as_username. Anonymous clients of the first one may publish.
type subjectSite struct {
	*site
	secure string
	device *tls.Config
}

func newSubjectSite(t *testing.T, users ...string) subjectSite {
	ca, template := testkit.NewCA(t), testkit.LeafTemplate("pump")
	template.Subject.Organization = []string{"Müller"}
	template.Subject.ExtraNames = []pkix.AttributeTypeAndValue{{Type: []int{1, 2, 840, 113549, 1, 9, 1}, Value: "ops@example.com"}}
	s := subjectSite{newSite(t), testkit.Address(t), &tls.Config{RootCAs: ca.Pool(), Certificates: ca.Issue(t, template).TLS()}}
	ca.Issue(t, testkit.LeafTemplate("broker")).Write(t, s.dir)
	rules := "topic own\n"
	for _, user := range users {
		rules += "user " + user + "\ntopic own\n"
	}
	host, port, _ := strings.Cut(s.secure, ":")
	s.write(files{"ca.pem": string(ca.PEM()), "rules": rules,
		"mosquitto.conf": "allow_anonymous true;acl_file rules;persistence true;persistence_location " + s.dir + ";listener " + port + " " + host +
			";certfile cert.pem;keyfile key.pem;cafile ca.pem;require_certificate true;use_subject_as_username true"})
	return s
}

// resume connects the device with a persistent session. It returns nil if the device is refused.
func (s subjectSite) resume() *client {
	testkit.Must(s.t, s.Await(testkit.Listening("tcp", s.secure)))
	socket, err := tls.Dial("tcp", s.secure, s.device)
	testkit.Must(s.t, err)
	conn, err := testclient.Over(socket, packet.Connect{Version: packet.V311, ClientID: "pump"})
	if err != nil {
		return nil
	}
	s.t.Cleanup(func() { conn.Close() })
	return &client{broker: s.broker, conn: conn}
}

// queueAndStop leaves a session of the device with one queued message.
func (s subjectSite) queueAndStop() {
	device := s.resume()
	equal(s.t, "the subscription is granted", device.subscribe(0, packet.Subscription{Filter: "own", QoS: 1}), true)
	device.leave()
	s.login("sender", "", "").publish("own", "queued", packet.Publish{QoS: 1})
	testkit.Must(s.t, s.Stop())
}

func (s subjectSite) wantQueuedMessage() {
	device := s.resume()
	if device == nil {
		s.t.Fatalf("the device is refused:\n%s", s.Output.String())
	}
	testkit.Eventually(s.t, "the queued message", func() bool { return device.isConnected() && len(device.got) > 0 })
	equal(s.t, "the payload", string(device.got[0].Payload), "queued")
}

func TestSubjectKeepsItsRulesAndSession(t *testing.T) {
	s := newSubjectSite(t, mosquittoName)
	s.runMosquitto()
	s.queueAndStop()
	s.runNode()
	s.wantQueuedMessage()
}

func TestUpgradeAsksBeforeItRenamesSubjects(t *testing.T) {
	const use = "LACEWING_LISTENER__SSL__EXTERNAL__PEER_CERT_AS_USERNAME"
	for _, answer := range []string{"dn", "rfc2253"} {
		t.Run(answer, func(t *testing.T) {
			s := newSubjectSite(t, mosquittoName, dnName)
			run := func(variables ...string) {
				cmd := exec.Command(testkit.Lacewing(t), "start", "-c", "mosquitto.conf")
				cmd.Dir, cmd.Env = s.dir, append(cmd.Environ(), variables...)
				s.Process = testkit.Start(t, cmd)
			}
			start := func(variables ...string) {
				run(variables...)
				testkit.Must(t, second(s.Match(&s.Output, "(Lacewing started)")))
			}
			start(use + "=dn") // as 0.12.0 has translated it
			s.queueAndStop()
			testkit.WriteFile(t, filepath.Join(s.dir, dataSubdir, "format"), []byte("4\n"))
			testkit.Must(t, os.Remove(filepath.Join(s.dir, dataSubdir, "restrictions.variables"))) // 0.12.0 needed no variable

			run()
			code, _ := s.Wait()
			equal(t, "the exit code", code, 3)
			recheck, err := s.Match(&s.Output, `(LACEWING_ZONE\w+=recheck)`)
			testkit.Must(t, err)
			equal(t, "the answer is named", strings.Contains(s.Output.String(), use+"="+answer), true)
			if answer == "dn" {
				start(use + "=dn")
				s.wantQueuedMessage()
				return
			}
			start(use+"=rfc2253", recheck)
			s.wantQueuedMessage()
			testkit.Must(t, s.Stop())
			start() // both variables are needed once
			s.wantQueuedMessage()
		})
	}
}
