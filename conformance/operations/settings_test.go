package operations

import (
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/clustertest"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/simcluster"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node"
)

const ownAPI = "/api/lacewing/v1"

// startAlone starts nodes that have manual discovery, and waits until each is ready.
func startAlone(cl *clustertest.Cluster, nodes ...*clustertest.Node) {
	for _, n := range nodes {
		n.Set("cluster.discovery=manual", "cluster.static.seeds=", "cluster.start_wait=10s")
		cl.Start(n)
		n.AwaitStarted()
	}
}

func joinTo(first *clustertest.Node, others ...*clustertest.Node) {
	for _, n := range others {
		n.MustCtl("cluster", "join", "--force", first.Settings["cluster.listen"])
	}
}

// readSettings returns the settings of a node that are not templates.
func readSettings(t *testing.T, n *clustertest.Node) map[string]api.DescribedSetting {
	t.Helper()
	var all api.DescribedSettings
	testkit.Must(t, n.Get(ownAPI+"/nodes/"+n.Name+"/settings", &all))
	rows := map[string]api.DescribedSetting{}
	for _, r := range all.Items {
		if r.Key != r.Pattern {
			rows[r.Key] = r
		}
	}
	return rows
}

// A writer sets one key of a plugin through an interface.
type writer func(t *testing.T, n *clustertest.Node, plugin, key, value string)

// writeForm sends back the whole form of an EMQ API, with one value changed.
func writeForm(version string) writer {
	return func(t *testing.T, n *clustertest.Node, plugin, key, value string) {
		path, form := "/nodes/"+n.Name+"/plugin_configs/emqx_"+plugin, map[string]string{}
		var rows struct{ Result []struct{ Key, Value string } }
		testkit.Must(t, n.Get("/api/v2"+path, &rows))
		for _, r := range rows.Result {
			form[r.Key] = r.Value
		}
		form[key] = value
		n.MustCall("PUT", "/api/"+version+path, form)
	}
}

var writers = map[string]writer{
	"config set": func(_ *testing.T, n *clustertest.Node, _, key, value string) { n.MustCtl("config", "set", key, value) },
	"plugins config": func(_ *testing.T, n *clustertest.Node, plugin, key, value string) {
		n.MustCtl("plugins", "config", plugin, key+"="+value)
	},
	"apply": func(t *testing.T, n *clustertest.Node, _, key, value string) {
		n.MustCtl("apply", testkit.WriteFile(t, filepath.Join(t.TempDir(), "cluster.yaml"), fmt.Appendf(nil, "settings: {%s: %q}", key, value)))
	},
	"console": func(t *testing.T, n *clustertest.Node, plugin, key, value string) {
		form := map[string]string{}
		for name, r := range readSettings(t, n) {
			if r.Plugin == "emqx_"+plugin {
				form[name] = r.Value
			}
		}
		form[key] = value
		n.MustCall("PATCH", ownAPI+"/plugins/"+plugin+"/settings", api.PluginSettingsChange{Set: form})
	},
	"v2": writeForm("v2"),
	"v3": writeForm("v3"),
}

// chooseChanges returns a key and a new value for each plugin that has a key of a plain type. The HTTP listeners are left alone.
func chooseChanges() map[string][2]string {
	changes := map[string][2]string{}
	for _, k := range node.Table().Keys() {
		_, isChosen := changes[k.Plugin]
		if isChosen || k.Plugin == "" || k.Sole || strings.Contains(k.Name, "$") || strings.Contains(k.Name, ".listener.") {
			continue
		}
		switch k.Type {
		case config.Integer:
			changes[k.Plugin] = [2]string{k.Name, strconv.Itoa(max(7, int(k.Min)))}
		case config.Duration:
			changes[k.Plugin] = [2]string{k.Name, "7m"}
		case config.Enum:
			changes[k.Plugin] = [2]string{k.Name, k.Enum[(slices.Index(k.Enum, k.Default)+1)%len(k.Enum)]}
		case config.Flag:
			changes[k.Plugin] = [2]string{k.Name, strconv.FormatBool(k.Default != "on" && k.Default != "true")}
		}
	}
	return changes
}

func TestEveryInterfaceWritesSettingsAlike(t *testing.T) {
	defaults, err := config.Load(node.Table(), config.LoadOptions{})
	testkit.Must(t, err)
	for name, write := range writers {
		simcluster.RunBubble(t, name, func(t *testing.T) {
			cl := clustertest.Simulated.New(t, 2, clustertest.OneCopy)
			first, second := cl.Nodes[0], cl.Nodes[1]
			startAlone(cl, first)
			// These keys are added to the files afterward, and must apply.
			later := []string{"retainer.max_payload_size=3KB", "auth.pgsql.acl_query=select 1"}
			lines := slices.Clone(later)
			for plugin, change := range chooseChanges() {
				write(t, first, plugin, change[0], change[1])
				lines = append(lines, change[0]+"="+change[1])
			}
			want, err := config.Load(node.Table(), config.LoadOptions{Set: lines})
			testkit.Must(t, err)
			testkit.Must(t, cl.Stop(first))
			first.Set(later...)
			second.Set(later...)
			startAlone(cl, first, second)
			joinTo(first, second)
			for _, n := range cl.Nodes {
				got := readSettings(t, n)
				for _, v := range want.Values() {
					if v.Row.IsSample() && v.Origin == config.OriginDefault && name != "apply" { // only apply reads its keys as a file
						v.Text = defaults.Text(v.Key)
					} else if r := got[v.Key]; v.Origin == config.OriginDefault && (r.Origin == "cluster" || r.Origin == "node") {
						t.Errorf("%s: %s was stored, although nobody changed it", n.Name, v.Key)
					}
					if v.Row.Plugin != "" && v.Row.Type != config.Address && got[v.Key].Value != v.Text {
						t.Errorf("%s: %s is %q, want %q", n.Name, v.Key, got[v.Key].Value, v.Text)
					}
				}
			}
		})
	}
}

func TestRowsThatAreSentBackStoreNothing(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl := clustertest.Simulated.New(t, 1)
		n := cl.Nodes[0]
		startAlone(cl, n)
		type row struct{ App, Key, Value string }
		var v2 struct{ Result []row }
		var v3 []row
		var v5 map[string]any
		testkit.Must(t, n.Get("/api/v2/nodes/"+n.Name+"/configs", &v2))
		testkit.Must(t, n.Get("/api/v3/nodes/"+n.Name+"/configs", &v3))
		testkit.Must(t, n.Get("/api/v5/authorization/settings", &v5))
		for version, rows := range map[string][]row{"v2": v2.Result, "v3": v3} {
			for _, r := range rows {
				if strings.HasSuffix(r.Key, ".allow_anonymous") { // its auto is shown as false, which is stricter
					continue
				}
				n.MustCall("PUT", "/api/"+version+"/configs/"+r.App, map[string]string{"key": r.Key, "value": r.Value})
			}
		}
		n.MustCall("PUT", "/api/v5/authorization/settings", v5)
		n.WantCtl("no key has been changed", "config", "overrides")
	})
}

func TestCommandsSayWhereTheyDoNotApply(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		keys := testkit.WriteFile(t, filepath.Join(t.TempDir(), "keys"), []byte("job:a-secret\n"))
		cl := clustertest.Simulated.StartUnreplicated(t, 3, "zone.external.allow_anonymous=true", "management.bootstrap_file="+keys,
			"auth.user.1.username=ann", "auth.user.1.password=secret")
		n := cl.Nodes[0]
		n.WantCtl("zone.external.allow_anonymous = true", "config", "set", "mqtt.allow_anonymous", "false")
		n.WantCtl("the nodes differ", "plugins", "load", "auth_clientid")
		n.MustCtl("plugins", "load", "auth_clientid", "--all-nodes")
		n.MustCtl("plugins", "load", "auth_username") // its user has loaded it already
		n.WantCtl("was set only on "+n.Name, "plugins", "config", "auth_username", "auth.user.anonymous=ignore")
		n.AwaitAlert("differ in auth.user.anonymous")
		n.WantCtl("auth.pgsql.acl_query", "config", "set", "auth.pgsql.auth_query", "select a -- b\nfrom c")
		if got := readSettings(t, n)["auth.pgsql.auth_query"].Value; got != "select a -- b\nfrom c" {
			t.Errorf("got the query %q, want it with its line break", got)
		}
		n.WantCtl("auth.user.1.username", "users", "delete", "ann")
		n.WantCtl(keys, "apikeys", "delete", "job")

		leader := n.AwaitLeader()
		leader.MustCtl("apikeys", "add", "other")
		down := cl.Others(leader)[0]
		cl.Kill(down)
		leader.WantCtl("not confirmed by "+down.Name, "apikeys", "delete", "other")
	})
}

func TestNewNodeWaitsForWhatItCannotInherit(t *testing.T) {
	for name, c := range map[string]struct {
		file         []string // of the members
		load, remedy []string
		reason       string
	}{
		"members disagree":      {nil, []string{"auth_username"}, []string{"plugins", "load", "auth_username", "--all-nodes"}, "only some members run the plugin auth_username"},
		"secret in their files": {[]string{"auth.jwt.secret=mine"}, []string{"auth_jwt", "--all-nodes"}, []string{"config", "set", "auth.jwt.secret", "mine"}, "lacks auth.jwt.secret"},
	} {
		simcluster.RunBubble(t, name, func(t *testing.T) {
			cl := clustertest.Simulated.New(t, 3, clustertest.OneCopy)
			members, joiner := cl.Nodes[:2], cl.Nodes[2]
			cl.SetSeeds(members...)
			for _, n := range members {
				n.Set(append(c.file, "mqtt.allow_anonymous=false")...)
			}
			cl.Start(members...)
			cl.AwaitHealthy(members...)
			time.Sleep(5 * time.Second) // simulated; the founders compare their plugins
			members[0].MustCtl(append([]string{"plugins", "load"}, c.load...)...)
			cl.Start(joiner)
			joiner.AwaitAlert(c.reason)
			wantLogin(t, joiner, "nobody", packet.ServerUnavailable)
			members[0].MustCtl(c.remedy...)
			joiner.AwaitProbe("/readyz", "ok")
			wantLogin(t, joiner, "nobody", packet.NotAuthorized)
		})
	}
}

func TestNewNodesStartBeforeTheSecuredOne(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl := clustertest.Simulated.New(t, 3)
		first := cl.Nodes[0]
		startAlone(cl, first)
		secure(first)
		testkit.Must(t, cl.Stop(first))
		cl.SetSeeds(cl.Nodes...)
		cl.Start(cl.Others(first)...)
		time.Sleep(13 * time.Second) // simulated
		cl.Start(first)
		for _, n := range cl.Nodes {
			n.AwaitProbe("/readyz", "ok")
			wantLogin(t, n, "valid", packet.Success)
		}
	})
}

// Release 0.6.0 wrote the backup after "plugins config" for auth_jwt, auth_mysql and retainer, and "apply" for auth_pgsql.
func TestStoredSettingsOfEarlierRelease(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl := clustertest.Simulated.New(t, 2, "retainer.max_retained_messages=5", "auth.jwt.secret=withdrawn")
		first := cl.Nodes[0]
		startAlone(cl, cl.Nodes...)
		first.MustCtl("restore", "testdata/settings-0.6.0.backup")
		joinTo(first, cl.Nodes[1])
		sample, _, _ := node.Table().Lookup("auth.mysql.acl_query")
		for _, n := range cl.Nodes {
			got := readSettings(t, n)
			for key, want := range map[string]string{
				"auth.jwt.pubkey": "idp.pem", "auth.jwt.secret": "", "auth.mysql.pool": "3", sample.Name: sample.Default,
				"auth.pgsql.username": "broker", "auth.pgsql.acl_query": "", "retainer.max_payload_size": "2048", "retainer.max_retained_messages": "0",
			} {
				if got[key].Value != want {
					t.Errorf("%s: %s is %q, want %q", n.Name, key, got[key].Value, want)
				}
			}
		}
		first.WantCtl(`now uses "5"`, "config", "unset", "retainer.max_retained_messages")
	})
}

func TestSettingsETagHasOneWinner(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		const key = "auth.mysql.pool"
		cl := clustertest.Simulated.StartUnreplicated(t, 3)
		for round := range 10 {
			var read api.DescribedSettings
			testkit.Must(t, cl.Nodes[0].Get(ownAPI+"/nodes/"+cl.Nodes[0].Name+"/settings", &read))
			valueOf := func(i int) string { return strconv.Itoa(10 + 3*round + i) }
			statuses := make([]int, len(cl.Nodes))
			var calls sync.WaitGroup
			for i, n := range cl.Nodes {
				change := api.PluginSettingsChange{Set: map[string]string{key: valueOf(i)}, BaseEtags: map[string]string{key: read.Etags[key]}}
				if round%2 == 1 { // several keys take another path through the store
					change.Set["auth.mysql.username"] = valueOf(i)
				}
				calls.Go(func() {
					r, _ := n.Call("PATCH", ownAPI+"/plugins/auth_mysql/settings", change)
					statuses[i] = r.Status
				})
			}
			calls.Wait()
			got := readSettings(t, cl.Nodes[0])[key].Value
			if !slices.Equal(slices.Sorted(slices.Values(statuses)), []int{204, 409, 409}) || got != valueOf(slices.Index(statuses, 204)) {
				t.Errorf("round %d: got the statuses %v and the value %s, want one winner with its value", round, statuses, got)
			}
		}
	})
}
