package operations

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/cli/ctl/manifest"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/clustertest"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/simcluster"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// ownSettings are in the file of each node.
var ownSettings = []string{"listener.tcp.filed=3000", "listener.tcp.filed.zone=filed", "zone.filed.allow_anonymous=false"}

const clusterSecret = "the secret of the cluster"

// randomCommand returns arguments of "config" that may be refused. No port is used twice.
func randomCommand(r *rand.Rand, nodes []*clustertest.Node, port int) []string {
	pick := func(choices ...string) string { return choices[r.IntN(len(choices))] }
	listener, zone := "listener.tcp."+pick("a", "b", "filed", "external"), pick("a", "b", "filed", "external")
	address, secret := pick("off", strconv.Itoa(port), strconv.Itoa(port)), clusterSecret
	var scope []string
	if r.IntN(3) == 0 {
		n := nodes[r.IntN(len(nodes))]
		scope, address, secret = []string{"--node", n.Name}, pick(address, n.Host+":"+strconv.Itoa(port)), "the secret of "+n.Name
	}
	ofZone := "zone." + zone + pick(".allow_anonymous=false", ".allow_anonymous=true", ".mountpoint=%u/", ".mountpoint=")
	choices := [][]string{
		{listener + "=" + address}, {listener + "=" + address}, {listener + "=" + address, listener + ".zone=" + zone, ofZone},
		{listener + ".zone=" + zone}, {listener + pick(".max_connections=9", ".mountpoint=m/", ".mountpoint=")}, {ofZone},
		{pick("mqtt.allow_anonymous=false", "mqtt.allow_anonymous=true", "mqtt.max_packet_size=2MB", "retainer.max_retained_messages=7")},
		{"auth.jwt.secret=" + secret},
	}
	args := choices[r.IntN(len(choices))]
	if r.IntN(4) == 0 {
		key, _, _ := strings.Cut(args[r.IntN(len(args))], "=")
		return slices.Concat([]string{"config", "unset", key}, scope)
	}
	return slices.Concat([]string{"config", "set"}, scope, args)
}

func storedSettings(cl *clustertest.Cluster) raftstore.Settings {
	var ids []string
	for _, n := range cl.Nodes {
		ids = append(ids, n.Running().Store().NodeID())
	}
	return cl.Nodes[0].Running().Store().View().Settings(ids...)
}

// exportFile exports a cluster, and writes the secret in place of its reference.
func exportFile(t *testing.T, n *clustertest.Node, path string) (text, warnings string) {
	t.Helper()
	file, all, err := manifest.Export(context.Background(), n.API())
	testkit.Must(t, err)
	file = regexp.MustCompile(`\{env: \w+\}`).ReplaceAll(file, []byte(clusterSecret))
	testkit.WriteFile(t, path, file)
	return string(file), strings.Join(all, "\n")
}

// TestExportRestoresItsCluster exports the states that random commands produce.
func TestExportRestoresItsCluster(t *testing.T) {
	seed := testkit.RandomSeed(t)
	for round := range uint64(2) {
		file := filepath.Join(t.TempDir(), "cluster.yaml")
		var want map[string]string
		var history strings.Builder
		simcluster.RunBubble(t, fmt.Sprint("source ", round), func(t *testing.T) {
			r := rand.New(rand.NewPCG(seed, round))
			cl := clustertest.Simulated.StartUnreplicated(t, 2, ownSettings...)
			n := cl.Nodes[0]
			for i := range 25 {
				args := randomCommand(r, cl.Nodes, 2000+i)
				if _, err := n.Ctl(args...); err == nil {
					fmt.Fprintln(&history, args)
				}
			}
			before := storedSettings(cl)
			text, warnings := exportFile(t, n, file)
			t.Logf("the commands:\n%s\nthe export:\n%s", &history, text)
			n.MustCtl("diff", "--prune", file)
			n.MustCtl("apply", "--prune", file)
			if after := storedSettings(cl); !reflect.DeepEqual(before, after) {
				t.Errorf("apply has changed the settings from %q to %q", before, after)
			}
			for scope, rows := range before {
				for name, value := range rows.Values {
					key, _, _ := n.Running().Config().Table().Lookup(name)
					restricts := scope != raftstore.Cluster && key.IsGuard() && !key.IsPermissive(strings.TrimSpace(value))
					if restricts && value != before[raftstore.Cluster].Values[name] && !strings.Contains(warnings+text, name) {
						t.Errorf("the export does not name %s:\n%s", name, warnings)
					}
				}
			}
			want = before[raftstore.Cluster].Values
		})
		simcluster.RunBubble(t, fmt.Sprint("copy ", round), func(t *testing.T) {
			t.Logf("the commands:\n%s", &history)
			cl := clustertest.Simulated.StartUnreplicated(t, 2, ownSettings...)
			n := cl.Nodes[0]
			n.MustCtl("apply", file)
			got, cfg := storedSettings(cl)[raftstore.Cluster].Values, n.Running().Config()
			for _, name := range slices.Sorted(maps.Keys(want)) {
				isEmptyAnyway := want[name] == "" && cfg.Raw(name) == ""
				if got[name] != want[name] && !isEmptyAnyway {
					t.Errorf("%s is %q, want %q", name, got[name], want[name])
				}
			}
			for name, value := range got {
				if _, isWanted := want[name]; !isWanted {
					t.Errorf("the copy has %s = %q, which its source lacks", name, value)
				}
			}
			n.MustCtl("diff", "--prune", file)
		})
	}
}

func TestExportedMoveNeedsItsFile(t *testing.T) {
	file := filepath.Join(t.TempDir(), "cluster.yaml")
	simcluster.RunBubble(t, "source", func(t *testing.T) {
		cl := clustertest.Simulated.New(t, 1, ownSettings...)
		startAlone(cl, cl.Nodes[0])
		cl.Nodes[0].MustCtl("config", "set", "listener.tcp.filed", "3001")
		_, warnings := exportFile(t, cl.Nodes[0], file)
		if !strings.Contains(warnings, "listener.tcp.filed.zone, ") || !strings.Contains(warnings, "zone.filed.allow_anonymous") {
			t.Errorf("the export does not name the restrictions of the file:\n%s", warnings)
		}
	})
	simcluster.RunBubble(t, "copy", func(t *testing.T) {
		cl := clustertest.Simulated.New(t, 1)
		n := cl.Nodes[0]
		startAlone(cl, n)
		n.WantCtl("only moves a listener", "diff", file)
		n.WantCtl("nothing was changed", "apply", file)
		wantClosed(t, "mqtt:tcp filed", n)
		n.WantCtl("list zone.plnat under declared", "apply", testkit.WriteFile(t, file, []byte("settings: {zone.plnat.allow_anonymous: false}")))
	})
}
