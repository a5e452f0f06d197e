package features

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/cli/ctl/apiclient"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/clustertest"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/simcluster"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/testclient"
	nodeapi "github.com/lacewing-mqtt/lacewing/gen/node"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node/nodetest"
)

// connectsWithTLS reports whether a client with the given certificates gets a CONNACK.
func connectsWithTLS(b anyNode, certificates []tls.Certificate) bool {
	socket, err := b.DialListener("mqtt:ssl external")
	if err != nil {
		return false
	}
	c := tls.Client(socket, &tls.Config{InsecureSkipVerify: true, Certificates: certificates})
	defer c.Close()
	connect := packet.Connect{Version: packet.V311, ClientID: "device", CleanStart: true}
	ack := make([]byte, 4)
	_, _ = c.Write(connect.Append(nil, packet.V311)) // the read fails too
	n, _ := c.Read(ack)
	return n == len(ack) && ack[3] == 0
}

func TestImportedListenersFollowTheMetadata(t *testing.T) {
	const tlsListener, cookie = "listener.ssl.external=127.0.0.1:0", "node.cookie=a cookie of this test"
	ca, clusterPort, plain := testkit.NewCA(t), testkit.Address(t), testkit.Address(t)
	device := ca.Issue(t, testkit.LeafTemplate("device")).TLS()
	issued := time.Now()
	from := nodetest.Start(t, tlsListener, cookie, "node.name=from@127.0.0.1", "cluster.listen="+clusterPort)
	importSettings := func(b *nodetest.Broker, settings map[string]string) {
		testkit.Must(t, apiclient.Do(b.API.Control.ImportSetup(t.Context(), nodeapi.ImportSetup{
			Settings: settings, Files: map[string][]byte{"listener.ssl.external.cacertfile": ca.PEM()},
		})))
	}
	importSettings(from, map[string]string{"listener.ssl.external.verify": "verify_peer", "listener.ssl.external.fail_if_no_peer_cert": "true"})
	full, metadata := filepath.Join(t.TempDir(), "full"), filepath.Join(t.TempDir(), "metadata")
	succeed(t, dirOf(from), "", "backup", "--full", full)
	succeed(t, dirOf(from), "", "backup", metadata)
	succeed(t, t.TempDir(), "is intact", "restore", "--check", metadata)

	check := func(t *testing.T, nodes ...anyNode) {
		t.Helper()
		for i, b := range nodes {
			if without, with := connectsWithTLS(b, nil), connectsWithTLS(b, device); without || !with {
				t.Errorf("node %d: connects without a certificate: %v, with one: %v", i+1, without, with)
			}
		}
	}
	for name, file := range map[string]string{"full restore": full, "metadata restore": metadata} {
		t.Run(name, func(t *testing.T) {
			b := nodetest.Start(t, tlsListener)
			importSettings(b, map[string]string{"listener.tcp.extra": plain})
			if !connectsWithTLS(b, nil) || b.Addr("mqtt:tcp extra") == "" {
				t.Fatal("the node is not open before the restore")
			}
			succeed(t, dirOf(b), "restored", "restore", "--replace="+map[string]string{full: "true", metadata: "false"}[file], file)
			check(t, b)
			if c, err := net.Dial("tcp", plain); err == nil {
				c.Close()
				t.Error("a listener that the backup lacks is still open")
			}
		})
	}
	simcluster.RunBubble(t, "metadata restore in a cluster", func(t *testing.T) {
		time.Sleep(time.Until(issued)) // the simulated clock begins in 2000, when the certificates are not valid yet
		nodes := startSimulated(t, 2, tlsListener).Nodes
		nodes[0].AwaitLeader().MustCtl("restore", metadata)
		check(t, nodes[0], nodes[1])
	})
	t.Run("join", func(t *testing.T) {
		b := nodetest.Start(t, tlsListener, cookie, "node.name=to@127.0.0.1", "cluster.listen="+testkit.Address(t))
		succeed(t, dirOf(b), "", "cluster", "join", clusterPort)
		check(t, b)
	})
}

func TestIncompleteRestoreSurvivesRestarts(t *testing.T) {
	plain := []string{clustertest.OneCopy}
	alone := []string{clustertest.OneCopy, "cluster.listen=off", "cluster.discovery=", "cluster.static.seeds="}
	for name, settings := range map[string][][]string{"one node": {alone}, "cluster": {plain, plain, plain}} {
		simcluster.RunBubble(t, name, func(t *testing.T) {
			cl := clustertest.Simulated.StartValidated(t, settings...)
			nodes := cl.Nodes
			last := nodes[len(nodes)-1]
			failOn(t, last, "no incomplete restore", "restore", "--accept")
			var engines []*engine.Engine
			for _, n := range nodes {
				engines = append(engines, n.Running().Engine())
			}
			failRestore(t, last, engines...)
			cl.Restart(last)
			for _, b := range nodes {
				if _, err := b.Open("new", clustertest.Persistent); !errors.Is(err, packet.ServerUnavailable) {
					t.Errorf("%s: got %v, want %v", b.Name, err, packet.ServerUnavailable)
				}
				if ready, err := b.Call("GET", "/readyz", nil); !strings.Contains(ready.Body, "restored") {
					t.Errorf("%s: /readyz: got %q (%v), want the restore as the reason", b.Name, ready.Body, err)
				}
			}
			succeedOn(t, last, "restore_incomplete", "alarms")
			partial := filepath.Join(t.TempDir(), "partial")
			failOn(t, last, "the last restore is incomplete", "backup", "--full", partial)
			if len(nodes) == 1 {
				succeedOn(t, last, "", "backup", "--full", "--partial", partial)
				succeed(t, t.TempDir(), "after an incomplete restore", "restore", "--check", partial)
			}
			time.Sleep(30 * time.Second) // simulated; the restarted node has its links again
			last.MustCtl("restore", "--accept")
			cl.Restart(last)
			for _, b := range nodes {
				b.Connect(b.Name)
			}
		})
	}
}

// awaitAlarm waits until the node has the alarm, or no longer has it.
func awaitAlarm(t *testing.T, b *nodetest.Broker, id string, raised bool) {
	t.Helper()
	testkit.Eventually(t, fmt.Sprint("alarm ", id, " is ", raised), func() bool {
		out, err := runCtl(dirOf(b), "alarms")
		return err == nil && strings.Contains(out, id) == raised
	})
}

func TestImportKeepsFollowingTheCRLFile(t *testing.T) {
	const key = "listener.ssl.external"
	ca, now := testkit.NewCA(t), time.Now()
	device := ca.Issue(t, testkit.LeafTemplate("device"))
	crl := testkit.WriteFile(t, filepath.Join(t.TempDir(), "crl"), ca.CRL(t, now.Add(-time.Hour)))
	b := nodetest.Start(t, key+"=127.0.0.1:0")
	setup := nodeapi.ImportSetup{
		Settings: map[string]string{key + ".verify": "verify_peer", key + ".fail_if_no_peer_cert": "true", key + ".crlfile": crl},
		Files:    map[string][]byte{key + ".cacertfile": ca.PEM()},
	}
	testkit.Must(t, apiclient.Do(b.API.Control.ImportSetup(t.Context(), setup)))
	setup.Check = true
	testkit.Must(t, apiclient.Do(b.API.Control.ImportSetup(t.Context(), setup)))
	if !connectsWithTLS(b, device.TLS()) {
		t.Fatal("the device is rejected before its revocation")
	}
	testkit.WriteFile(t, crl, ca.CRL(t, now, device))
	succeed(t, dirOf(b), "reloaded", "reload", "certificates")
	if connectsWithTLS(b, device.TLS()) {
		t.Error("the device connects after its revocation")
	}

	testkit.Must(t, os.Remove(crl))
	awaitAlarm(t, b, "crl_rejected", true)
	delete(setup.Settings, key+".crlfile")
	setup.Check, setup.Complete = false, true
	testkit.Must(t, apiclient.Do(b.API.Control.ImportSetup(t.Context(), setup)))
	awaitAlarm(t, b, "crl_rejected", false)
}

func TestRestoredSettingsThatCannotBeApplied(t *testing.T) {
	from, file := nodetest.Start(t), filepath.Join(t.TempDir(), "metadata")
	rules := testkit.WriteFile(t, filepath.Join(t.TempDir(), "acl.conf"), []byte("{allow, all}."))
	succeed(t, dirOf(from), "", "config", "set", "mqtt.acl_file", rules)
	succeed(t, dirOf(from), "", "acl", "reload") // it returns when the use of the file is recorded
	succeed(t, dirOf(from), "", "backup", file)
	testkit.Must(t, os.Remove(rules))

	to := nodetest.Start(t)
	fail(t, dirOf(to), "its settings cannot be applied", "restore", file)
	awaitAlarm(t, to, "settings_rejected", true)
	if _, err := testclient.Dial(to.Address(), resumable("new")); !errors.Is(err, packet.ServerUnavailable) {
		t.Errorf("got %v, want %v", err, packet.ServerUnavailable)
	}
	succeed(t, dirOf(to), "", "config", "unset", "mqtt.acl_file")
	awaitAlarm(t, to, "settings_rejected", false)
	awaitAlarm(t, to, "acl_file_missing", true)
	succeed(t, dirOf(to), "", "acl", "rollback", "0")
	nodetest.Connect(t, to.Address(), "new")
}

func TestImportedListenerThatCannotBeOpened(t *testing.T) {
	occupied, err := net.Listen("tcp", "127.0.0.1:0")
	testkit.Must(t, err)
	defer occupied.Close()
	b, address := nodetest.Start(t), occupied.Addr().String()
	testkit.Must(t, apiclient.Do(b.API.Control.ImportSetup(t.Context(), nodeapi.ImportSetup{
		Settings: map[string]string{"listener.tcp.extra": address},
	})))
	awaitAlarm(t, b, "listener_closed", true)
	b.Restart()
	awaitAlarm(t, b, "listener_closed", true)
	testkit.Must(t, occupied.Close())
	succeed(t, dirOf(b), "", "listeners", "restart", "mqtt:tcp", "extra")
	awaitAlarm(t, b, "listener_closed", false)
	nodetest.Connect(t, address, "device")
}
