//go:build integration

package mosquitto

import (
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/cli/migrate/inventory"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// fill leaves a message in each state. The databases in testdata are what those releases wrote after it; the stray
// memory in that of 1.6 is zeroed.
func fill(b *broker) {
	away, slow, pub := b.connect("away", "ann"), b.connect("slow", ""), b.connect("pub", "")
	away.subscribe(7, packet.Subscription{Filter: "a/#", QoS: 1, NoLocal: true, RetainAsPublished: true})
	away.subscribe(0, packet.Subscription{Filter: "/b/+"})
	away.subscribe(0, packet.Subscription{Filter: "$SYS/none"})
	away.leave()
	slow.subscribe(0, packet.Subscription{Filter: "a/+", QoS: 2})
	pub.publish("a/1", "one", packet.Publish{QoS: 1, Properties: someProperties})
	for _, payload := range []string{"two", "three"} {
		pub.publish("a/2", payload, packet.Publish{QoS: 2})
		pub.ask(&packet.Ack{Kind: packet.TypePubrel, PacketID: pub.id})
	}
	slow.ask(&packet.Ack{Kind: packet.TypePubrec, PacketID: slow.received()[1].PacketID})
	pub.publish("r", "kept", packet.Publish{QoS: 1, Retain: true})
	pub.publish("a/3", "unreleased", packet.Publish{QoS: 2, Retain: true})
	b.stop()
}

func TestExpiry(t *testing.T) {
	dir := t.TempDir()
	b := start(t, dir, "allow_anonymous true\npersistence true\npersistent_client_expiration 2h\n")
	c := b.connect("c", "")
	c.publish("r", "x", packet.Publish{QoS: 1, Retain: true, HasExpiry: true, Expiry: 3600})
	c.leave()
	b.stop()
	inv := read(t, dir)
	equal(t, "session", time.Until(inv.Sessions[0].Ends).Round(10*time.Minute), 2*time.Hour)
	equal(t, "message", (time.Duration(inv.Retained[0].Expiry) * time.Second).Round(10*time.Minute), time.Hour)

	r := newReader(dir, table)
	r.now = r.now.Add(3 * time.Hour)
	testkit.Must(t, r.database(filepath.Join(dir, "mosquitto.db")))
	equal(t, "sessions", counted(r.inv, inventory.Sessions, inventory.Left, "expired"), 1)
	equal(t, "retained", counted(r.inv, inventory.Retained, inventory.Left, "expired"), 1)
}

func TestAnonymousSessionInheritsNoRights(t *testing.T) {
	dir := tree(t, files{"acl": "topic a/public\nuser ann\ntopic a/#\n"})
	b := start(t, dir, "allow_anonymous true\npersistence true\nacl_file acl\n")
	users := []string{"ann", "", "", "ann"}
	for i, user := range users {
		b.connect(fmt.Sprint(i), user).subscribe(0, packet.Subscription{Filter: "#"})
	}
	b.stop()
	inv := read(t, dir)
	for i, want := range []string{"a/#", "a/public", "a/public", "a/#"} {
		equal(t, "subscriptions", session(t, inv, fmt.Sprint(i)).Subscriptions, []engine.Subscription{{Filter: want}})
	}
}

func TestDatabaseOfInstalledRelease(t *testing.T) {
	dir := t.TempDir()
	fill(start(t, dir, "allow_anonymous true\npersistence true\n"))
	checkDatabase(t, dir, true)
}
