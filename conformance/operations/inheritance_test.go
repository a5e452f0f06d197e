package operations

import (
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/clustertest"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/simcluster"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// startFounder starts the first node with settings that the others lack. They join it when they start.
func startFounder(t *testing.T, size int, settings ...string) (*clustertest.Cluster, *clustertest.Node) {
	cl := clustertest.Simulated.New(t, size, clustertest.OneCopy)
	founder := cl.Nodes[0]
	cl.SetSeeds(founder)
	founder.Set(settings...)
	cl.Start(founder)
	founder.AwaitProbe("/readyz", "ok")
	return cl, founder
}

func TestInheritedSettingsOutliveTheirSource(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		grants := []string{"zone.external.enable_acl=off", "auth.user.anonymous=ignore", "zone.external.enable_ban=off"}
		cl, founder := startFounder(t, 3, append(grants, "mqtt.allow_anonymous=false", "plugins.loaded=dashboard,auth_username")...)
		n := cl.Nodes[1]
		for _, heir := range cl.Others(founder) {
			cl.Start(heir)
			heir.AwaitProbe("/readyz", "ok")
		}
		cl.AwaitMembers(3, cl.Nodes...)
		wantGrants := func(count int) {
			t.Helper()
			time.Sleep(30 * time.Second) // simulated
			out := n.MustCtl("config", "overrides")
			for _, grant := range grants {
				if key, _, _ := strings.Cut(grant, "="); strings.Count(out, key) != count {
					t.Errorf("want %s on %d nodes, got:\n%s", key, count, out)
				}
			}
		}
		cl.Kill(founder)
		wantGrants(2)
		n.AwaitNoAlert("inherited_settings")
		n.MustCtl("cluster", "force-leave", founder.Name)
		wantGrants(0)
		wantLogin(t, n, "nobody", packet.NotAuthorized)
		n.WantCtl("false inherited", "config", "overrides")
		n.WantCtl("(inherited)", "plugins", "list")
		if out := n.MustCtl("export"); strings.Contains(out, "allow_anonymous:") {
			t.Errorf("an inherited value is exported:\n%s", out)
		}

		cl.Destroy(founder)
		cl.SetSeeds(n)
		founder.Set("plugins.loaded=dashboard", "mqtt.allow_anonymous=")
		cl.Start(founder)
		founder.AwaitProbe("/readyz", "ok")
		if founder.Running().Plugins().IsActive("auth_username") {
			t.Error("an inherited plugin overrides the list of a new node")
		}
		n.FollowAdvice(n.AwaitAlert("To keep the plugin auth_username"))
		n.AwaitAlert("config unset mqtt.allow_anonymous")
		n.MustCtl("config", "set", "mqtt.allow_anonymous", "false")
		n.AwaitNoAlert("inherited_settings")
	})
}

func TestHiddenInheritedValueDoesNotReturn(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl, _ := startFounder(t, 2, withJWT, newJWTKey(t, "key").setting(), "auth.jwt.audience=old")
		cl.Start(cl.Nodes[1])
		for _, audience := range []string{"new", clustertest.Empty, ""} {
			for _, n := range cl.Nodes {
				cl.AwaitServing(cl.Nodes...)
				n.Set("auth.jwt.audience=" + audience)
				cl.Restart(n)
			}
			time.Sleep(30 * time.Second) // simulated
		}
		if got := readSettings(t, cl.Nodes[1])["auth.jwt.audience"].Value; got != "" {
			t.Errorf("the audience is %q again", got)
		}
	})
}

func TestNewNodeWithOwnKeyNeedsNoOtherKeyFile(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		old := newJWTKey(t, "old")
		cl, _ := startFounder(t, 2, withJWT, old.setting())
		testkit.Must(t, os.Remove(old.value))
		cl.Nodes[1].Set(newJWTSecret(t, "new").setting())
		cl.Start(cl.Nodes[1])
		cl.AwaitServing(cl.Nodes...)
	})
}

func TestClosedNodesOutliveTheMembers(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		secret := newJWTSecret(t, "old")
		cl, founder := startFounder(t, 3, withJWT, secret.setting(), "mqtt.allow_anonymous=false")
		n, later := cl.Nodes[1], cl.Nodes[2]
		cl.Start(n)
		n.AwaitProbe("/readyz", "lacks auth.jwt.secret")
		cl.Destroy(founder)
		cl.Restart(n)
		n.AwaitCtl("does not accept clients yet", "cluster", "recover", "--force")
		cl.SetSeeds(n)
		cl.Start(later)
		time.Sleep(30 * time.Second) // simulated
		for _, each := range cl.Others(founder) {
			each.AwaitProbe("/readyz", "lacks auth.jwt.secret")
		}
		n.MustCtl("config", "set", secret.key, secret.value)
		cl.AwaitServing(n, later)
		if !secret.logsIn(later) || readSettings(t, later)["mqtt.allow_anonymous"].Value != "false" {
			t.Error("the node lacks the settings of the former member")
		}
	})
}

// Release 0.7.0 has left clusters in which all members are new, and know nothing about the former ones.
func TestAllMembersAreNew(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl, founder := startFounder(t, 3)
		rest := cl.Others(founder)
		cl.Start(rest...)
		cl.AwaitMembers(3, cl.Nodes...)
		founder.MustCtl("cluster", "leave", "--now")
		for _, n := range rest {
			testkit.Must(t, cl.Stop(n))
			testkit.WriteFile(t, filepath.Join(n.Dir, "newcomer"), nil)
		}
		cl.Start(rest...)
		rest[0].FollowAdvice(rest[0].AwaitAlert("the members have gone"))
		cl.AwaitServing(rest...)
	})
}

func TestNewNodeWithoutACLFileIsClosed(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		rules := testkit.WriteFile(t, filepath.Join(t.TempDir(), "acl.conf"), []byte("{deny, all}."))
		cl := clustertest.Simulated.StartReplicated(t, 3, 3, "mqtt.acl_file="+rules)
		member, n := cl.Nodes[0], cl.Nodes[2]
		cl.Destroy(n)
		member.AwaitCtl("removed "+n.Name, "cluster", "force-leave", n.Name)
		n.Set("mqtt.acl_file=", "node.name=new@"+n.Host)
		cl.SetSeeds(cl.Others(n)...)
		cl.Start(n)
		n.AwaitProbe("/readyz", "no ACL file exists")
		wantLogin(t, n, "nobody", packet.ServerUnavailable)
		member.AwaitCtl("voter closed", "cluster", "status")
		n.AwaitCtl("it is safe to stop", "cluster", "safe-to-stop")
		member.WantCtl("Only 1 of the 3 nodes would serve", "cluster", "safe-to-stop")
		member.MustCtl("acl", "rollback", "0")
		n.AwaitProbe("/readyz", "ok")
	})
}

func TestClosedNewcomerDoesNotCostTheQuorum(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		rules := testkit.WriteFile(t, filepath.Join(t.TempDir(), "acl.conf"), []byte("{deny, all}."))
		cl, founder := startFounder(t, 2)
		founder.MustCtl("config", "set", "mqtt.acl_file", rules)
		testkit.Must(t, os.Remove(rules))
		n := cl.Nodes[1]
		cl.Start(n)
		n.AwaitProbe("/readyz", "config unset")
		time.Sleep(10 * time.Second) // simulated
		cl.Kill(n)
		time.Sleep(10 * time.Second)
		founder.AddUser("after")
		founder.Connect("device", clustertest.Persistent)
		testkit.WriteFile(t, rules, []byte("{deny, all}."))
		cl.Start(n)
		cl.AwaitMembers(2, cl.Nodes...)
	})
}

func TestStoredStateDoesNotPreventTheStart(t *testing.T) {
	for name, c := range map[string]struct {
		before, command, after string // FILE exists only before the restart
		reason, remedy         string
	}{
		"ACL file": {"log.level=info", "config set mqtt.acl_file FILE", "mqtt.acl_file=FILE.moved", "config unset mqtt.acl_file", "config unset mqtt.acl_file"},
		"plugin":   {"auth.jwt.secret=mine", "plugins load auth_jwt", "auth.jwt.pubkey=FILE", "plugins unload auth_jwt", "plugins unload auth_jwt"},
		"values that do not fit": {
			"log.level=info", "config set mqtt.mqueue.low_watermark 50%", "mqtt.mqueue.high_watermark=40%", "config unset", "config unset mqtt.mqueue.low_watermark",
		},
	} {
		simcluster.RunBubble(t, name, func(t *testing.T) {
			file := testkit.WriteFile(t, filepath.Join(t.TempDir(), "file"), []byte("{deny, all}."))
			cl, n := startFounder(t, 1, c.before)
			n.MustCtl(strings.Fields(strings.ReplaceAll(c.command, "FILE", file))...)
			testkit.Must(t, os.Rename(file, file+".moved"))
			n.Set(strings.ReplaceAll(c.after, "FILE", file))
			cl.Restart(n)
			n.AwaitProbe("/readyz", c.reason)
			wantLogin(t, n, "nobody", packet.ServerUnavailable)
			n.MustCtl(strings.Fields(c.remedy)...)
			n.AwaitProbe("/readyz", "ok")
		})
	}
}

func TestStoredLoadThatContradictsTheListIsLogged(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl, n := startFounder(t, 1, "plugins.loaded=dashboard", "log.level=error")
		n.MustCtl("plugins", "load", "auth_username")
		cl.Restart(n)
		testkit.Eventually(t, "the node warns", func() bool { return n.HasLogged("lacewing ctl plugins unload auth_username") })
	})
}

func TestNewNodeServesWithoutADisputedGrant(t *testing.T) {
	const superuser = "auth.http.super_req"
	for name, c := range map[string]struct{ key, first, second, want string }{
		"superuser on one member": {superuser, "URL/a", "", ""},
		"two superuser requests":  {superuser, "URL/a", "URL/b", ""},
		"detail of no request":    {superuser + ".method", "get", "put", ""},
		"disabled check":          {"zone.external.enable_acl", "off", "on", "true"},
		"anonymous access":        {"mqtt.allow_anonymous", "true", "false", "false"},
	} {
		t.Run(name, func(t *testing.T) {
			server := httptest.NewServer(http.NotFoundHandler())
			defer server.Close()
			simcluster.Bubble(t, func(t *testing.T) {
				cl := clustertest.Simulated.New(t, 3, clustertest.OneCopy)
				members := cl.Nodes[:2]
				cl.SetSeeds(members...)
				for i, value := range []string{c.first, c.second} {
					members[i].Set("plugins.loaded=dashboard,auth_http", "auth.http.auth_req="+server.URL, c.key+"="+strings.ReplaceAll(value, "URL", server.URL))
				}
				cl.Start(members...)
				cl.AwaitServing(members...)
				n := cl.Nodes[2]
				cl.Start(n)
				n.AwaitProbe("/readyz", "ok")
				if got := readSettings(t, n)[c.key].Value; got != c.want {
					t.Errorf("got %s = %q, want %q", c.key, got, c.want)
				}
			})
		})
	}
}

func TestClosedNewcomerStartsNoPluginWithDefaults(t *testing.T) {
	for name, list := range map[string]string{"file": withJWT, "command": "plugins.loaded=dashboard"} {
		simcluster.RunBubble(t, name, func(t *testing.T) {
			secret := newJWTSecret(t, "old")
			rules := testkit.WriteFile(t, filepath.Join(t.TempDir(), "acl.conf"), []byte("{deny, all}."))
			cl, founder := startFounder(t, 2, list, secret.setting(), "mqtt.acl_file="+rules)
			if name == "command" {
				founder.MustCtl("plugins", "load", "auth_jwt")
			}
			n := cl.Nodes[1]
			cl.Start(n)
			n.AwaitAlert("lacks auth.jwt.secret")
			time.Sleep(30 * time.Second) // simulated
			if alerts, _ := n.Alerts(); n.Running().Plugins().IsActive("auth_jwt") || strings.Contains(alerts, "auth_plugins_differ") {
				t.Errorf("the plugin runs without its settings, or an alert asks for that: %s", alerts)
			}
			founder.MustCtl("config", "set", secret.key, secret.value)
			n.AwaitProbe("/readyz", "no ACL file exists")
			founder.MustCtl("acl", "rollback", "0")
			cl.AwaitServing(n)
			if !secret.logsIn(n) || newJWTSecret(t, "other").logsIn(n) {
				t.Error("the node does not check tokens")
			}
		})
	}
}

func TestNewNodeInheritsClosedZone(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl, _ := startFounder(t, 3, "mqtt.allow_anonymous=true", "zone.external.allow_anonymous=false")
		for i, test := range []struct {
			own    string
			admits bool
		}{
			{"mqtt.allow_anonymous=true", false},
			{"zone.external.allow_anonymous=true", true},
		} {
			n := cl.Nodes[i+1]
			n.Set(test.own)
			cl.Start(n)
			n.AwaitProbe("/readyz", "ok")
			if test.admits {
				n.Connect("anonymous")
			} else {
				wantLogin(t, n, "nobody", packet.NotAuthorized)
			}
		}
	})
}
