//go:build integration

package authredis

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/servertest"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/plugintest"
)

// What the manual has people type, and what comes of it.
func TestManual(t *testing.T) {
	s, typed := start(t, dialer{}, 0), plugintest.ManualPage(t, "auth-redis.md", "Example")
	s.types(t, typed.Typed[0])
	typed.Try(t, plugintest.Start(t, Descriptor(), append(typed.Settings, "auth.redis.server="+s.address, "mqtt.allow_anonymous=false")...), "")
}

// The commands of EMQ's files, and more data for them.
func TestShipped(t *testing.T) {
	s := start(t, dialer{}, 0)
	s.types(t, `
HMSET mqtt_user:ann password "public" salt "x"
HSET mqtt_user:root password public
HSET mqtt_user:root is_superuser 1
HSET mqtt_acl:ann topic1 1
HSET mqtt_acl:ann topic2 2
HSET mqtt_acl:ann topic3 3
HSET mqtt_acl:ann dev/%c/+/%u 3
HSET mqtt_acl:ann bad/#/filter 3
HSET mqtt_acl:ann bad yes
HSET mqtt_acl:root topic1 1
HSET mqtt_user:bob password public
`)
	b := plugintest.Start(t, Descriptor(), "auth.redis.server="+s.address, "mqtt.allow_anonymous=false",
		"auth.redis.auth_cmd=HMGET mqtt_user:%u password", "auth.redis.password_hash=plain",
		"auth.redis.super_cmd=HGET mqtt_user:%u is_superuser", "auth.redis.acl_cmd=HGETALL mqtt_acl:%u")
	for _, tt := range []struct {
		name, password string
		want           packet.ReasonCode
	}{
		{"ann", "public", packet.Success},
		{"ann", "Public", packet.BadUserNameOrPassword},
		{"ann", "", packet.BadUserNameOrPassword},
		{"", "public", packet.BadUserNameOrPassword},
		{"eve", "public", packet.NotAuthorized}, // left to others, and there are none
	} {
		if got := login(b, tt.name, tt.password); got != tt.want {
			t.Errorf("%q, %q: got %v, want %v", tt.name, tt.password, got, tt.want)
		}
	}
	ann := b.Connect(plugintest.User("c1", "ann", "public"))
	for topic, want := range map[string]int{"topic1": 1, "topic2": 2, "topic3": 3, "topic4": 0, "dev/c1/x/ann": 3, "dev/c2/x/ann": 0, "bad": 0} {
		if got := rights(ann, topic); got != want {
			t.Errorf("ann and %s: got %d, want %d", topic, got, want)
		}
	}
	if got := rights(b.Connect(plugintest.User("c2", "root", "public")), "any"); got != 3 {
		t.Errorf("a superuser: got %d, want 3", got)
	}
	if got := rights(b.Connect(plugintest.User("c3", "bob", "public")), "any"); got != 0 {
		t.Errorf("the stated command confines a user without topics: got %d, want 0", got)
	}
	s.hash(t, "mqtt_acl:ann", "topic4", 3)
	b.Pass(2 * time.Minute)
	if got := rights(ann, "topic4"); got != 3 {
		t.Errorf("a topic that came later: got %d, want 3", got)
	}
}

// rights tells what a client may do with a topic: 1 to subscribe, 2 to publish, 3 for both.
func rights(c *plugintest.Client, topic string) (n int) {
	if c.Subscribe(topic) < 0x80 {
		n++
	}
	if c.Publish(topic, "", false) < 0x80 {
		n += 2
	}
	return n
}

func TestForms(t *testing.T) {
	s := start(t, dialer{}, 0)
	const (
		bcrypt = "$2b$04$7RYHFLF17W/g54.NAAP3.O2Vmu6G8skVeCDx2Uoy8tsXEmiiY82zm"
		sha256 = "2bb80d537b1da3e38bd30361aa855686bde0eacd7162fef6a25fe97bf527a25b"
	)
	s.hash(t, "mqtt_user:plain", "password", "secret", "is_superuser", "yes")
	s.hash(t, "mqtt_user:sha", "password", sha256)
	s.hash(t, "mqtt_user:ret", "password", sha256, "salt", "sec")
	s.hash(t, "mqtt_user:bcrypt", "password", bcrypt)
	s.hash(t, "mqtt_user:empty", "password", "")
	s.do(t, "SET", "text", "secret")
	wrong := packet.BadUserNameOrPassword
	for _, tt := range []struct {
		command, form, name, password string
		want                          packet.ReasonCode
	}{
		{"HGET mqtt_user:%u password", "plain", "plain", "secret", packet.Success},
		{"HGET mqtt_user:%u password", "plain", "nobody", "secret", wrong}, // a single nothing
		{"HMGET mqtt_user:%u password", "plain", "nobody", "secret", packet.NotAuthorized},
		{"HMGET mqtt_user:%u password", "plain", "empty", "", wrong},
		{"GET text", "plain", "x", "secret", packet.Success},
		{"GET none", "plain", "x", "secret", wrong},
		{`HMGET "mqtt_user:${username}" 'password'`, "plain", "plain", "secret", packet.Success},
		{`EVAL "return redis.call('HGET', KEYS[1], 'password')" 1 mqtt_user:%u`, "plain", "plain", "secret", packet.Success},
		{"HMGET mqtt_user:%u missing salt", "plain", "ret", "secret", wrong}, // the key exists
		{"HMGET mqtt_user:%u password", "sha256", "sha", "secret", packet.Success},
		{"HMGET mqtt_user:%u password salt", "salt,sha256", "ret", "ret", packet.Success},
		{"HMGET mqtt_user:%u password salt", "salt,sha256", "bcrypt", "secret", packet.Success}, // it needs no salt
		{"HMGET mqtt_user:%u password salt", "salt,sha256", "bcrypt", "Secret", wrong},
		{"HMGET mqtt_user:%u password salt", "sha256", "sha", "secret", packet.Success},
		{"HMGET mqtt_user:%u password", "bcrypt", "bcrypt", "secret", packet.Success},
		{"HMGET mqtt_user:%u password", "bcrypt", "bcrypt", "Secret", wrong},
		// The configuration or the entry is wrong, not the password:
		{"HMGET mqtt_user:%u password salt", "salt,sha256", "sha", "secret", packet.ServerUnavailable},
		{"EXISTS mqtt_user:%u", "plain", "plain", "1", packet.ServerUnavailable},
		{"HMGET mqtt_user:%u password", "salt,sha256", "ret", "ret", packet.ServerUnavailable},
		{"HMGETT mqtt_user:%u password", "plain", "plain", "secret", packet.ServerUnavailable},
		{"HMGET text password", "plain", "plain", "secret", packet.ServerUnavailable},
		{"", "plain", "plain", "secret", packet.NotAuthorized}, // off: nobody is asked
		// Known by a certificate that it has not:
		{"HMGET mqtt_user:%C password", "plain", "plain", "secret", wrong},
	} {
		b := broker(t, s.address, "auth.redis.auth_cmd="+tt.command, "auth.redis.password_hash="+tt.form)
		if got := login(b, tt.name, tt.password); got != tt.want {
			t.Errorf("%s, %s, %s: got %v, want %v", tt.command, tt.form, tt.name, got, tt.want)
		}
	}
}

// A name is data, whatever it is.
func TestNames(t *testing.T) {
	s := start(t, dialer{}, 0)
	b := broker(t, s.address, shippedLogin, "auth.redis.acl_cmd=HGETALL mqtt_acl:%u", "auth.redis.super_cmd=HGET mqtt_user:%u is_superuser")
	names := []string{
		"ann bob", `a"b'c`, "%u", "%c", "#", "+", "$1", "*", "(a)(b)", `a\&b`, "a password is_superuser", "ann/bob", "日本", strings.Repeat("x", 1000),
	}
	for i, name := range names {
		s.hash(t, "mqtt_user:"+name, "password", fmt.Sprint("p", i))
		s.hash(t, "mqtt_acl:"+name, "u/%u", 3)
	}
	for i, name := range names {
		c, code := b.Login(plugintest.User(fmt.Sprint("c", i), name, fmt.Sprint("p", i)))
		if code != packet.Success {
			t.Errorf("%.30q: got %v", name, code)
			continue
		}
		if got := rights(c, "u/other"); got != 0 {
			t.Errorf("%.30q and another's topic: got %d, want 0", name, got)
		}
		if !strings.ContainsAny(name, "#+/") {
			if got := rights(c, "u/"+name); got != 3 {
				t.Errorf("%.30q and its topic: got %d, want 3", name, got)
			}
		}
		if got := login(b, name, fmt.Sprint("p", i+1)); got != packet.BadUserNameOrPassword {
			t.Errorf("%.30q with another's password: got %v", name, got)
		}
	}
}

func TestNoMatch(t *testing.T) {
	s := start(t, dialer{}, 0)
	s.hash(t, "mqtt_user:ann", "password", "p")
	s.hash(t, "mqtt_acl:ann", "a", 1)
	b := broker(t, s.address, shippedLogin, "auth.redis.acl_cmd=HGETALL mqtt_acl:%u", "auth.redis.acl_nomatch=ignore")
	if got := rights(b.Connect(plugintest.User("c", "ann", "p")), "b"); got != 3 {
		t.Errorf("got %d, want 3: it is left to others", got)
	}
}

// The server is away at the start, comes, hangs, and is restarted.
func TestAway(t *testing.T) {
	s := start(t, dialer{}, 0)
	s.Stop()
	b := broker(t, s.address, shippedLogin, "auth.redis.query_timeout=300ms")
	if got := login(b, "ann", "p"); got != packet.ServerUnavailable {
		t.Errorf("away at the start: got %v, want %v", got, packet.ServerUnavailable)
	}
	testkit.Retry(t, func() error { return away(b, true) })
	s.Start()
	s.hash(t, "mqtt_user:ann", "password", "p")
	testkit.Retry(t, logsIn(b, "ann", "p"))
	testkit.Retry(t, func() error { return away(b, false) })

	s.Pause()
	if got := login(b, "ann", "p"); got != packet.ServerUnavailable {
		t.Errorf("it hangs: got %v, want %v", got, packet.ServerUnavailable)
	}
	s.Resume()
	testkit.Retry(t, logsIn(b, "ann", "p"))
}

// away checks what the list of plugins says.
func away(b *plugintest.Broker, want bool) error {
	for _, p := range b.Plugins.List() {
		if len(p.Outages) > 0 == want {
			return nil
		}
	}
	return fmt.Errorf("the list does not say that the server is away: %t", want)
}

// After a restart all idle connections are dead. No login is lost to that.
func TestDeadConnections(t *testing.T) {
	dir := testkit.Certificates(t)
	own := clientTLS(t, dir)
	args := []string{"--tls-cert-file", filepath.Join(dir, "cert.pem"), "--tls-key-file", filepath.Join(dir, "key.pem"), "--tls-ca-cert-file", filepath.Join(dir, "ca.pem")}
	for kind, s := range map[string]*server{
		"TCP": start(t, dialer{password: "hidden"}, testkit.Port(t), "--requirepass", "hidden"),
		"TLS": start(t, dialer{password: "hidden", tls: own}, testkit.Port(t), append(args, "--requirepass", "hidden")...),
	} {
		settings := []string{shippedLogin, "auth.redis.password=hidden"}
		if kind == "TLS" {
			settings = append(settings, "auth.redis.ssl=on", "auth.redis.ssl.cacertfile="+filepath.Join(dir, "ca.pem"),
				"auth.redis.ssl.certfile="+filepath.Join(dir, "cert.pem"), "auth.redis.ssl.keyfile="+filepath.Join(dir, "key.pem"))
		}
		b := broker(t, s.address, settings...)
		s.hash(t, "mqtt_user:ann", "password", "p")
		all := func(when string) {
			var wait sync.WaitGroup
			for i := range 30 {
				wait.Go(func() {
					if _, code := b.Login(plugintest.User(fmt.Sprint("c", i), "ann", "p")); code != packet.Success {
						t.Errorf("%s, %s: got %v", kind, when, code)
					}
				})
			}
			wait.Wait()
		}
		all("first")
		s.Stop()
		s.Start()
		s.hash(t, "mqtt_user:ann", "password", "p")
		running, _ := b.Plugins.Running(name)
		testkit.Retry(t, running.(*authRedis).server.Err) // it may have been looked after just then
		all("after a restart")
	}
}

func TestTLS(t *testing.T) {
	dir := testkit.Certificates(t)
	s := start(t, dialer{tls: clientTLS(t, dir)}, testkit.Port(t),
		"--tls-cert-file", filepath.Join(dir, "cert.pem"), "--tls-key-file", filepath.Join(dir, "key.pem"), "--tls-auth-clients", "no")
	s.hash(t, "mqtt_user:ann", "password", "p")
	plugintest.TLSServer{
		Prefix: "auth.redis.ssl", CAFile: filepath.Join(dir, "ca.pem"), Login: plugintest.User("c", "ann", "p"),
		Start: func(t *testing.T, settings ...string) *plugintest.Broker {
			return broker(t, s.address, append(settings, shippedLogin, "auth.redis.ssl=on")...)
		},
	}.CheckVerification(t)
}

func clientTLS(t *testing.T, dir string) *tls.Config {
	t.Helper()
	ca, err := os.ReadFile(filepath.Join(dir, "ca.pem"))
	pair, err2 := tls.LoadX509KeyPair(filepath.Join(dir, "cert.pem"), filepath.Join(dir, "key.pem"))
	if err := errors.Join(err, err2); err != nil {
		t.Fatal(err)
	}
	c := &tls.Config{RootCAs: x509.NewCertPool(), Certificates: []tls.Certificate{pair}}
	c.RootCAs.AppendCertsFromPEM(ca)
	return c
}

// Sentinels and servers have passwords of their own. When the server changes, logins follow.
func TestSentinel(t *testing.T) {
	master := start(t, dialer{password: "one"}, testkit.Port(t), "--requirepass", "one", "--masterauth", "one", "--repl-diskless-sync-delay", "0")
	_, port, _ := strings.Cut(master.address, ":")
	replica := start(t, dialer{password: "one"}, testkit.Port(t), "--requirepass", "one", "--masterauth", "one", "--replicaof", "127.0.0.1 "+port)
	file := filepath.Join(t.TempDir(), "sentinel.conf")
	text := "sentinel monitor pumps 127.0.0.1 " + port + " 1\nsentinel auth-pass pumps one\nsentinel down-after-milliseconds pumps 2000\n" +
		"sentinel failover-timeout pumps 5000\nrequirepass two\n"
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	at := testkit.Port(t)
	sentinel := &server{password: "two", address: fmt.Sprint("127.0.0.1:", at)}
	sentinel.Process = servertest.Run(t, sentinel.ping, testkit.Program(t, "redis-server"), file, "--sentinel", "--port", fmt.Sprint(at), "--bind", "127.0.0.1")

	master.hash(t, "mqtt_user:ann", "password", "p")
	down := testkit.Address(t) // a sentinel that is listed first and does not run
	b := broker(t, down+","+sentinel.address, shippedLogin, "auth.redis.sentinel=pumps", "auth.redis.password=one", "auth.redis.sentinel_password=two")
	testkit.Retry(t, logsIn(b, "ann", "p"))
	testkit.Retry(t, func() error {
		if n, err := replica.try("HLEN", "mqtt_user:ann"); n != int64(1) {
			return fmt.Errorf("the replica has not followed: %w", err)
		}
		return nil
	})
	testkit.Retry(t, func() error { // it has to have found the replica
		_, err := sentinel.try("SENTINEL", "failover", "pumps")
		return err
	})
	testkit.Eventually(t, "the master has changed", func() bool {
		return sentinel.do(t, "SENTINEL", "get-master-addr-by-name", "pumps").([]any)[1] != port
	})
	master.Stop()
	testkit.Retry(t, logsIn(b, "ann", "p"))

	sentinel.Stop()
	testkit.Must(t, logsIn(b, "ann", "p")()) // the last known master still serves
}

// startCluster starts three masters, of which two are a quorum. The second has the slots from 8192 on.
func startCluster(t *testing.T) (nodes []*server) {
	for _, slots := range [][]int{{0, 4095}, {8192, 16383}, {4096, 8191}} {
		port := testkit.Port(t)
		n := start(t, dialer{}, port, "--cluster-enabled", "yes", "--cluster-require-full-coverage", "no", "--cluster-node-timeout", "1500", "--cluster-port", fmt.Sprint(testkit.Port(t)))
		n.do(t, "CLUSTER", "ADDSLOTSRANGE", slots[0], slots[1])
		// The permissions that the manual names.
		n.do(t, "ACL", "SETUSER", "reader", "on", ">hunter2", "~*", "+@read", "+cluster|slots", "+asking")
		nodes = append(nodes, n)
	}
	for i, n := range nodes {
		next := nodes[(i+1)%len(nodes)]
		host, port, _ := strings.Cut(next.address, ":")
		n.do(t, "CLUSTER", "MEET", host, port, next.do(t, "CONFIG", "GET", "cluster-port").([]any)[1])
	}
	for _, n := range nodes {
		testkit.Retry(t, func() error {
			if info := n.do(t, "CLUSTER", "INFO").(string); !strings.Contains(info, "cluster_state:ok") || !strings.Contains(info, "cluster_slots_ok:16384") {
				return fmt.Errorf("the cluster is not formed: %s", info)
			}
			return nil
		})
	}
	return nodes
}

// slotAndMaster asks a cluster of startCluster for the slot of a key.
func slotAndMaster(t *testing.T, nodes []*server, key string) (int64, *server) {
	slot := nodes[0].do(t, "CLUSTER", "KEYSLOT", key).(int64)
	if got := keySlot(key); got != slot {
		t.Errorf("the slot of %s: got %d, want %d", key, got, slot)
	}
	return slot, nodes[[]int{0, 2, 1, 1}[slot/4096]]
}

func clusterBroker(t *testing.T, nodes []*server) *plugintest.Broker {
	return broker(t, nodes[0].address, shippedLogin, "auth.redis.type=cluster", "auth.redis.super_cmd=HGET super:%c yes",
		"auth.redis.username=reader", "auth.redis.password=hunter2")
}

// When one master is down, only the clients in its slots are rejected.
func TestCluster(t *testing.T) {
	nodes := startCluster(t)
	b := clusterBroker(t, nodes)
	var served, lost string // users of another master and of the second
	for i := range 10 {     // their keys are on all masters
		name := fmt.Sprint("user", i)
		_, master := slotAndMaster(t, nodes, "super:c-"+name)
		master.hash(t, "super:c-"+name, "yes", 1)
		_, master = slotAndMaster(t, nodes, "mqtt_user:"+name)
		master.hash(t, "mqtt_user:"+name, "password", "p")
		testkit.Retry(t, logsIn(b, name, "p"))
		if master == nodes[1] {
			lost = name
		} else {
			served = name
		}
	}

	nodes[1].Stop()
	testkit.Eventually(t, "the cluster has noticed the failure", func() bool {
		return strings.Contains(nodes[0].do(t, "CLUSTER", "INFO").(string), "cluster_slots_fail:8192")
	})
	testkit.Retry(t, func() error {
		if code := login(b, lost, "p"); code != packet.ServerUnavailable {
			t.Fatalf("a user of the stopped master: got %v, want %v", code, packet.ServerUnavailable)
		}
		if away := b.Plugins.List()[0].Outages; !slices.ContainsFunc(away, func(a plugins.Outage) bool { return strings.HasSuffix(a.What, "master "+nodes[1].address) }) {
			return fmt.Errorf("the plugin list has %+v, want the stopped master", away)
		}
		return nil
	})
	testkit.Retry(t, logsIn(b, served, "p"))
}

// No login fails while the slot of its key migrates to another master.
func TestResharding(t *testing.T) {
	nodes := startCluster(t)
	b := clusterBroker(t, nodes)
	slot, from := slotAndMaster(t, nodes, "mqtt_user:ann")
	to := nodes[(slices.Index(nodes, from)+1)%len(nodes)]
	from.hash(t, "mqtt_user:ann", "password", "p")
	testkit.Retry(t, logsIn(b, "ann", "p"))

	fromID, toID := from.do(t, "CLUSTER", "MYID"), to.do(t, "CLUSTER", "MYID")
	to.do(t, "CLUSTER", "SETSLOT", slot, "IMPORTING", fromID)
	from.do(t, "CLUSTER", "SETSLOT", slot, "MIGRATING", toID)
	host, port, _ := strings.Cut(to.address, ":")
	from.do(t, "MIGRATE", host, port, "mqtt_user:ann", 0, testkit.Timeout.Milliseconds())
	testkit.Must(t, logsIn(b, "ann", "p")()) // after ASK

	to.do(t, "CLUSTER", "SETSLOT", slot, "NODE", toID)
	from.do(t, "CLUSTER", "SETSLOT", slot, "NODE", toID)
	testkit.Must(t, logsIn(b, "ann", "p")()) // after MOVED
}

func TestReadOnlyUserWithoutPing(t *testing.T) {
	s := start(t, dialer{}, 0, "--user", "reader", "on", ">secret", "~*", "+@read")
	s.hash(t, "mqtt_user:ann", "password", "p")
	b := broker(t, s.address, shippedLogin, "auth.redis.username=reader", "auth.redis.password=secret")
	running, _ := b.Plugins.Running(name)
	ctx, cancel := context.WithTimeout(t.Context(), testkit.Timeout)
	defer cancel()
	testkit.Must(t, running.(*authRedis).client.ping(ctx))
	testkit.Must(t, logsIn(b, "ann", "p")())
}

func BenchmarkLogin(b *testing.B) {
	s := start(b, dialer{}, 0)
	s.hash(b, "mqtt_user:ann", "password", "p")
	k := broker(b, s.address, shippedLogin, "auth.redis.super_cmd=HGET mqtt_user:%u is_superuser", "auth.redis.pool=64")
	plugintest.Logins(b, k, "ann", "p")
}

// Whether an unknown client is left to others depends on the command; the plugin says so beforehand.
func TestStrict(t *testing.T) {
	s := start(t, dialer{}, 0)
	for command, want := range map[string]packet.ReasonCode{"HMGET mqtt_user:%u password": packet.Success, "hget mqtt_user:%u password": packet.BadUserNameOrPassword} {
		b := broker(t, s.address, "auth.redis.auth_cmd="+command, "mqtt.allow_anonymous=true", "auth.redis.anonymous=refuse")
		p, _ := b.Plugins.Running(name)
		if got := login(b, "nobody", "p"); got != want || p.(*authRedis).Strict() != (want != packet.Success) {
			t.Errorf("%s: got %v, and strict is %t", command, got, p.(*authRedis).Strict())
		}
	}
}
