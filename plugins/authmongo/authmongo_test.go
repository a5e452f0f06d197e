package authmongo

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testport"
	"github.com/lacewing-mqtt/lacewing/internal/testprogram"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/plugintest"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/servertest"
)

// server starts a MongoDB.
func server(t testing.TB) (addr string, db *mongo.Database) {
	t.Helper()
	port := strconv.Itoa(testport.Reserve(t))
	addr = "127.0.0.1:" + port
	plugintest.Run(t, plugintest.Dialed("tcp", addr), testprogram.Find(t, "mongod"),
		"--bind_ip=127.0.0.1", "--port="+port, "--nounixsocket", "--dbpath="+t.TempDir(), "--wiredTigerCacheSizeGB=0.25")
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
	samples := plugintest.Manual(t, "MongoDB")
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

// TestManual has what the manual has people type, and what comes of it.
func TestManual(t *testing.T) {
	addr, db := server(t)
	samples, settings := manual(t, addr, db)
	samples.Try(t, plugintest.Start(t, Descriptor(), settings...), "")
}

func TestMongo(t *testing.T) {
	addr, db := server(t)
	put := func(collection string, documents ...any) {
		t.Helper()
		if _, err := db.Collection(collection).InsertMany(t.Context(), documents); err != nil {
			t.Fatal(err)
		}
	}
	user := func(name string, super any) bson.M {
		sum := sha256.Sum256([]byte("secret"))
		return bson.M{"username": name, "password": hex.EncodeToString(sum[:]), "is_superuser": super}
	}
	names := []string{`o'neill`, `a b`, `%u`, `$ne`, `{"$ne":null}`, `#`, `(x)`, strings.Repeat("n", 1000)}
	put("mqtt_user", user("ann", false), user("root", true), user("almost", 1), user("broken", false), bson.M{"username": "bare"})
	put("mqtt_acl",
		bson.M{"username": "ann", "publish": bson.A{"u/%u/#", "c/x-%c"}, "subscribe": bson.A{"s/+"}, "pubsub": bson.A{"both"}},
		bson.M{"username": "ann", "publish": bson.A{"second"}}, bson.M{"username": "$all", "pubsub": bson.A{"all"}},
		bson.M{"username": "broken", "publish": "u/#"})
	for _, name := range names {
		put("mqtt_user", user(name, false))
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
		if _, code := b.Login(plugintest.User("c", tt.name, tt.password)); code != tt.want {
			t.Errorf("%s with %s: got %v, want %v", tt.name, tt.password, code, tt.want)
		}
	}
	for _, name := range names {
		if _, code := b.Login(plugintest.User("c", name, "secret")); code != packet.Success {
			t.Errorf("%.30q: got %v", name, code)
		}
	}
	for name, want := range map[string]string{
		"ann":    "u/ann/x c/x-c second both",
		"root":   "u/ann/x c/x-c second both all other",
		"almost": "u/ann/x c/x-c second both all other", // who has no document is left to the other rules
		"broken": "u/ann/x c/x-c second both all other",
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
		code := login() // the driver may take a moment to see it
		for end := time.Now().Add(30 * time.Second); code != packet.Success && time.Now().Before(end); {
			code = login()
		}
		if code != packet.Success {
			t.Errorf("%s: got %v", what, code)
		}
	}
	back("it is there")
	l.Hold(true)
	if code := login(); code != packet.ServerUnavailable {
		t.Errorf("it hangs: got %v", code)
	}
	l.Hold(false)
	back("it answers again")
}

func TestSelector(t *testing.T) {
	for text, want := range map[string]int{"username=%u": 1, "username=%u, clientid=%c": 2, "a=b c=d": 2, "": -1, "username": -1, "$where=x": -1, "=x": -1, ",": -1} {
		if s, err := parseSelector(text); want < 0 && err == nil || want >= 0 && len(s) != want {
			t.Errorf("%q: got %v, %v", text, s, err)
		}
	}
	if got := name("mongodb+srv://ann:secret@db.example.com/mqtt?tls=true"); got != "mongodb+srv://db.example.com" {
		t.Errorf("got %s", got)
	}
}

func BenchmarkLogin(b *testing.B) {
	addr, db := server(b)
	_, settings := manual(b, addr, db)
	k := plugintest.Start(b, Descriptor(), append(settings, "auth.mongo.pool=64")...)
	plugintest.Logins(b, k, "ann", "secret")
}

func TestIdle(t *testing.T) {
	plugintest.Idle(t, Descriptor(), "auth.mongo.server", "auth.mongo.auth_query.collection", "auth.mongo.auth_query.collection=")
}
