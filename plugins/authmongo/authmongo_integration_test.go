//go:build integration

package authmongo

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/servertest"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/backend"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/plugintest"
)

// server starts a MongoDB server.
func server(t testing.TB, args ...string) (addr string, db *mongo.Database) {
	t.Helper()
	port := strconv.Itoa(testkit.Port(t))
	addr = "127.0.0.1:" + port
	servertest.Run(t, testkit.Listening("tcp", addr), testkit.Program(t, "mongod"),
		append(args, "--bind_ip=127.0.0.1", "--port="+port, "--nounixsocket", "--dbpath="+t.TempDir(), "--wiredTigerCacheSizeGB=0.25")...)
	client, err := mongo.Connect(options.Client().SetHosts([]string{addr}).SetDirect(true).SetServerSelectionTimeout(time.Minute))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = client.Disconnect(context.Background()) })
	return addr, client.Database("mqtt")
}

// manual types what the manual has, and gives the settings beside it.
func manual(t testing.TB, addr string, db *mongo.Database) (*plugintest.Samples, []string) {
	t.Helper()
	samples := plugintest.ManualPage(t, "auth-mongodb.md", "Example")
	command := regexp.MustCompile(`^db\.(\w+)\.insertOne\((.*)\)$`)
	for line := range strings.Lines(samples.Typed[0]) {
		m := command.FindStringSubmatch(strings.TrimSpace(line))
		if m == nil {
			t.Fatalf("the manual has %s, which is not read here", line)
		}
		var document bson.D
		if err := bson.UnmarshalExtJSON([]byte(m[2]), false, &document); err != nil {
			t.Fatalf("%s: %v", line, err)
		}
		if _, err := db.Collection(m[1]).InsertOne(t.Context(), document); err != nil {
			t.Fatal(err)
		}
	}
	return samples, append(samples.Settings, "auth.mongo.server="+addr, "mqtt.allow_anonymous=false")
}

// TestMongoDB runs all tests that need a server, because starting one takes seconds.
func TestMongoDB(t *testing.T) {
	dir, ca := t.TempDir(), testkit.NewCA(t)
	cert := ca.Issue(t, testkit.LeafTemplate("mongod"))
	caFile := testkit.WriteFile(t, filepath.Join(dir, "ca.pem"), ca.PEM())
	addr, db := server(t, "--tlsMode=allowTLS", "--tlsAllowConnectionsWithoutCertificates", "--tlsCAFile="+caFile,
		"--tlsCertificateKeyFile="+testkit.WriteFile(t, filepath.Join(dir, "server.pem"), append(cert.PEM(), cert.KeyPEM()...)))
	for name, test := range map[string]func(*testing.T, string, *mongo.Database){
		"Manual":             testManual,
		"LoginsAndRules":     testLoginsAndRules,
		"FailsClosed":        testFailsClosed,
		"PasswordFields":     testPasswordFields,
		"CollationOfUsers":   testCollationOfUsers,
		"TLS":                func(t *testing.T, addr string, db *mongo.Database) { testTLS(t, addr, db, caFile) },
		"KeysNeverWeakenURI": func(t *testing.T, addr string, db *mongo.Database) { testKeysNeverWeakenURI(t, addr, db, caFile) },
	} {
		t.Run(name, func(t *testing.T) {
			testkit.Must(t, db.Drop(t.Context()))
			test(t, addr, db)
		})
	}
}

func insert(t *testing.T, db *mongo.Database, collection string, documents ...any) {
	t.Helper()
	_, err := db.Collection(collection).InsertMany(t.Context(), documents)
	testkit.Must(t, err)
}

func wantLogin(t *testing.T, b *plugintest.Broker, name, password string, want packet.ReasonCode) {
	t.Helper()
	if _, code := b.Login(plugintest.User("c", name, password)); code != want {
		t.Errorf("%.30q with the password %q: got %v, want %v", name, password, code, want)
	}
}

// testManual runs the example of the manual.
func testManual(t *testing.T, addr string, db *mongo.Database) {
	samples, settings := manual(t, addr, db)
	samples.Try(t, plugintest.Start(t, Descriptor(), settings...), "")
}

func testLoginsAndRules(t *testing.T, addr string, db *mongo.Database) {
	user := func(name string, super any) bson.M {
		sum := sha256.Sum256([]byte("secret"))
		return bson.M{"username": name, "password": hex.EncodeToString(sum[:]), "is_superuser": super}
	}
	names := []string{`o'neill`, `a b`, `%u`, `$ne`, `{"$ne":null}`, `#`, `(x)`, strings.Repeat("n", 1000)}
	insert(t, db, "mqtt_user", user("ann", false), user("root", true), user("almost", 1), user("broken", false), bson.M{"username": "bare"})
	insert(t, db, "mqtt_acl",
		bson.M{"username": "ann", "publish": bson.A{"u/%u/#", "c/x-%c"}, "subscribe": bson.A{"s/+"}, "pubsub": bson.A{"both"}},
		bson.M{"username": "ann", "publish": bson.A{"second"}}, bson.M{"username": "$all", "pubsub": bson.A{"all"}},
		bson.M{"username": "broken", "publish": "u/#", "subscribe": nil, "pubsub": bson.A{"", 7, "a/#/b", "both"}})
	for _, name := range names {
		insert(t, db, "mqtt_user", user(name, false))
	}
	settings := []string{"auth.mongo.server=" + addr, "auth.mongo.super_query=on", "auth.mongo.acl_query=on", "auth.mongo.acl_query.selector.1=username=%u", "mqtt.allow_anonymous=false"}

	b := plugintest.Start(t, Descriptor(), settings...)
	for _, tt := range []struct {
		name, password string
		want           packet.ReasonCode
	}{
		{"ann", "secret", packet.Success}, {"ann", "wrong", packet.BadUserNameOrPassword}, {"ann", "", packet.BadUserNameOrPassword},
		{"", "secret", packet.BadUserNameOrPassword}, {"bob", "secret", packet.NotAuthorized}, {"bare", "secret", packet.BadUserNameOrPassword},
	} {
		wantLogin(t, b, tt.name, tt.password, tt.want)
	}
	for _, name := range names {
		wantLogin(t, b, name, "secret", packet.Success)
	}
	for name, want := range map[string]string{
		"ann":    "u/ann/x c/x-c second both",
		"root":   "u/ann/x c/x-c second both all other",
		"almost": "",     // it has no rule document, and the stated query confines it
		"broken": "both", // its invalid entries are skipped
	} {
		c := b.Connect(plugintest.User("c", name, "secret"))
		var may []string
		for _, topic := range []string{"u/ann/x", "c/x-c", "second", "both", "all", "other"} {
			if c.Publish(topic, "x", false) != packet.NotAuthorized {
				may = append(may, topic)
			}
		}
		if got := strings.Join(may, " "); got != want {
			t.Errorf("%s may publish to %q, want %q", name, got, want)
		}
		if name == "ann" && (c.Subscribe("s/+") != packet.Success || c.Subscribe("s/#") != packet.NotAuthorized || c.Subscribe("both") != packet.Success) {
			t.Errorf("ann: the rules about subscriptions do not hold")
		}
	}

	l := servertest.NewLine(t, addr)
	l.Cut(true)
	settings[0] = "auth.mongo.server=" + l.Addr
	b = plugintest.Start(t, Descriptor(), append(settings, "auth.mongo.query_timeout=1s")...) // though it is away
	login := func() packet.ReasonCode {
		_, code := b.Login(plugintest.User("c", "ann", "secret"))
		return code
	}
	if code := login(); code != packet.ServerUnavailable {
		t.Errorf("away at the start: got %v", code)
	}
	l.Cut(false)
	back := func(what string) {
		t.Helper()
		testkit.Eventually(t, what, func() bool { return login() == packet.Success })
	}
	back("it is there")
	l.Hold(true)
	if code := login(); code != packet.ServerUnavailable {
		t.Errorf("it hangs: got %v", code)
	}
	l.Hold(false)
	back("it answers again")
}

func testPasswordFields(t *testing.T, addr string, db *mongo.Database) {
	const (
		bcrypt = "$2b$04$7RYHFLF17W/g54.NAAP3.O2Vmu6G8skVeCDx2Uoy8tsXEmiiY82zm"
		sha256 = "2bb80d537b1da3e38bd30361aa855686bde0eacd7162fef6a25fe97bf527a25b"
	)
	users := []struct {
		name string
		auth bson.M
		want packet.ReasonCode
	}{
		{"no salt", bson.M{"hash": bcrypt}, packet.Success},
		{"null salt", bson.M{"hash": bcrypt, "salt": nil}, packet.Success},
		{"old salt", bson.M{"hash": bcrypt, "salt": "old"}, packet.Success},
		{"binary", bson.M{"hash": []byte(bcrypt)}, packet.Success},
		{"salt needed", bson.M{"hash": sha256}, packet.ServerUnavailable},
		{"number", bson.M{"hash": 1234}, packet.ServerUnavailable},
		{"null", bson.M{"hash": nil}, packet.BadUserNameOrPassword},
	}
	settings := []string{"auth.mongo.server=" + addr, "auth.mongo.auth_query.password_field=auth.hash,auth.salt", "auth.mongo.auth_query.password_hash=salt,sha256"}
	b := plugintest.Start(t, Descriptor(), append(settings, `auth.mongo.auth_query.selector=mail="${username}@example.com"`)...)
	for _, u := range users {
		insert(t, db, "mqtt_user", bson.M{"mail": u.name + "@example.com", "auth": u.auth})
		wantLogin(t, b, u.name, "secret", u.want)
	}
	wantLogin(t, b, "no salt", "wrong", packet.BadUserNameOrPassword)

	// A client without the certificate that the selector needs is not admitted as anonymous.
	b = plugintest.Start(t, Descriptor(), append(settings, "auth.mongo.auth_query.selector=mail=%u,cn=%C", "mqtt.allow_anonymous=true")...)
	wantLogin(t, b, "binary@example.com", "wrong", packet.BadUserNameOrPassword)
}

// testCollationOfUsers has one collection that ignores case and one that does not.
func testCollationOfUsers(t *testing.T, addr string, db *mongo.Database) {
	testkit.Must(t, db.CreateCollection(t.Context(), "loose", ignoreCaseAndAccents()))
	insert(t, db, "loose", bson.M{"username": "root", "password": "p", "is_superuser": true})
	insert(t, db, "exact", bson.M{"username": "ROOT", "password": "p"})
	for users, want := range map[string]packet.ReasonCode{"loose": packet.NoMatchingSubscribers, "exact": packet.NotAuthorized} {
		b := plugintest.Start(t, Descriptor(), "auth.mongo.server="+addr, "auth.mongo.auth_query.password_hash=plain", "mqtt.acl_nomatch=deny",
			"auth.mongo.auth_query.collection="+users, "auth.mongo.super_query=on", "auth.mongo.super_query.collection=loose")
		if got := b.Connect(plugintest.User("c", "ROOT", "p")).Publish("any", "", false); got.Failed() != want.Failed() {
			t.Errorf("ROOT in the collection %s: got %v, want %v", users, got, want)
		}
	}
}

func testTLS(t *testing.T, addr string, db *mongo.Database, caFile string) {
	insert(t, db, "mqtt_user", bson.M{"username": "ann", "password": "p"})
	plugintest.TLSServer{
		Prefix: "auth.mongo.ssl_opts", CAFile: caFile, Login: plugintest.User("c", "ann", "p"),
		Start: func(t *testing.T, settings ...string) *plugintest.Broker {
			return plugintest.Start(t, Descriptor(), append(settings,
				"auth.mongo.server="+addr, "auth.mongo.ssl=true", "auth.mongo.auth_query.password_hash=plain", "auth.mongo.query_timeout=500ms")...)
		},
	}.CheckVerification(t)
}

func testKeysNeverWeakenURI(t *testing.T, addr string, db *mongo.Database, caFile string) {
	insert(t, db, "mqtt_user", bson.M{"username": "ann", "password": "p"})
	start := func(uriOptions string, more ...string) *plugintest.Broker {
		return plugintest.Start(t, Descriptor(), append(more, "auth.mongo.server=mongodb://"+addr+"/?"+uriOptions, "auth.mongo.ssl=true", "auth.mongo.auth_query.password_hash=plain")...)
	}
	wantLogin(t, start("tls=true&tlsCAFile="+caFile), "ann", "p", packet.Success)
	wantLogin(t, start("tls=true", "auth.mongo.ssl_opts.cacertfile="+caFile), "ann", "p", packet.Success)
	wantLogin(t, start("tls=true&tlsInsecure=true"), "ann", "p", packet.Success)

	b := start("tls=true", "auth.mongo.query_timeout=300ms") // no CA of the system has issued the certificate
	wantLogin(t, b, "ann", "p", packet.ServerUnavailable)
	running, _ := b.Plugins.Running(plugin)
	testkit.Retry(t, func() error {
		if err := running.(*authMongo).server.Err(); err == nil || !strings.Contains(err.Error(), "tlsCAFile") || backend.IsUnreachable(err) {
			return fmt.Errorf("got %v, want a certificate error that does not count as an outage", err)
		}
		return nil
	})
}

func BenchmarkLogin(b *testing.B) {
	addr, db := server(b)
	_, settings := manual(b, addr, db)
	k := plugintest.Start(b, Descriptor(), append(settings, "auth.mongo.pool=64")...)
	plugintest.Logins(b, k, "ann", "secret")
}
