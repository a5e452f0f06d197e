package operations

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/clustertest"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/simcluster"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/testclient"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

const plantListener = "mqtt:tcp plant"

// enterPlant connects an anonymous client to the listener that these tests add.
func enterPlant(t *testing.T, n *clustertest.Node) (*testclient.Conn, error) {
	t.Helper()
	socket, err := n.DialListener(plantListener)
	testkit.Must(t, err)
	t.Cleanup(func() { socket.Close() })
	return testclient.Over(socket, packet.Connect{CleanStart: true})
}

func wantPlantRefusal(t *testing.T, want packet.ReasonCode, nodes ...*clustertest.Node) {
	t.Helper()
	for _, n := range nodes {
		if _, err := enterPlant(t, n); !errors.Is(err, want) {
			t.Errorf("%s: got %v, want %v", n.Name, err, want)
		}
	}
}

func wantClosed(t *testing.T, listener string, nodes ...*clustertest.Node) {
	t.Helper()
	for _, n := range nodes {
		if address := n.Running().Addr(listener); address != "" {
			t.Errorf("%s: %s is open on %s", n.Name, listener, address)
		}
	}
}

func TestListenersOfACluster(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl := clustertest.Simulated.StartUnreplicated(t, 3)
		n := cl.Nodes[0].AwaitLeader()
		other := cl.Others(n)[0]
		n.WantCtl("belongs to one node", "config", "set", "listener.tcp.plant", other.Host+":2000")
		n.WantCtl(`zone "plnat" does not exist`, "config", "set", "listener.tcp.plant=2000", "listener.tcp.plant.zone=plnat")
		n.MustCtl("config", "set", "--node", other.Name, "listener.tcp.own", other.Host+":2000")
		n.WantCtl("node "+other.Name+" rejects", "config", "set", "listener.tcp.plant", "2000")
		wantClosed(t, plantListener, cl.Nodes...)
		n.MustCtl("config", "unset", "listener.tcp.own")

		n.MustCtl("config", "set", "listener.tcp.plant", "2000")
		for _, each := range cl.Nodes {
			_, err := enterPlant(t, each)
			testkit.Must(t, err)
		}
		n.WantCtl("disconnected 3 clients", "config", "set", "listener.tcp.plant.mountpoint", "plant/")
		n.AwaitCtl("listener.tcp.plant.mountpoint", "audit")

		cl.Kill(other)
		n.WantCtl(other.Name, "config", "set", "listener.tcp.plant.zone=plant", "zone.plant.allow_anonymous=false")
		cl.Start(other)
		other.AwaitProbe("/readyz", "ok")
		wantPlantRefusal(t, packet.NotAuthorized, cl.Nodes...)
		cl.AwaitServing(cl.Nodes...)
		other.MustCtl("cluster", "drain")
		wantPlantRefusal(t, packet.UseAnotherServer, other)

		n.MustCtl("config", "unset", "listener.tcp.plant", "zone.plant.allow_anonymous")
		wantClosed(t, plantListener, cl.Nodes...)
		n.WantCtl("no key has been changed", "config", "overrides")
	})
}

func TestNewNodeGetsTheAppliedListeners(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl := clustertest.Simulated.New(t, 2, clustertest.OneCopy)
		first, second := cl.Nodes[0], cl.Nodes[1]
		startAlone(cl, first, second)
		file := testkit.WriteFile(t, filepath.Join(t.TempDir(), "cluster.yaml"), []byte(`settings:
  listener.tcp.plant.zone: plant
  listener.tcp.plant: 2000
  listener.tcp.external: off
  zone.plant.allow_anonymous: false
`))
		first.MustCtl("apply", file)
		first.MustCtl("diff", file)
		if log := first.MustCtl("audit"); strings.Count(log, "change_overrides")-strings.Count(log, "dry run of") != 1 {
			t.Errorf("the listener and its zone were not set in one request:\n%s", log)
		}
		first.MustCtl("config", "set", "listener.tcp.own", first.Host+":2001")
		joinTo(first, second)
		second.AwaitProbe("/readyz", "ok")
		wantPlantRefusal(t, packet.NotAuthorized, cl.Nodes...)
		wantClosed(t, "mqtt:tcp external", cl.Nodes...)
		wantClosed(t, "mqtt:tcp own", second)

		first.MustCtl("apply", "--prune", testkit.WriteFile(t, file, []byte("settings: {}")))
		wantClosed(t, plantListener, cl.Nodes...)
		second.Connect("device")
	})
}

func TestStoredListenerThatCannotOpenStaysClosed(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		const key, name = "listener.ssl.external", "mqtt:ssl external"
		dir := testkit.Certificates(t)
		cl := clustertest.Simulated.New(t, 1, key+"=8883", key+".certfile="+filepath.Join(dir, "cert.pem"), key+".keyfile="+filepath.Join(dir, "key.pem"))
		n := cl.Nodes[0]
		startAlone(cl, n)
		n.MustCtl("config", "set", key+".verify=verify_peer", key+".cacertfile="+filepath.Join(dir, "ca.pem"))
		testkit.Must(t, os.Remove(filepath.Join(dir, "ca.pem")))
		cl.Restart(n)
		n.AwaitAlert("listener_closed.*ca.pem.*opens by itself.*; to do without it on this node")
		n.WantCtl(name+" is not open on "+n.Name+": TLS CA file", "listeners")
		n.WantCtl("config set --node "+n.Name+" "+key+" off", "checklist")
		wantClosed(t, name, n)
		n.MustCtl("config", "set", "listener.tcp.plant", "2000") // the failure does not block other listeners
		n.MustCtl("config", "unset", key+".cacertfile", key+".verify")
		n.AwaitNoAlert("listener_closed")
		if n.Running().Addr(name) == "" {
			t.Error("the listener of the file has not opened")
		}
	})
}

func TestMistakesWithClientCertificatesAreReported(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		const key = "listener.ssl.plant"
		dir := testkit.Certificates(t)
		caFile := filepath.Join(dir, "ca.pem")
		cl := clustertest.Simulated.StartUnreplicated(t, 2)
		n := cl.Nodes[0]
		n.MustCtl("config", "set", key+"=8884", key+".certfile="+filepath.Join(dir, "cert.pem"), key+".keyfile="+filepath.Join(dir, "key.pem"))
		for setting, want := range map[string]string{".fail_if_no_peer_cert=on": "asks for no certificate", ".verify=verify_peer": "has no CA"} {
			if _, err := n.Ctl("config", "set", key+setting); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("%s: got %v, want a refusal with %q", setting, err, want)
			}
		}
		n.WantCtl("until the tenant acme exists", "config", "set", key+".verify=verify_peer", key+".fail_if_no_peer_cert=on", key+".cacertfile="+caFile, key+".tenant=acme")
		n.WantCtl("session has no username", "config", "set", "zone.external.session_user_mismatch", "reject")

		testkit.WriteFile(t, caFile, testkit.NewCA(t).PEM())
		n.MustCtl("reload", "certificates")
		n.AwaitAlert("cacertfile differ.*not been reloaded")
		cl.Nodes[1].MustCtl("reload", "certificates")
		n.AwaitNoAlert("cacertfile")
	})
}

func TestWarningsBeforeDevicesAreLockedOut(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl := clustertest.Simulated.New(t, 1)
		n := cl.Nodes[0]
		startAlone(cl, n)
		n.Connect("sleeper", clustertest.Persistent).Leave()
		n.AwaitCtl(`Offline sessions without a username: 1, including "sleeper"`, "checklist")
		n.WantCtl("lose their subscriptions and queued messages", "config", "set", "listener.tcp.external.mountpoint", "plant/")
		n.WantCtl("all MQTT listeners are off", "config", "set", "listener.tcp.external", "off")
		n.WantCtl("no open listener for clients", "checklist")

		expired := testkit.CATemplate("old")
		expired.NotBefore = time.Now().Add(-2 * time.Hour)
		expired.NotAfter = time.Now().Add(-time.Hour)
		ca := testkit.SelfSigned(t, expired)
		caFile, _ := ca.Write(t, t.TempDir())
		cert, key := ca.Issue(t, testkit.LeafTemplate("server")).Write(t, t.TempDir())
		n.WantCtl("a CA has expired", "config", "set", "listener.ssl.plant=8884", "listener.ssl.plant.cacertfile="+caFile,
			"listener.ssl.plant.certfile="+cert, "listener.ssl.plant.keyfile="+key)
	})
}

// servedName returns the common name of the certificate that a listener presents.
func servedName(t *testing.T, n *clustertest.Node, listener string, own ...tls.Certificate) (string, error) {
	t.Helper()
	socket, err := n.DialListener(listener)
	testkit.Must(t, err)
	defer socket.Close()
	c := tls.Client(socket, &tls.Config{InsecureSkipVerify: true, Certificates: own})
	if _, err := testclient.Over(c, packet.Connect{CleanStart: true}); err != nil {
		return "", err
	}
	return c.ConnectionState().PeerCertificates[0].Subject.CommonName, nil
}

func TestRolloutStopsAtAListenerThatCannotOpen(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		const key, name = "listener.ssl.plant", "mqtt:ssl plant"
		server := testkit.NewCA(t).Issue(t, testkit.LeafTemplate("server"))
		certFile, keyFile := server.Write(t, t.TempDir())
		cl := clustertest.Simulated.StartReplicated(t, 3, 3)
		first, second := cl.Nodes[0], cl.Nodes[1]
		first.MustCtl("config", "set", key+"=8884", key+".certfile="+certFile, key+".keyfile="+keyFile)
		testkit.Must(t, os.Remove(keyFile))

		cl.Restart(first)
		if first.IsReady() {
			t.Error("the node is ready without its listener")
		}
		first.AwaitProbe("/readyz", "cannot open "+key+", which most other members have open")
		first.Connect("device") // its other listener keeps working
		second.AwaitCtl(first.Name+" is degraded", "cluster", "safe-to-stop")
		first.WantCtl("cannot be read", "reload", "certificates", "--all-nodes")

		first.AwaitAlert("listener_closed.*config set --node " + first.Name + " " + key + "=off")
		first.MustCtl("config", "set", "--node", first.Name, key+"=off")
		first.AwaitProbe("/readyz", "ok")

		cl.Restart(second) // only half of the others have the listener now
		second.AwaitProbe("/readyz", "ok")
		first.MustCtl("config", "set", "listener.tcp.external", "off")
		second.AwaitProbe("/readyz", "no MQTT listener for devices")

		testkit.WriteFile(t, keyFile, server.KeyPEM())
		second.AwaitProbe("/readyz", "ok")
		_, err := servedName(t, second, name)
		testkit.Must(t, err)
		second.AwaitNoAlert("listener_closed")
	})
}

func TestRenewedCertificateIsLoaded(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		const key, name = "listener.ssl.plant", "mqtt:ssl plant"
		ca, dir := testkit.NewCA(t), t.TempDir()
		device := ca.Issue(t, testkit.LeafTemplate("device")).TLS()
		live := filepath.Join(dir, "..data")
		// publish replaces all files at once, as Kubernetes does.
		publish := func(cert, key, trusted []byte) {
			version := t.TempDir()
			for file, data := range map[string][]byte{"cert.pem": cert, "key.pem": key, "ca.pem": trusted} {
				testkit.WriteFile(t, filepath.Join(version, file), data)
			}
			testkit.Must(t, os.Symlink(version, live+".new"))
			testkit.Must(t, os.Rename(live+".new", live))
		}
		old, renewed := ca.Issue(t, testkit.LeafTemplate("old")), ca.Issue(t, testkit.LeafTemplate("renewed"))
		publish(old.PEM(), old.KeyPEM(), ca.PEM())
		cl := clustertest.Simulated.New(t, 1)
		n := cl.Nodes[0]
		startAlone(cl, n)
		n.MustCtl("config", "set", key+"=8884", key+".certfile="+live+"/cert.pem", key+".keyfile="+live+"/key.pem",
			key+".cacertfile="+live+"/ca.pem", key+".verify=verify_peer", key+".fail_if_no_peer_cert=on")

		early := testkit.LeafTemplate("early")
		early.NotBefore, early.NotAfter = time.Now().Add(time.Hour), time.Now().Add(2*time.Hour)
		postdated := ca.Issue(t, early)
		ofClient := testkit.LeafTemplate("pump")
		ofClient.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}
		clientOnly := ca.Issue(t, ofClient)
		for _, step := range []struct {
			cert, key, trusted []byte
			want, alert        string
		}{
			{renewed.PEM()[:200], renewed.KeyPEM(), ca.PEM(), "old", "truncated"},
			{renewed.PEM(), old.KeyPEM(), ca.PEM(), "old", "key"},
			{postdated.PEM(), postdated.KeyPEM(), ca.PEM(), "old", "valid only from"},
			{clientOnly.PEM(), clientOnly.KeyPEM(), ca.PEM(), "old", "not for servers"},
			{renewed.PEM(), renewed.KeyPEM(), testkit.NewCA(t).PEM(), "renewed", ""}, // the device's CA stays trusted
		} {
			publish(step.cert, step.key, step.trusted)
			time.Sleep(time.Minute) // on the simulated clock
			if got, err := servedName(t, n, name, device...); got != step.want {
				t.Errorf("got the certificate %q and the error %v, want %q", got, err, step.want)
			}
			alerts, err := n.Alerts()
			testkit.Must(t, err)
			if strings.Contains(alerts, "reload_failed") != (step.alert != "") || !strings.Contains(alerts, step.alert) {
				t.Errorf("got the alerts %q, want one with %q", alerts, step.alert)
			}
			if step.alert != "" {
				n.WantCtl("may not be ready after a restart: listener "+name, "cluster", "safe-to-stop")
			}
		}
		n.MustCtl("reload", "certificates")
		if _, err := servedName(t, n, name, device...); err == nil {
			t.Error("the reload has not replaced the CA")
		}
	})
}

func TestRenewalThatClientsMayRejectRaisesAnAlert(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		const key, name = "listener.ssl.plant", "mqtt:ssl plant"
		root := testkit.NewCA(t)
		first, second := root.Issue(t, testkit.CATemplate("first")), root.Issue(t, testkit.CATemplate("second"))
		dir := t.TempDir()
		certFile, keyFile := filepath.Join(dir, "cert.pem"), filepath.Join(dir, "key.pem")
		install := func(commonName, host string, issuer *testkit.Cert, chain []byte) {
			template := testkit.LeafTemplate(commonName)
			template.DNSNames = []string{host}
			leaf := issuer.Issue(t, template)
			testkit.WriteFile(t, certFile, append(leaf.PEM(), chain...))
			testkit.WriteFile(t, keyFile, leaf.KeyPEM())
		}
		install("original", "mqtt.example.com", first, first.PEM())
		cl := clustertest.Simulated.New(t, 1)
		n := cl.Nodes[0]
		startAlone(cl, n)
		n.MustCtl("config", "set", key+"=8884", key+".certfile="+certFile, key+".keyfile="+keyFile)
		for _, step := range []struct {
			name, host string
			issuer     *testkit.Cert
			chain      []byte
			alert      string
		}{
			{"no intermediate", "mqtt.example.com", second, nil, `no longer leads to the CA "CN=test CA"`},
			{"another intermediate", "*.example.com", second, second.PEM(), ""},
			{"another name", "other.example.org", second, second.PEM(), "no longer valid for *.example.com"},
			{"that name again", "other.example.org", second, second.PEM(), "no longer valid for *.example.com"},
		} {
			install(step.name, step.host, step.issuer, step.chain)
			time.Sleep(time.Minute) // on the simulated clock
			if got, err := servedName(t, n, name); got != step.name {
				t.Errorf("got the certificate %q and the error %v, want %q", got, err, step.name)
			}
			alerts, err := n.Alerts()
			testkit.Must(t, err)
			if strings.Contains(alerts, "certificate_changed") != (step.alert != "") || !strings.Contains(alerts, step.alert) {
				t.Errorf("%s: got the alerts %q, want one with %q", step.name, alerts, step.alert)
			}
		}
		n.MustCtl("reload", "certificates")
		n.AwaitNoAlert("certificate_changed")
	})
}

func TestRolloutStopsAtAnHTTPSListenerThatCannotOpen(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		const key, name = "management.listener.https", "https management"
		server := testkit.NewCA(t).Issue(t, testkit.LeafTemplate("server"))
		certFile, keyFile := server.Write(t, t.TempDir())
		cl := clustertest.Simulated.StartUnreplicated(t, 2)
		n := cl.Nodes[0]
		n.MustCtl("config", "set", "management.listener.http=8081", key+"=8443", key+".certfile="+certFile, key+".keyfile="+keyFile)
		restartWithoutKey := func() {
			testkit.Must(t, os.Remove(keyFile))
			cl.Restart(n)
			n.AwaitProbe("/readyz", "cannot open "+key+", which most other members have open")
			if n.Running().Addr("http management") == "" {
				t.Fatal("the HTTP listener is closed too")
			}
			n.AwaitAlert("listener_closed.*" + key + ": TLS key .* opens by itself")
		}

		restartWithoutKey()
		n.MustCtl("config", "set", "mqtt.max_packet_size", "2MB") // the failure does not block other changes
		testkit.WriteFile(t, keyFile, server.KeyPEM())
		n.AwaitProbe("/readyz", "ok")
		if n.Running().Addr(name) == "" {
			t.Error("the listener has not opened")
		}

		restartWithoutKey()
		n.MustCtl("config", "set", "--node", n.Name, key+"=off")
		n.AwaitProbe("/readyz", "ok")
		n.AwaitNoAlert("listener_closed")
	})
}

func TestLikelyMistakesInSettingsAreReported(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		dir := testkit.Certificates(t)
		cl := clustertest.Simulated.New(t, 1, "mqtt.allow_anonymous=false")
		n := cl.Nodes[0]
		startAlone(cl, n)
		n.MustCtl("config", "set", "listener.ssl.plant=8884", "listener.ssl.plant.certfile="+filepath.Join(dir, "cert.pem"), "listener.ssl.plant.keyfile="+filepath.Join(dir, "key.pem"))
		for _, c := range []struct{ args, want string }{
			{"set zone.external.session_expiry_interval=7200", "means 7200 milliseconds; for seconds, write 7200s"},
			{"set --dry-run retainer.expiry_interval=60", "means 60 milliseconds"},
			{"set zone.external.session_expiry_interval=7200s zone.external.max_inflight=10 retainer.expiry_interval=0", ""},
			{"set --dry-run zone.external.mountpoint=dev/%u", "does not end in a slash"},
			{"set listener.ssl.plant.mountpoint=dev/%u", "does not end in a slash"},
			{"set dashboard.default_user.login=root", "no effect until a node starts"},
			{"set zone.spare.max_inflight=10", "a zone that does not exist"},
			{"set zone.external.max_inflihgt=10", "unknown key"},
			{"set listener.tcp.a=127.0.0.1:2000 listener.tcp.a.zone=internal zone.internal.enable_acl=off listener.tcp.b=2001", ""},
			{"set listener.tcp.a=2000", "its zone internal checks no access rules"},
			{"set listener.tcp.b.zone=internal", "listener.tcp.b can be reached from other hosts"},
		} {
			args := append([]string{"config"}, strings.Fields(c.args)...)
			if c.want != "" {
				n.WantCtl(c.want, args...)
			} else if out := n.MustCtl(args...); strings.Contains(out, "warning") {
				t.Errorf("%s: got %q, want no warning", c.args, out)
			}
		}
		n.WantCtl("config set listener.ssl.plant.mountpoint 'dev/%u/'", "checklist")
		n.WantCtl("102400 4 - plant", "listeners")
		n.WantCtl("self-signed certificate", "config", "unset", "listener.ssl.plant.certfile", "listener.ssl.plant.keyfile")
	})
}
