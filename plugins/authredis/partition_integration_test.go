//go:build integration

package authredis

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/servertest"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/plugintest"
)

// startSentinel starts a sentinel that believes in a master and an epoch. more has further lines of its configuration.
func startSentinel(t *testing.T, master *server, epoch int, more string) *server {
	port := testkit.Port(t)
	text := fmt.Sprintf("sentinel monitor mymaster %s 2\nsentinel config-epoch mymaster %d\n%s\n", strings.Replace(master.address, ":", " ", 1), epoch, more)
	file := testkit.WriteFile(t, filepath.Join(t.TempDir(), "sentinel.conf"), []byte(text))
	s := &server{address: fmt.Sprint("127.0.0.1:", port)}
	s.Process = servertest.Run(t, s.ping, testkit.Program(t, "redis-server"), file, "--sentinel", "--port", fmt.Sprint(port), "--bind", "127.0.0.1")
	return s
}

func awaitOutage(t *testing.T, b *plugintest.Broker, text string) {
	t.Helper()
	testkit.Retry(t, func() error {
		if outages := fmt.Sprint(b.Plugins.List()[0].Outages); !strings.Contains(outages, text) {
			return fmt.Errorf("got the outages %s, want %q", outages, text)
		}
		return nil
	})
}

// The two sentinels are the sides of a partition: they watch different masters, so they never meet.
func TestSentinelInTheMinorityIsOverruled(t *testing.T) {
	t.Parallel()
	old, promoted := start(t, dialer{}, testkit.Port(t)), start(t, dialer{}, testkit.Port(t))
	old.hash(t, "mqtt_user:bob", "password", "p")
	promoted.hash(t, "mqtt_user:cy", "password", "p")
	lost := "sentinel down-after-milliseconds mymaster 1000\nsentinel known-sentinel mymaster " + strings.Replace(testkit.Address(t), ":", " ", 1) + " " + strings.Repeat("a", 40)
	minority, majority := startSentinel(t, old, 0, lost), startSentinel(t, promoted, 1, "")
	testkit.Eventually(t, "the minority has lost its peer", func() bool {
		return strings.Contains(fmt.Sprint(minority.do(t, "SENTINEL", "sentinels", "mymaster")), "s_down")
	})
	b := broker(t, minority.address+","+majority.address, shippedLogin, "auth.redis.type=sentinel")
	testkit.Retry(t, logsIn(b, "cy", "p"))

	majority.Stop()
	awaitOutage(t, b, "sentinel "+minority.address+" has lost contact")
	if code := login(b, "bob", "p"); code == packet.Success {
		t.Error("a deleted user logs in")
	}
}

func TestSilentSentinelDelaysNothing(t *testing.T) {
	t.Parallel()
	master := start(t, dialer{}, testkit.Port(t))
	master.hash(t, "mqtt_user:ann", "password", "p")
	working := startSentinel(t, master, 0, "")
	b := broker(t, servertest.Silent(t)+","+working.address, shippedLogin, "auth.redis.type=sentinel", "auth.redis.query_timeout=10m")
	testkit.Retry(t, logsIn(b, "ann", "p"))
}

func TestLossOfAllSentinelsIsReported(t *testing.T) {
	t.Parallel()
	master := start(t, dialer{}, testkit.Port(t))
	master.hash(t, "mqtt_user:ann", "password", "p")
	only := startSentinel(t, master, 0, "")
	b := broker(t, only.address, shippedLogin, "auth.redis.type=sentinel")
	testkit.Retry(t, logsIn(b, "ann", "p"))
	only.Stop()
	awaitOutage(t, b, "sentinel "+only.address)
	master.Stop()
	login(b, "ann", "p") // starts a health check
	awaitOutage(t, b, "a failover cannot be followed: sentinel "+only.address)
}

// The first node claims all slots, as a master does that has missed its own failover.
func TestOutdatedClusterNodeIsOverruled(t *testing.T) {
	t.Parallel()
	outdated := start(t, dialer{}, testkit.Port(t), "--cluster-enabled", "yes", "--cluster-port", fmt.Sprint(testkit.Port(t)))
	outdated.do(t, "CLUSTER", "ADDSLOTSRANGE", 0, numSlots-1)
	nodes := startCluster(t)
	testkit.Retry(t, func() error { _, err := outdated.try("HSET", "mqtt_user:bob", "password", "p"); return err })
	_, master := slotAndMaster(t, nodes, "mqtt_user:cy")
	master.hash(t, "mqtt_user:cy", "password", "p")
	b := broker(t, strings.Join([]string{servertest.Silent(t), outdated.address, nodes[0].address}, ","), shippedLogin, "auth.redis.type=cluster")
	testkit.Retry(t, logsIn(b, "cy", "p"))
	if code := login(b, "bob", "p"); code == packet.Success {
		t.Error("a deleted user logs in")
	}
}
