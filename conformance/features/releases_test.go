package features

import (
	"archive/zip"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path"
	"path/filepath"
	"sync"
	"testing"

	"github.com/golang-jwt/jwt/v5"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node/nodetest"
)

// testdata/level11.zip is a data directory that commit 94145f68 (0.5.0) wrote, and level11.backup is its full backup. Nothing in them
// expires. The user "acme:meter" has published three readings. They are in a stream, and queued for the session "keeper" and the sink
// "archive". The last one is retained.
func TestDataOfRelease050(t *testing.T) { checkDataOfRelease(t, "testdata/level11", func(site) {}) }

// Commit 116545f2 (0.6.0) wrote testdata/level12.zip and level12.backup with the same content. They also have a schema, and plugin
// settings from "plugins config" (auth_jwt), "apply" (auth_clientid) and the console's API (retainer). Anonymous access is off.
func TestDataOfRelease060(t *testing.T) {
	checkDataOfRelease(t, "testdata/level12", checkSampleSettings)
}

// Commit c40c188e (0.7.0) wrote testdata/level13.zip and level13.backup with the content of level12. They also have 40 broadcasts for
// three offline devices, which the directory has in page files.
func TestDataOfRelease070(t *testing.T) {
	checkDataOfRelease(t, "testdata/level13", func(s site) {
		checkSampleSettings(s)
		checkSampleBroadcasts(s)
	})
}

// Commit c4a66222 (0.8.0) wrote testdata/level14.zip and level14.backup with the content of level13. They also have two listeners that
// were added at runtime: "plant" has a zone and a mountpoint, and "bare" has only an address.
func TestDataOfRelease080(t *testing.T) {
	checkDataOfRelease(t, "testdata/level14", func(s site) {
		checkSampleSettings(s)
		checkSampleBroadcasts(s)
		checkSampleListeners(s)
	})
}

// Commit 21be3318 (0.9.0) wrote testdata/level15.zip and level15.backup with the content of level14. They also have the listener
// "added", whose address has a mark, a value of store.ack_delay, and bans on a client ID and on a range of addresses.
func TestDataOfRelease090(t *testing.T) {
	checkDataOfRelease(t, "testdata/level15", checkSampleOfLevel15)
}

// Commit acb09e2c (0.10.0) wrote testdata/level16.zip and level16.backup with the content of level15. They also have a provisioner, a
// ban that disconnects, and access rules that forbid the user "ann" to publish to any topic.
func TestDataOfRelease0100(t *testing.T) {
	checkDataOfRelease(t, "testdata/level16", checkSampleOfLevel16)
}

// Commit 2d26262a (0.11.0) wrote testdata/level17.zip and level17.backup with the content of level16. They also have two dead letters of
// the rule "parse", and two sessions with one queued message each. The session "gauge" belongs to the stored user "bea". The session
// "watcher" belongs to a token of "ann", and its subscription to "alarms" is suspended.
func TestDataOfRelease0110(t *testing.T) {
	checkDataOfRelease(t, "testdata/level17", checkSampleOfLevel17)
}

// Commit ba568b66 (0.12.0) upgraded the directory level17, and wrote testdata/level18.zip and level18.backup. They also have:
//
//   - the listener "lobby", whose zone allows anonymous clients, and the settings "anonymous = refuse" that the upgrade has stored for it
//   - the session "panel" of the user "cleo", with two queued messages. Its wide filter "#" has the part "cleo/#", and its subscription
//     to "notices" comes from an API.
//   - the user "dora", who has stayed confined after the deletion of her list
func TestDataOfRelease0120(t *testing.T) {
	checkDataOfRelease(t, "testdata/level18", func(s site) {
		publisher := s.dial(s.near, "external", login("valve", "anyone", "secret"))
		publisher.Say("foreign/cmd", 1, "hidden")
		publisher.Say("cleo/cmd", 1, "offline")
		s.ctl("mqueue_len 3 ", "sessions", "show", "panel") // a login would withhold the other topics, so only the queue shows the stored part
		panel := login("panel", "cleo", "secret")
		panel.CleanStart = false
		resumed := s.dial(s.near, "external", panel)
		resumed.Want("cleo/cmd", 1, "queued")
		if path.Base(s.t.Name()) == "directory" { // a restore changes the rules, which suspends the subscription from the API
			resumed.Want("notices", 1, "assigned")
		}
		resumed.Want("cleo/cmd", 1, "offline")

		checkSampleOfLevel17(s) // it changes the rules too
		checkSampleConfinement(s)
	})
}

// Commit 90654608 (0.13.0) upgraded the directory level18, and wrote testdata/level19.zip and level19.backup. They also have:
//
//   - the group "owners", with a rule that excludes retained messages. The user "eve" is a member, and "finn" is one until 2099.
//   - two sessions of the user "gus", whose list has denied "orders/#" since their messages were queued. The session "pump" has two
//     kept messages. The session "lift" has one, which has blocked an allowed message since the recording.
//   - the stopped bridge "hub" with one queued message. Its remote broker has accepted MQTT 5.
//
// The test leaves out the sessions of level17 and level18, whose denied messages would make it wait for engine.BacklogWait.
func TestDataOfRelease0130(t *testing.T) {
	checkDataOfRelease(t, "testdata/level19", func(s site) {
		pump, lift := login("pump", "gus", "secret"), login("lift", "gus", "secret")
		pump.CleanStart, lift.CleanStart = false, false
		s.ctl(`"queue":1,`, "bridges", "list", "--json")
		s.ctl(`"orders/pump" is suspended`, "subscriptions", "show", "pump")
		if path.Base(s.t.Name()) == "directory" { // the backup of a single node has neither the version nor the start of the wait
			s.ctl(`"proto_ver":"mqttv5"`, "bridges", "list", "--json")
			s.ctl(`"drop_at":"2027-01-09T21:59:48`, "clients", "search", "lift", "--json")
			s.dial(s.near, "external", lift).Want("gus/lift", 1, "allowed")
		}

		checkSampleOfLevel16(s)
		checkSampleConfinement(s) // it removes the rule that allows everything
		checkSampleGroup(s)

		resumed := s.dial(s.near, "external", pump)
		s.ctl("mqueue_len 2 ", "sessions", "show", "pump")
		s.ctl("", "acl", "user", "set", "gus", "allow subscribe #")
		resumed.Want("orders/pump", 1, "first", "second")
	})
}

func checkSampleGroup(s site) {
	s.ctl("owners eve never owners finn 2099-01-01", "acl", "group", "members", "owners")
	s.ctl("allow publish no-retain hp/cmd", "acl", "group", "show", "owners")
	for _, name := range []string{"eve", "finn"} {
		member := s.dial(s.near, "external", login(name, name, "secret"), "hp/state")
		if err := member.Subscribe("news", 1); !errors.Is(err, packet.NotAuthorized) {
			s.t.Errorf("a subscription of %s that its group does not allow: got %v, want %v", name, err, packet.NotAuthorized)
		}
	}
}

// checkSampleConfinement checks the confined user, and the stored settings that keep anonymous clients out.
func checkSampleConfinement(s site) {
	// The sample's rules allow everything, which hides a confinement.
	s.ctl("", "acl", "import", testkit.WriteFile(s.t, filepath.Join(s.t.TempDir(), "acl.conf"), []byte(`{deny, all, pubsub, ["closed"]}.`)))
	s.dial(s.near, "external", login("valve", "anyone", "secret"), "news")
	if err := s.dial(s.near, "external", login("door", "dora", "secret")).Subscribe("news", 1); !errors.Is(err, packet.NotAuthorized) {
		s.t.Errorf("the subscription of a confined user: got %v, want %v", err, packet.NotAuthorized)
	}

	s.refused(packet.BadUserNameOrPassword, "lobby", hello("anonymous"))
	s.ctl("", "config", "set", "auth.user.anonymous", "ignore") // only the stored settings have kept that client out
	s.ctl("", "config", "set", "auth.jwt.anonymous", "ignore")
	s.dial(s.near, "lobby", hello("anonymous"))
}

func checkSampleOfLevel17(s site) {
	checkSampleOfLevel16(s)
	s.ctl("no JSON 1", "rules", "dead-letters", "list", "parse")
	s.ctl("no JSON 2", "rules", "dead-letters", "list", "parse")
	s.ctl("allow all bea/#", "acl", "user", "show", "bea")
	s.ctl(`"alarms" is suspended`, "subscriptions", "show", "watcher")

	// Without this key, a token admits any username. Only the stored proof then protects the session.
	token, foreign := sampleToken(s, sampleSecret), signToken(s, "bob", sampleSecret)
	s.ctl("", "config", "unset", "auth.jwt.verify_claims.sub")
	s.dial(s.near, "external", login("other", "ann", foreign))
	s.refused(packet.NotAuthorized, "external", login("watcher", "ann", foreign))
	s.ctl("", "config", "set", "auth.jwt.verify_claims.sub", "%u")

	gauge, watcher := login("gauge", "bea", "secret"), login("watcher", "ann", token)
	gauge.CleanStart, watcher.CleanStart = false, false
	s.dial(s.near, "external", gauge).Want("bea/cmd", 1, "open")
	resumed, publisher := s.dial(s.near, "external", watcher), s.dial(s.near, "external", login("valve", "anyone", "secret"))
	publisher.Say("alarms", 1, "withheld")
	publisher.Say("news", 1, "live")
	resumed.Want("news", 1, "queued", "live")
	s.ctl("", "acl", "rollback")
	publisher.Say("alarms", 1, "allowed")
	resumed.Want("alarms", 1, "allowed")
}

func checkSampleOfLevel16(s site) {
	checkSampleOfLevel15(s)
	s.ctl("factory provisioner", "admins", "list")
	s.refused(packet.Banned, "external", login("valve", "thief", "secret"))
	s.ctl(`{deny, {user, "ann"}, publish, all}.`, "acl", "export")
}

func checkSampleOfLevel15(s site) {
	checkSampleSettings(s)
	checkSampleBroadcasts(s)
	checkSampleListeners(s)
	s.refused(packet.BadUserNameOrPassword, "added", hello("anonymous"))
	s.dial(s.near, "added", login("guest", "acme:meter", "secret"))
	s.ctl("7ms", "config", "get", "store.ack_delay")
	s.refused(packet.Banned, "external", login("stolen", "ann", sampleToken(s, sampleSecret)))
	s.ctl("192.0.2.0/24", "banned", "list")
}

func checkSampleListeners(s site) {
	for _, listener := range []string{"plant", "bare"} {
		s.refused(packet.BadUserNameOrPassword, listener, hello("anonymous"))
	}
	observer := s.dial(s.near, "bare", login("observer", "acme:meter", "secret"), "plant/state")
	s.dial(s.near, "plant", login("press", "acme:meter", "secret")).Say("state", 1, "on")
	observer.Want("plant/state", 1, "on")
}

func checkSampleBroadcasts(s site) {
	var broadcasts []string
	for i := range 40 {
		broadcasts = append(broadcasts, fmt.Sprintf("%0300d", i))
	}
	for i := range 3 {
		device := login(fmt.Sprint("device-", i), "acme:meter", "secret")
		device.CleanStart = false
		s.dial(s.near, "external", device).Want("all", 1, broadcasts...)
	}
}

// sampleSecret is the value of auth.jwt.secret in the samples.
const sampleSecret = "the-secret-of-this-sample"

// sampleToken returns a token for the user "ann".
func sampleToken(s site, secret string) string { return signToken(s, "ann", secret) }

func signToken(s site, subject, secret string) string {
	text, err := jwt.NewWithClaims(jwt.SigningMethodHS256, jwt.MapClaims{"sub": subject}).SignedString([]byte(secret))
	testkit.Must(s.t, err)
	return text
}

func checkSampleSettings(s site) {
	s.ctl("json", "schemas", "show", "reading")
	s.ctl("ignore", "config", "get", "auth.client.anonymous")
	s.ctl("77", "config", "get", "retainer.max_retained_messages")
	s.dial(s.near, "external", login("token", "ann", sampleToken(s, sampleSecret)))
	s.dial(s.near, "external", login("valve", "anyone", "secret"))
	s.refused(packet.NotAuthorized, "external", login("token", "bob", sampleToken(s, sampleSecret)))
	s.refused(packet.NotAuthorized, "external", login("token", "ann", sampleToken(s, "emqxsecret")))
	s.refused(packet.NotAuthorized, "external", login("unknown", "unknown", "secret"))
}

// sampleOutbound has the number of dead letters and queued bridge messages in the samples that have any.
var sampleOutbound = map[string]int{"testdata/level17": 2, "testdata/level18": 2, "testdata/level19": 3}

// checkDataOfRelease starts a node from each of the two samples, and checks what all releases have written before it calls checkMore.
func checkDataOfRelease(t *testing.T, sample string, checkMore func(site)) {
	t.Parallel()
	for name, start := range map[string]func(site){
		"directory": func(s site) {
			old, err := zip.OpenReader(sample + ".zip")
			testkit.Must(s.t, err)
			defer old.Close()
			testkit.Must(s.t, os.CopyFS(s.standalone().Settings["node.data_dir"], old))
			s.standalone().Settings["mqtt.acl_nomatch"] = "auto" // the upgrade steps for auth_jwt
			s.standalone().Settings["mqtt.trust_usernames"] = "off"
			testkit.Must(s.t, s.standalone().Start())
		},
		"backup": func(s site) {
			testkit.Must(s.t, s.standalone().Start())
			s.ctl(fmt.Sprintf("1 retained, 0 delayed and %d outbound", 3+sampleOutbound[sample]), "restore", sample+".backup")
		},
	} {
		t.Run(name, func(t *testing.T) {
			var rows sync.Map
			archive := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, q *http.Request) {
				body, _ := io.ReadAll(q.Body) // a truncated body is not an expected row
				rows.Store(string(body), true)
			}))
			t.Cleanup(archive.Close)
			b := nodetest.Prepare(t, "plugins.loaded=management,retainer,auth_username", "sink.archive.type=http", "sink.archive.url="+archive.URL)
			s := site{t, b, b}
			start(s)
			b.Restart() // the files of both releases are read together

			readings := []string{`{"n":1}`, `{"n":2}`, `{"n":3}`}
			s.ctl("scope cluster when full refuse", "tenants", "show", "acme")
			s.refused(packet.BadUserNameOrPassword, "external", login("impostor", "acme:meter", "wrong"))
			keeper := login("keeper", "acme:meter", "secret")
			keeper.CleanStart = false
			s.dial(b, "external", keeper).Want("readings", 1, readings...)
			s.dial(b, "external", login("reader", "acme:meter", "secret"), "$replay/all/readings").Want("readings", 1, readings...)
			s.dial(b, "external", login("latest", "acme:meter", "secret"), "readings").Want("readings", 1, readings[2])
			for _, reading := range readings {
				testkit.Eventually(t, "the sink has written "+reading, func() bool {
					_, written := rows.Load(reading)
					return written
				})
			}
			checkMore(s)
		})
	}
}
