package migrate

import (
	"crypto/tls"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/alarm"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestImportFollowsCertificates(t *testing.T) {
	t.Parallel()
	for name, conf := range map[string]string{
		"mosquitto.conf": "listener 8883\ncertfile cert\nkeyfile key\n",
		"emqx.conf":      "node { cookie = c }\nlisteners.ssl.default { bind = 8883, ssl_options { certfile = cert, keyfile = key } }\n",
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ca, dir := testkit.NewCA(t), filepath.Join(t.TempDir(), "etc")
			testkit.Must(t, os.Mkdir(dir, 0o700))
			renew := func() *testkit.Cert {
				template := testkit.LeafTemplate("localhost")
				template.DNSNames = []string{"localhost"}
				cert := ca.Issue(t, template)
				testkit.WriteFile(t, filepath.Join(dir, "cert"), cert.PEM())
				testkit.WriteFile(t, filepath.Join(dir, "key"), cert.KeyPEM())
				return cert
			}
			own := keys{"listener.ssl.external": "127.0.0.1:0"}
			n, imported := start(t, own), renew()
			wantServed := func(want *testkit.Cert) {
				t.Helper()
				conn, err := tls.Dial("tcp", n.Addr("mqtt:ssl external"), &tls.Config{RootCAs: ca.Pool(), ServerName: "localhost"})
				testkit.Must(t, err)
				defer conn.Close()
				if !slices.Equal(conn.ConnectionState().PeerCertificates[0].Raw, want.TLS()[0].Certificate[0]) {
					t.Error("the node serves another certificate")
				}
			}
			if out, err := command("run", testkit.WriteFile(t, filepath.Join(dir, name), []byte(conf)), "-d", dirOf(n), "--allow-open"); err != nil {
				t.Fatal(err, out)
			}
			renewed := renew()
			testkit.Must(t, n.ReloadCertificates())
			wantServed(renewed)

			testkit.Must(t, n.Close(t.Context()))
			testkit.Must(t, os.Remove(filepath.Join(dir, "key"))) // the renewed certificate does not match the copy of the key
			own["node.data_dir"] = dirOf(n)
			n = start(t, own)
			wantServed(imported)
			testkit.Eventually(t, "the alert", func() bool {
				return slices.ContainsFunc(n.Engine().Alarms().List(), func(a engine.Alarm) bool { return a.ID == alarm.ImportedCopy.ID() })
			})
		})
	}
}
