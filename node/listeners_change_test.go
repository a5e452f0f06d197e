package node_test

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/testclient"
	"github.com/lacewing-mqtt/lacewing/impl/admin/settings"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node"
	"github.com/lacewing-mqtt/lacewing/node/nodetest"
)

const (
	plantKey      = "listener.ssl.plant"
	plantName     = "mqtt:ssl plant"
	overridesPath = "/api/lacewing/v1/overrides"
)

type keyValues = map[string]string

// plant is a node with a TLS listener that was added at runtime.
type plant struct {
	*node.Node
	t        *testing.T
	ca       *testkit.Cert
	caFile   string
	response string                // to the last change
	change   func(keyValues) error // a key that is empty or begins with a dot belongs to the listener
}

// onPlant runs a test twice: with changes through the API, and with reloads of the file. It is not parallel, because a child process
// of another test holds a copy of each socket until its exec, which would keep a closed port busy.
func onPlant(t *testing.T, test func(*testing.T, *plant)) {
	for _, method := range []string{"API", "reload"} {
		t.Run(method, func(t *testing.T) {
			file := testkit.NodeSettings(keyValues{"node.data_dir": filepath.Join(t.TempDir(), "data")})
			load := func() (*config.Config, error) {
				return config.Load(node.Table(), config.LoadOptions{Set: testkit.Pairs(file)})
			}
			cfg, err := load()
			testkit.Must(t, err)
			p := &plant{t: t, ca: testkit.NewCA(t)}
			p.Node, err = run(t, node.Options{Config: cfg, Load: load})
			testkit.Must(t, err)
			p.change = func(values keyValues) error {
				set := keyValues{}
				for key, value := range values {
					if key == "" || key[0] == '.' {
						key = plantKey + key
					}
					set[key] = value
				}
				if method == "API" {
					return p.record(call(t, p.Node, "PATCH", overridesPath, map[string]any{"set": set}))
				}
				before := maps.Clone(file)
				maps.Copy(file, set)
				status, body := call(t, p.Node, "POST", "/api/node/reload?what=configuration", nil)
				if status != 200 {
					file = before
				}
				return p.record(status, body)
			}
			p.caFile, _ = p.ca.Write(t, t.TempDir())
			cert, key := p.ca.Issue(t, testkit.LeafTemplate("first")).Write(t, t.TempDir())
			bystander := connect(t, p.Node, "bystander")
			testkit.Must(t, p.change(keyValues{"": testkit.Address(t), ".certfile": cert, ".keyfile": key}))
			test(t, p)
			bystander.wantNothing(t, "the client of another listener")
		})
	}
}

func (p *plant) record(status int, body any) error {
	p.response = fmt.Sprint(body)
	if status != 200 {
		return errors.New(p.response)
	}
	return nil
}

// open returns a connection that has not begun its TLS handshake.
func (p *plant) open(certificates ...tls.Certificate) *tls.Conn {
	p.t.Helper()
	socket, err := net.Dial("tcp", p.Addr(plantName))
	testkit.Must(p.t, err)
	p.t.Cleanup(func() { socket.Close() })
	return tls.Client(socket, &tls.Config{RootCAs: p.ca.Pool(), ServerName: "127.0.0.1", Certificates: certificates})
}

func logInOver(socket net.Conn) (*testclient.Conn, error) {
	return testclient.Over(socket, packet.Connect{CleanStart: true})
}

// connectDevice connects a client that has a valid certificate.
func (p *plant) connectDevice() *testclient.Conn {
	p.t.Helper()
	c, err := logInOver(p.open(p.ca.Issue(p.t, testkit.LeafTemplate("pump")).TLS()...))
	testkit.Must(p.t, err)
	return c
}

func answersPing(c *testclient.Conn) bool {
	_ = c.Send(&packet.Pingreq{}) // the read fails too
	response, _ := c.Next(testkit.Timeout)
	_, ok := response.(*packet.Pingresp)
	return ok
}

func TestWhichListenerChangesDisconnect(t *testing.T) {
	onPlant(t, func(t *testing.T, p *plant) {
		cert, key := p.ca.Issue(t, testkit.LeafTemplate("renewed")).Write(t, t.TempDir())
		otherCAFile, _ := p.ca.Write(t, t.TempDir())
		port := strconv.Itoa(testkit.Port(t))
		for _, step := range []struct {
			values keyValues
			stays  bool
		}{
			{keyValues{".max_connections": "77", ".backlog": "99", ".recbuf": "64KB"}, true},
			{keyValues{".recbuf": "0"}, true},
			{keyValues{".certfile": cert, ".keyfile": key}, true},
			{keyValues{"": "127.0.0.1:" + port}, true},
			{keyValues{"": port}, true},
			{keyValues{"": "127.0.0.1:" + port}, false},
			{keyValues{".zone": "plant", "zone.plant.max_subscriptions": "3"}, false},
			{keyValues{".mountpoint": "plant/"}, false},
			{keyValues{".access.1": "deny 192.0.2.0/24"}, false},
			{keyValues{".verify": "verify_peer", ".cacertfile": p.caFile}, false},
			{keyValues{".cacertfile": otherCAFile}, false},
			{keyValues{".fail_if_no_peer_cert": "on"}, false},
			{keyValues{".peer_cert_as_username": "cn"}, false},
			{keyValues{".peer_cert_login": "on"}, false},
			{keyValues{".tenant": "acme"}, false},
		} {
			device := p.connectDevice()
			testkit.Must(t, p.change(step.values))
			if got := answersPing(device); got != step.stays {
				t.Errorf("%v: the client stays: got %v, want %v", step.values, got, step.stays)
			}
			if strings.Contains(p.response, "disconnected") == step.stays {
				t.Errorf("%v: got the response %s", step.values, p.response)
			}
		}
		socket := p.open(p.ca.Issue(t, testkit.LeafTemplate("pump")).TLS()...)
		if _, err := logInOver(socket); !errors.Is(err, packet.NotAuthorized) {
			t.Fatalf("the client of a missing tenant: got %v, want a refusal", err)
		}
		if name := socket.ConnectionState().PeerCertificates[0].Subject.CommonName; name != "renewed" {
			t.Errorf("got the certificate %q, want the renewed one", name)
		}
	})
}

func TestRefusedListenerChangeChangesNothing(t *testing.T) {
	onPlant(t, func(t *testing.T, p *plant) {
		busy, err := net.Listen("tcp", "127.0.0.1:0")
		testkit.Must(t, err)
		defer busy.Close()
		old := testkit.LeafTemplate("old")
		old.NotBefore = time.Now().Add(-2 * time.Hour)
		old.NotAfter = time.Now().Add(-time.Hour)
		expired, otherKey := p.ca.Issue(t, old).Write(t, t.TempDir())
		ofClient := testkit.LeafTemplate("pump")
		ofClient.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}
		clientCert, clientKey := p.ca.Issue(t, ofClient).Write(t, t.TempDir())
		device, before, free := p.connectDevice(), p.Config(), testkit.Address(t)
		for reason, values := range map[string]keyValues{
			"in use by another program":         {"": busy.Addr().String()},
			"by the listener mqtt:tcp external": {"": p.Addr("mqtt:tcp external")},
			"by the listener http dashboard":    {"": p.Addr("http dashboard")},
			"by the listener mqtt:ssl plant":    {"": free},
			"cannot be read":                    {".certfile": expired + ".missing"},
			otherKey:                            {".keyfile": otherKey},
			"not for servers":                   {".certfile": clientCert, ".keyfile": clientKey},
			"expired on":                        {".certfile": expired, ".keyfile": otherKey},
			"needs verified client":             {".peer_cert_login": "on"},
			"belongs to a listener that":        {"listener.ssl.plnat.verify": "verify_peer"},
		} {
			// These parts of the change are valid.
			values[".mountpoint"] = "plant/"
			values["listener.tcp.added"] = free
			if err := p.change(values); err == nil || !strings.Contains(err.Error(), reason) {
				t.Errorf("%v: got %v, want an error with %q", values, err, reason)
			}
			if changes := config.Diff(before, p.Config()); len(changes) > 0 || !answersPing(device) {
				t.Fatalf("%v: the client was disconnected, or these keys have changed: %v", values, changes)
			}
			p.connectDevice()
			unreserved, err := net.Listen("tcp", free)
			testkit.Must(t, err)
			unreserved.Close()
		}
	})
}

func TestNoConnectionOutlastsItsAccessSettings(t *testing.T) {
	onPlant(t, func(t *testing.T, p *plant) {
		ofPreviousSocket := p.connectDevice()
		expect(t, p.Node, 204, "POST", "/api/lacewing/v1/nodes/"+p.Name()+"/listeners/mqtt:ssl%20plant/restart", nil)
		beforeHandshake, beforeLogin := p.open(), p.open()
		testkit.Must(t, beforeLogin.Handshake())
		testkit.Must(t, p.change(keyValues{".verify": "verify_peer", ".cacertfile": p.caFile, ".fail_if_no_peer_cert": "on"}))
		for stage, socket := range map[string]net.Conn{"accepted": beforeHandshake, "encrypted": beforeLogin, "new": p.open()} {
			if _, err := logInOver(socket); err == nil {
				t.Errorf("the %s connection got in without a certificate", stage)
			}
		}
		if answersPing(ofPreviousSocket) {
			t.Error("a client from before the restart of the listener is still connected")
		}

		// Only the access rules of the old settings have checked this connection. The next one shows that it has been accepted.
		accepted := p.open(p.ca.Issue(t, testkit.LeafTemplate("pump")).TLS()...)
		p.connectDevice()
		testkit.Must(t, p.change(keyValues{".access.1": "deny all"}))
		if _, err := logInOver(accepted); err == nil {
			t.Error("a denied address got in")
		}
	})
}

func TestMovedListenerKeepsCountingItsClients(t *testing.T) {
	onPlant(t, func(t *testing.T, p *plant) {
		testkit.Must(t, p.change(keyValues{".max_connections": "2"}))
		p.connectDevice()
		testkit.Must(t, p.change(keyValues{"": testkit.Address(t)}))
		p.connectDevice()
		if _, err := logInOver(p.open()); err == nil {
			t.Error("a third client got in")
		}
	})
}

func TestListenersExchangeTheirPorts(t *testing.T) {
	onPlant(t, func(t *testing.T, p *plant) {
		first, second := p.Addr(plantName), testkit.Address(t)
		testkit.Must(t, p.change(keyValues{"listener.tcp.other": second}))
		testkit.Must(t, p.change(keyValues{"listener.tcp.other": first, "": second}))
		if p.Addr("mqtt:tcp other") != first || p.Addr(plantName) != second {
			t.Errorf("got the listeners %v", p.Listening())
		}
		p.connectDevice()
	})
}

func TestStoppedListenerStaysStopped(t *testing.T) {
	onPlant(t, func(t *testing.T, p *plant) {
		device, address := p.connectDevice(), p.Addr(plantName)
		expect(t, p.Node, 204, "POST", "/api/lacewing/v1/nodes/"+p.Name()+"/listeners/mqtt:ssl%20plant/stop", nil)
		testkit.Must(t, p.change(keyValues{".max_connections": "5"}))
		preview := expect(t, p.Node, 200, "PATCH", overridesPath, map[string]any{"set": keyValues{plantKey: "off"}, "dry_run": true})
		if got := preview.(map[string]any)["disconnected_clients"]; got != 1.0 {
			t.Errorf("the dry run counts %v clients, want 1", got)
		}
		if p.Addr(plantName) != "" || !answersPing(device) {
			t.Fatal("the listener has opened, or has lost its client")
		}
		testkit.Must(t, p.change(keyValues{"": "off"}))
		if answersPing(device) {
			t.Error("the client of a listener that is off is still connected")
		}
		testkit.Must(t, p.change(keyValues{"": address}))
		p.connectDevice()
	})
}

func TestOnlyAFileIsRetried(t *testing.T) {
	address := testkit.Address(t)
	server := testkit.NewCA(t).Issue(t, testkit.LeafTemplate("server"))
	cert, key := server.Write(t, t.TempDir())
	b := nodetest.Start(t)
	_, err := b.Services().Settings.Change(t.Context(), settings.Change{Set: keyValues{plantKey: address, plantKey + ".certfile": cert, plantKey + ".keyfile": key}})
	testkit.Must(t, err)
	b.Stop()
	testkit.Must(t, os.Remove(key))
	testkit.Must(t, os.Mkdir(key, 0o700)) // Docker mounts a directory in the place of a missing file
	other, err := net.Listen("tcp", address)
	testkit.Must(t, err)
	testkit.Must(t, b.Start())

	testkit.Must(t, os.Remove(key))
	testkit.WriteFile(t, key, server.KeyPEM())
	_ = b.ReloadCertificates() // the node may have retried by itself
	if alarms := fmt.Sprint(b.Engine().Alarms().List()); !strings.Contains(alarms, "in use by another program") {
		t.Errorf("got the alarms %s, want one about the port", alarms)
	}
	testkit.Must(t, other.Close())
	testkit.Must(t, b.ReloadCertificates())
	if got := b.Addr(plantName); got != "" {
		t.Errorf("the listener has taken %s from the other program", got)
	}
}

// fileRemover is a log that deletes a file when a change has disconnected clients, and so between the change's check and its end.
type fileRemover struct{ file string }

func (r fileRemover) Write(line []byte) (int, error) {
	if strings.Contains(string(line), "clients disconnected") {
		return len(line), os.Remove(r.file)
	}
	return len(line), nil
}

func TestUndoneChangeCountsItsDisconnectedClients(t *testing.T) {
	p := &plant{t: t, ca: testkit.NewCA(t)}
	cert, key := p.ca.Issue(t, testkit.LeafTemplate("server")).Write(t, t.TempDir())
	p.Node = nodetest.Run(t, node.Options{Logger: slog.New(slog.NewTextHandler(fileRemover{key}, nil))})
	change := func(set keyValues) error {
		_, err := p.Services().Settings.Change(t.Context(), settings.Change{Set: set})
		return err
	}
	testkit.Must(t, change(keyValues{plantKey: "127.0.0.1:0", plantKey + ".certfile": cert, plantKey + ".keyfile": key}))
	p.connectDevice()
	err := change(keyValues{plantKey + ".mountpoint": "plant/"})
	if err == nil || !strings.Contains(err.Error(), "was undone") || !strings.Contains(err.Error(), "already disconnected: 1") {
		t.Errorf("got %v, want an undone change with one disconnected client", err)
	}
}
