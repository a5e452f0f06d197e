package migrate

import (
	"context"
	"crypto/pbkdf2"
	"crypto/sha512"
	"crypto/x509"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/cli/ctl/apiclient"
	"github.com/lacewing-mqtt/lacewing/cli/migrate/inventory"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

var due = time.Now().Add(time.Hour)

// fleet has something of every kind.
func fleet(t testing.TB) *inventory.Inventory {
	sum, _ := pbkdf2.Key(sha512.New, "secret", []byte("salt"), 101, 64)
	cert := testkit.SelfSigned(t, x509.Certificate{NotAfter: due})
	return &inventory.Inventory{
		Settings: keys{"mqtt.allow_anonymous": "false", "listener.tcp.external": "off", "listener.ssl.old": "127.0.0.1:0"},
		Files: map[string][]byte{
			"listener.ssl.old.certfile": cert.PEM(),
			"listener.ssl.old.keyfile":  cert.KeyPEM(),
		},
		Plugins: []string{"auth_username"}, FirstRules: `{deny, all, subscribe, ["closed"]}.`,
		Users: []inventory.User{
			user("ann", inventory.Password{Algo: "pbkdf2-sha512", Salt: []byte("salt"), Hash: sum, Iterations: 101}),
			user("bob", plain("b")), user("cy", plain("c")),
		},
		Admins:       []inventory.Admin{{Name: "admin", Password: plain("brought")}, {Name: "lazy", Password: plain("public")}},
		Applications: []inventory.Application{{ID: "app", Status: true, Secret: "s"}},
		Bans:         []raftstore.Ban{{As: raftstore.BanClientID, Who: "rogue"}},
		Retained:     []*engine.Message{message("r/1", "old"), message("r/2", "old"), message("r/3", "old")},
		Sessions:     []inventory.Session{session("d1"), session("d2")},
		Delayed:      []inventory.DelayedMessage{{Due: due, Message: message("late", "x")}, {Due: due, Message: message("late", "x")}},
	}
}

// guarded wants the users, the settings and the rules of the fleet to hold.
func checkSecured(t *testing.T, n *node.Node) {
	t.Helper()
	for _, name := range []string{"", "stranger", "ann"} {
		if _, err := device(t, n, "x", name, "wrong"); err == nil {
			t.Errorf("%q is let in", name)
		}
	}
	c, err := device(t, n, "at "+n.Name(), "ann", "secret")
	testkit.Must(t, err)
	testkit.Must(t, c.Subscribe("open", 0))
	if c.Subscribe("closed", 0) == nil {
		t.Error("the rules do not hold")
	}
	if info, err := os.Stat(n.Config().Path("listener.ssl.old.keyfile")); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("the private key: %v, %v", info, err)
	}
}

func getsItsQueue(t *testing.T, n *node.Node, id string) {
	t.Helper()
	c, err := device(t, n, id, "ann", "secret")
	testkit.Must(t, err)
	testkit.Must(t, c.Publish("to/"+id, 1, false, "3"))
	for _, want := range []string{"1", "2", "3"} {
		if m, err := c.Message(); err != nil || m.Payload != want {
			t.Fatalf("got %v, %v, want %s", m, err, want)
		}
	}
}

func TestRunHoldsAtOnceAndAfterARestart(t *testing.T) {
	t.Parallel()
	n, inv := start(t, nil), fleet(t)
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	testkit.Must(t, err)
	defer taken.Close()
	inv.Settings["listener.tcp.busy"] = taken.Addr().String()
	overHTTP := &options{where: apiclient.Target{URL: "http://" + n.Addr("http dashboard"), User: "admin:public"}}
	says(t, textOf(mustImport(t, overHTTP, inv)), "settings 4 3 1 0 0", "queued 4 4 0 0 0", "admins 2 2 0 0 0",
		"listener.tcp.external: the node has its own value", "restart the node")
	checkSecured(t, n)
	for _, who := range []string{"admin:public", "app:s"} {
		overHTTP.where.User = who
		if _, err := tryImport(t, overHTTP, fleet(t)); apiclient.Refused(err) == nil {
			t.Errorf("as %s: %v", who, err)
		}
	}

	n = restart(t, n)
	checkSecured(t, n)
	if n.Addr("mqtt:ssl old") == "" || n.Engine().RetainedOf("r/1") == nil || !n.Services().Accounts.CheckApp("app", "s") {
		t.Error("the listener, a retained message or the application is not there")
	}
	getsItsQueue(t, n, "d1")
	out, err := command("status", "-d", dirOf(n))
	testkit.Must(t, err)
	says(t, out, "not connected yet: 1 for example d2")

	near := admin.WithOrigin(t.Context(), netip.IPv6Loopback())
	testkit.Must(t, n.Services().Accounts.Login(near, "lazy", "public"))
	if n.Services().Accounts.Login(t.Context(), "lazy", "public") == nil {
		t.Error("a brought default password is good from afar")
	}
	token, _, err := n.Services().Accounts.NewToken(t.Context(), "admin", "brought")
	u, _ := n.Store().View().User("admin")
	if _, good := n.Services().Accounts.CheckToken(t.Context(), token); !good || u.Hash.IsForeign() {
		t.Errorf("after the first login the token is good: %v, the hash foreign: %v; %v", good, u.Hash.IsForeign(), err)
	}
}

func TestRepeatUndoesNothing(t *testing.T) {
	t.Parallel()
	n, ctx := start(t, nil), t.Context()
	testkit.Must(t, n.Store().SetUserPassword(ctx, "admin", "mine"))
	mustImport(t, at(n), fleet(t))
	checkSecured(t, n)
	s := n.Store()
	testkit.Eventually(t, "the hash is made anew", func() bool { c, _ := s.View().Credential("auth_username", "ann"); return c.Scram != nil })
	bob, err := raftstore.NewCredential("auth_username", "bob", "sha256", "newer")
	testkit.Must(t, errors.Join(err, s.PutCredential(ctx, bob, raftstore.Always), s.DeleteCredential(ctx, "auth_username", "cy"),
		s.DeleteBan(ctx, raftstore.BanClientID, "rogue"), s.DeleteApplication(ctx, "app"),
		s.SetConfig(ctx, raftstore.Cluster, "mqtt.allow_anonymous", "true"),
		n.Engine().Retain(message("r/1", "newer")), n.Engine().Retain(message("r/2", ""))))
	getsItsQueue(t, n, "d1")

	n = restart(t, n)
	inv := fleet(t)
	inv.Users[0].Password, inv.Retained[2] = plain("changed there"), message("r/3", "changed there")
	open := at(n)
	open.allowOpen = true // the node admits anonymous clients now
	says(t, textOf(mustImport(t, open, inv)), "settings 3 1 2 0 0", "users 3 1 2 0 0", "admins 2 1 1 0 0", "applications 1 0 1 0 0",
		"bans 1 0 1 0 0", "retained 3 1 2 0 0", "sessions 2 1 1 0 0", "queued 4 2 2 0 0")
	for name, password := range (keys{"ann": "changed there", "bob": "newer"}) {
		_, err := device(t, n, name, name, password)
		testkit.Must(t, err)
	}
	e := n.Engine()
	waiting, _ := e.Delayed()
	got := fmt.Sprintf("%s %v %s %d", e.RetainedOf("r/1").Payload, e.RetainedOf("r/2"), e.RetainedOf("r/3").Payload, waiting)
	if want := "newer <nil> changed there 2"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	open.again = true
	says(t, textOf(mustImport(t, open, inv)), "users 3 2 1 0 0", "retained 3 2 1 0 0")
}

// interrupter ends a run at a line of its progress.
type interrupter struct {
	lines  int
	cancel func()
}

func (w *interrupter) Write(p []byte) (int, error) {
	if w.lines--; w.lines == 0 {
		go w.cancel() // before or within the next call
	}
	return len(p), nil
}

func TestInterruptedRuns(t *testing.T) {
	t.Parallel()
	n := start(t, nil)
	client, state, err := at(n).connect(t.Context())
	testkit.Must(t, err)
	for lines := range 7 {
		ctx, cancel := context.WithCancel(t.Context())
		r, err := at(n).importInventory(ctx, client, state, fleet(t), &interrupter{lines + 1, cancel})
		cancel()
		if r == nil || r.Complete != (err == nil) {
			t.Fatal(err, textOf(r))
		}
	}
	says(t, textOf(mustImport(t, at(n), fleet(t))), "users 3 3 0 0 0", "retained 3 3 0 0 0")
	getsItsQueue(t, n, "d1")
	if waiting, _ := n.Engine().Delayed(); waiting != 2 {
		t.Errorf("got %d delayed messages, want 2", waiting)
	}
}

func TestWhatIsRefused(t *testing.T) {
	t.Parallel()
	n := start(t, keys{"retainer.max_payload_size": "4B"})
	for name, spoil := range map[string]func(*inventory.Inventory){
		"key":         func(inv *inventory.Inventory) { inv.Settings["no.such"] = "1" },
		"value":       func(inv *inventory.Inventory) { inv.Settings["mqtt.max_packet_size"] = "much" },
		"rules":       func(inv *inventory.Inventory) { inv.Rules = "{allow" },
		"plugin":      func(inv *inventory.Inventory) { inv.Plugins = []string{"nothing"} },
		"private key": func(inv *inventory.Inventory) { inv.Files["listener.ssl.old.keyfile"] = []byte("none") },
		"half a pair": func(inv *inventory.Inventory) { delete(inv.Files, "listener.ssl.old.keyfile") },
	} {
		inv := fleet(t)
		spoil(inv)
		_, err := tryImport(t, at(n), inv)
		if begun, _ := n.Store().View().Receipts(); err == nil || len(begun) > 0 {
			t.Fatalf("a bad %s: %v, with %d pages of receipts", name, err, len(begun))
		}
	}
	r, err := tryImport(t, at(n), &inventory.Inventory{
		Users:    []inventory.User{user("", plain("p")), {Plugin: "$import", Name: "u", Password: plain("p")}},
		Retained: []*engine.Message{message("a", "fits"), message("b", "too long"), message("#", "x"), {Topic: "c", Payload: []byte("x"), Properties: []byte{99}}},
	})
	says(t, fmt.Sprint(err, textOf(r)), "import is incomplete", "users 2 0 0 0 2", "retained 4 1 0 0 3", "retainer.max_payload_size")
}

func TestBesideTheOldBroker(t *testing.T) {
	t.Parallel()
	old := start(t, nil)
	n := start(t, keys{"adopt.from": "mqtt://" + old.Addr(external), "bridge.old.address": old.Addr(external), "bridge.old.forwards": "up/#"})
	if _, runs := n.Plugins().Running("bridge_mqtt"); !runs {
		testkit.Must(t, n.Plugins().Load(t.Context(), "bridge_mqtt"))
	}
	var found []engine.SessionInfo
	testkit.Eventually(t, "the bridge connects", func() bool { found, _ = old.Engine().Sessions(0, 1); return len(found) > 0 })
	inv := func() *inventory.Inventory {
		return &inventory.Inventory{
			Settings: keys{"bridge.old.client_id": "other", "node.name": "other@host"},
			Sessions: []inventory.Session{session(found[0].ClientID), session("d")},
		}
	}
	o := at(n)
	says(t, textOf(mustImport(t, o, inv())), "settings 2 0 2 0 0", "sessions 2 1 1 0 0", "queued 4 0 2 2 0", "--queues")
	o.queues = true
	says(t, textOf(mustImport(t, o, inv())), "queued 4 2 2 0 0")
}

func TestCluster(t *testing.T) {
	t.Parallel()
	var addresses, seeds []string
	for i := range 3 {
		addresses = append(addresses, testkit.Address(t))
		seeds = append(seeds, fmt.Sprintf("n%d@%s", i, addresses[i]))
	}
	common := keys{"node.cookie": "a cookie of this test", "cluster.discovery": "static", "cluster.static.seeds": strings.Join(seeds, ",")}
	nodes, errs := make([]*node.Node, 3), make([]error, 3)
	var wg sync.WaitGroup
	for i := range nodes {
		own := keys{"node.name": fmt.Sprintf("n%d@127.0.0.1", i), "cluster.listen": addresses[i]}
		maps.Copy(own, common)
		wg.Go(func() { nodes[i], errs[i] = tryStart(t, own) })
	}
	wg.Wait()
	testkit.Must(t, errors.Join(errs...))
	for _, n := range nodes {
		testkit.Eventually(t, "the cluster is whole", func() bool {
			_, err := device(t, n, "at "+n.Name(), "", "")
			return err == nil && len(n.Store().View().Liveness().Up) == 3
		})
	}
	run := func(n *node.Node) { // on a busy machine a node may be silent for a moment
		testkit.Eventually(t, "a run is complete", func() bool {
			r, err := tryImport(t, at(n), fleet(t))
			if err != nil {
				t.Log(err, textOf(r))
			}
			return err == nil
		})
	}
	run(nodes[1])
	for _, n := range nodes {
		checkSecured(t, n)
		testkit.Eventually(t, "retained messages are everywhere", func() bool { return n.Engine().RetainedOf("r/3") != nil })
	}
	run(nodes[2])
	if waiting, _ := nodes[2].Engine().Delayed(); waiting > 0 {
		t.Errorf("a run at another node has brought %d delayed messages again", waiting)
	}
	getsItsQueue(t, nodes[0], "d1")
	testkit.Eventually(t, "one device is awaited", func() bool {
		out, _ := command("status", "--json", "-d", dirOf(nodes[2]))
		return strings.Contains(out, `"awaited": 1,`)
	})
}

// BenchmarkRun brings a user and a session with a subscription and two messages for each device.
func BenchmarkRun(b *testing.B) {
	n, inv := start(b, nil), &inventory.Inventory{}
	for i := range b.N {
		id := fmt.Sprint("device", i)
		inv.Users, inv.Sessions = append(inv.Users, user(id, plain(id))), append(inv.Sessions, session(id))
	}
	b.ResetTimer()
	mustImport(b, at(n), inv)
	b.StopTimer()
}

func TestQueuesComeWhereAdoptIsOff(t *testing.T) {
	t.Parallel()
	n := start(t, keys{"adopt.from": "off"})
	says(t, textOf(mustImport(t, at(n), &inventory.Inventory{Sessions: []inventory.Session{session("d")}})), "queued 2 2 0 0 0")
	n = start(t, keys{"adopt.from": "mqtt://" + n.Addr(external)})
	testkit.Must(t, n.Plugins().Unload(t.Context(), "adopt"))
	says(t, textOf(mustImport(t, at(n), &inventory.Inventory{Sessions: []inventory.Session{session("d")}})), "queued 2 2 0 0 0")
}
