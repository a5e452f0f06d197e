//go:build linux && integration

package cluster

import (
	"archive/zip"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/testclient"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// The sample directory of each release admits its user and nobody else, whether or not the last release has served it in between.
// The packages that own the samples check their data.
func TestWhoGetsIntoTheSamples(t *testing.T) {
	needNetwork(t)
	type login struct{ username, password string }
	const features = "conformance/features/testdata/"
	meter, old := login{"acme:meter", "secret"}, previous.build(t)
	for sample, user := range map[string]login{
		"cli/migrate/testdata/level5": {"before", "its-password"}, features + "0.3.0": {}, features + "level10": {},
		features + "level11": meter, features + "level12": meter, features + "level13": meter, features + "level14": meter,
		features + "level15": meter, features + "level16": meter, features + "level17": meter, features + "level18": meter,
		features + "level19": meter,
	} {
		for path, programs := range map[string][]string{"directly": {command(t)}, "after " + previous.version: {old, command(t)}} {
			t.Run(filepath.Base(sample)+" "+path, func(t *testing.T) {
				n := testkit.NewNodes(t, "lacewing", 1, map[string]string{"cluster.listen": "off", "node.cookie": "", "plugins.loaded": "dashboard,auth_username"})[0]
				files, err := zip.OpenReader(filepath.Join(testkit.Root(), sample+".zip"))
				testkit.Must(t, err)
				defer files.Close()
				testkit.Must(t, os.CopyFS(n.Dir, files))
				n.Settings["mqtt.acl_nomatch"], n.Settings["mqtt.trust_usernames"] = "auto", "off" // the upgrade steps for auth_jwt
				for _, n.Program = range programs {
					if n.Process != nil {
						testkit.Must(t, n.Process.Stop())
					}
					n.Start(t)
					testkit.Must(t, n.Process.Await(func() error { return n.Ctl("health").Run() }))
				}
				for _, l := range []login{user, {}, {"invented", "x"}, {user.username, "wrong"}} {
					c, err := testclient.Dial(n.MQTT, packet.Connect{
						Version: packet.V5, ClientID: "probe", CleanStart: true,
						Username: l.username, HasUsername: l.username != "", Password: []byte(l.password), HasPassword: l.password != "",
					})
					if err == nil {
						c.Leave()
					}
					isRefused := errors.Is(err, packet.NotAuthorized) || errors.Is(err, packet.BadUserNameOrPassword)
					if isUser := l == user && l.username != ""; isUser && err != nil || !isUser && !isRefused {
						t.Errorf("the login %q gets %v", l, err)
					}
				}
			})
		}
	}
}

func TestPreviousReleaseRefusesAnUpgradedDirectory(t *testing.T) {
	needNetwork(t)
	n := testkit.NewNodes(t, "lacewing", 1, map[string]string{"cluster.listen": "off", "node.cookie": ""})[0]
	for _, n.Program = range []string{previous.build(t), command(t)} {
		n.Start(t)
		testkit.Must(t, n.Process.Await(func() error { return n.Ctl("health").Run() }))
		testkit.Must(t, n.Process.Stop())
	}
	n.Program = previous.build(t)
	n.Start(t)
	if code, err := n.Process.Wait(); code == 0 || !strings.Contains(n.Process.Output.String(), "was written by a newer version") {
		t.Errorf("got the exit code %d and %v, want a refusal of the data directory", code, err)
	}
}
