package node_test

import (
	"crypto/tls"
	"crypto/x509/pkix"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/testclient"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node"
	"github.com/lacewing-mqtt/lacewing/node/nodetest"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// The spellings of one subject.
const (
	earlierSubject = "CN=pump,1.2.840.113549.1.9.1=#0c03614062"
	dnSubject      = "CN=pump,1.2.840.113549.1.9.1=a@b"
	opensslSubject = "emailAddress=a@b,CN=pump"
)

func TestBansOnASubjectApplyInItsFormerSpellings(t *testing.T) {
	t.Parallel()
	const listener = "listener.ssl.external"
	dir, ca, template := t.TempDir(), testkit.NewCA(t), testkit.LeafTemplate("pump")
	template.Subject.ExtraNames = []pkix.AttributeTypeAndValue{{Type: []int{1, 2, 840, 113549, 1, 9, 1}, Value: "a@b"}}
	device := &tls.Config{RootCAs: ca.Pool(), Certificates: ca.Issue(t, template).TLS()}
	certFile, keyFile := ca.Issue(t, testkit.LeafTemplate("broker")).Write(t, dir)
	caFile := testkit.WriteFile(t, filepath.Join(dir, "ca.pem"), ca.PEM())
	for use, username := range map[string]string{"dn": dnSubject, "rfc2253": opensslSubject} {
		b := nodetest.Start(t, listener+"=127.0.0.1:0", listener+".certfile="+certFile, listener+".keyfile="+keyFile, listener+".cacertfile="+caFile,
			listener+".verify=verify_peer", listener+".peer_cert_login=on", listener+".peer_cert_as_username="+use, "zone.external.use_username_as_clientid=on")
		connect := func() (*testclient.Conn, error) {
			conn, err := tls.Dial("tcp", b.Addr("mqtt:ssl external"), device)
			testkit.Must(t, err)
			t.Cleanup(func() { conn.Close() })
			return testclient.Over(conn, packet.Connect{ClientID: "c", CleanStart: true})
		}
		for _, as := range []string{raftstore.BanUsername, raftstore.BanClientID} {
			for _, who := range []string{earlierSubject, dnSubject, username} {
				_, err := connect()
				testkit.Must(t, err)
				if info, _ := b.Engine().Client(username); info.Username != username {
					t.Errorf("%s: got the username %q, want %q", use, info.Username, username)
				}
				testkit.Must(t, b.Store().PutBan(t.Context(), raftstore.Ban{As: as, Who: who, Disconnect: true}))
				if use == "dn" || who == username {
					testkit.Eventually(t, "the end of the connection", func() bool {
						_, exists := b.Engine().Client(username)
						return !exists
					})
				}
				if _, err := connect(); !strings.Contains(strings.ToLower(fmt.Sprint(err)), "banned") {
					t.Errorf("%s, with a ban on the %s %q: got %v, want a refusal", use, as, who, err)
				}
				testkit.Must(t, b.Store().DeleteBan(t.Context(), as, who))
			}
		}
	}
}

func TestUpgradeAsksForThePresentSpellingOfSubjects(t *testing.T) {
	t.Parallel()
	const dn = "listener.tcp.external.peer_cert_as_username=dn"
	deny := func(who string) string { return `{deny, ` + who + `, pubsub, ["secret"]}.` }
	user := func(name string) string { return `{user, "` + name + `"}` }
	inRules, inList := fmt.Sprintf("add the same rules for %q", dnSubject), fmt.Sprintf("add the same list for %q", dnSubject)
	for name, c := range map[string]struct {
		rules, settings, warning string
		lists, want              []string
	}{
		"a rule and a list": {rules: deny(user(earlierSubject)), lists: []string{earlierSubject}, settings: dn, want: []string{inRules, inList}},
		"a nested name":     {rules: deny(`{'or', [` + user("a") + `, {client, "` + earlierSubject + `"}]}`), settings: dn, want: []string{inRules}},
		"an attribute":      {rules: deny(`{client_attr, "s", "` + earlierSubject + `"}`), settings: "zone.external.client_attrs=s=dn", want: []string{inRules}},
		"a gateway":         {rules: deny(user(earlierSubject)), settings: "coap.dtls.peer_cert_as_username=dn", want: []string{inRules}},
		"both spellings":    {rules: deny(user(earlierSubject)) + deny(user(dnSubject)), lists: []string{earlierSubject, dnSubject}, settings: dn},
		"the present name":  {rules: deny(user(dnSubject)), lists: []string{dnSubject}, settings: dn},
		"no subjects":       {rules: deny(user(earlierSubject)), lists: []string{earlierSubject}},
		"lists are off":     {lists: []string{earlierSubject}, settings: dn + " mqtt.user_acl=off"},
		"an expression":     {rules: deny(`{user, {re, "=#0c03"}}`), settings: dn, warning: "check that the expression"},
	} {
		t.Run(name, func(t *testing.T) {
			u := prepareUpgrade(t, c.rules, "", c.settings)
			testkit.WriteFile(t, filepath.Join(u.dir, "format"), []byte("5\n"))
			n, err := u.start()
			testkit.Must(t, err)
			for _, name := range c.lists {
				list := &raftstore.AccessList{Username: name, Rules: []raftstore.AccessRule{{Permission: "deny", Action: "all", Topic: "a"}}}
				testkit.Must(t, n.Store().EditAccessLists(t.Context(), raftstore.ReplaceLists, list))
			}
			nodetest.Close(t, n)
			testkit.WriteFile(t, filepath.Join(u.dir, "format"), []byte("4\n"))

			log, checkErr := u.check()
			wantTexts(t, log, c.warning)
			_, startErr := u.start()
			for _, err := range []error{checkErr, startErr} {
				if (err != nil) != (c.want != nil) || err != nil && node.ExitCode(err) != node.ExitConfig {
					t.Errorf("got %v, want %q", err, c.want)
				}
				wantTexts(t, fmt.Sprint(err), c.want...)
			}
			if c.want != nil {
				u.wantFormat("4")
			}
		})
	}
}
