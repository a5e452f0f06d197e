package operations

import (
	"crypto/x509"
	"net"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/clustertest"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/simcluster"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// issueClusterFiles gives each of the nodes a certificate from a new CA, which expires after the given time.
func issueClusterFiles(t *testing.T, validity time.Duration, nodes ...*clustertest.Node) {
	t.Helper()
	ca := testkit.NewCA(t)
	for _, n := range nodes {
		if n.Settings["cluster.tls.certfile"] == "" {
			dir := t.TempDir()
			for _, key := range []string{"certfile", "keyfile", "cacertfile"} {
				n.Settings["cluster.tls."+key] = filepath.Join(dir, key)
			}
		}
		template := testkit.LeafTemplate(n.Host)
		template.IPAddresses, template.NotAfter = []net.IP{net.ParseIP(n.Host)}, time.Now().Add(validity)
		template.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth}
		leaf := ca.Issue(t, template)
		testkit.WriteFile(t, n.Settings["cluster.tls.certfile"], leaf.PEM())
		testkit.WriteFile(t, n.Settings["cluster.tls.keyfile"], leaf.KeyPEM())
		testkit.WriteFile(t, n.Settings["cluster.tls.cacertfile"], ca.PEM())
	}
}

const year = 365 * 24 * time.Hour

// A member returns with the credentials that the others have replaced meanwhile.
func TestRefusedMember(t *testing.T) {
	changeCookie := func(_ *testing.T, nodes []*clustertest.Node) {
		for _, n := range nodes {
			n.Set("node.cookie=the next cookie of this test")
		}
	}
	changeCA := func(t *testing.T, nodes []*clustertest.Node) { issueClusterFiles(t, year, nodes...) }
	for _, c := range []struct {
		name, setting string
		change        func(*testing.T, []*clustertest.Node)
		cause, advice string
		admits        bool
	}{
		{"cookie", "cluster.replication.copies=auto", changeCookie, "the cookies differ", "node.cookie", false},
		{"certificate", "cluster.replication.copies=auto", changeCA, "certificate", "lacewing ctl reload certificates", false},
		{"no wait at the start", "cluster.start_wait=0s", changeCookie, "the cookies differ", "node.cookie", false},
		{"no replication", clustertest.OneCopy, changeCookie, "the cookies differ", "node.cookie", true},
		{"availability first", "cluster.minority.connect=allow", changeCookie, "the cookies differ", "node.cookie", true},
	} {
		simcluster.RunBubble(t, c.name, func(t *testing.T) {
			cl := clustertest.Simulated.New(t, 3, c.setting)
			others, old := cl.Nodes[:2], cl.Nodes[2]
			if c.name == "certificate" {
				issueClusterFiles(t, year, cl.Nodes...)
			}
			cl.Start(cl.Nodes...)
			if cl.AwaitMembers(3, cl.Nodes...); c.setting != clustertest.OneCopy {
				cl.AwaitCopies(3, cl.Nodes...)
			}
			cl.Kill(cl.Nodes...)
			c.change(t, others)
			cl.Start(others...)
			others[0].AwaitLeader()
			cl.Start(old)
			if !c.admits && old.Admits("early") {
				t.Error("the node has admitted a client at its start")
			}
			old.AwaitAlert("no_majority")
			old.AwaitAlert("node_away")
			if c.admits {
				old.Connect("device")
			} else if old.Admits("device") {
				t.Error("the node has admitted a client")
			}
			warnings, alerts, _ := strings.Cut(old.MustCtl("alerts"), "has not applied the latest change yet\n")
			if !strings.Contains(warnings, "it omits "+others[0].Name+", "+others[1].Name) {
				t.Errorf("got the warnings %q, want one that names the other nodes", warnings)
			}
			first := strings.Join(strings.SplitN(alerts, "\n", 3)[:2], " ")
			if !strings.Contains(first, c.cause) || !strings.Contains(first, c.advice) || strings.Contains(alerts, "recover --force") {
				t.Errorf("want a first alert about %q and %q, and no advice to recover:\n%s", c.cause, c.advice, alerts)
			}
			if _, err := old.Ctl("cluster", "recover", "--force"); err == nil || !strings.Contains(err.Error(), "belongs to another cluster") {
				t.Fatalf("recovery beside running members: got %v", err)
			}

			cl.Kill(others...)
			old.Connect("device") // it merely reaches nobody
			old.MustCtl("cluster", "recover", "--force")
		})
	}
}

// A node that has started alone learns later that it is refused, and serves again once it has the right cookie.
func TestRefusalAfterTheStart(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl := clustertest.Simulated.StartReplicated(t, 3, 3)
		others, old := cl.Nodes[:2], cl.Nodes[2]
		cl.Kill(cl.Nodes...)
		cl.Start(old)
		client := old.Connect("device")
		for _, n := range cl.Nodes {
			n.Set("node.cookie=the next cookie of this test")
		}
		cl.Start(others...)
		testkit.Eventually(t, "the client is disconnected", func() bool { _, ended := clustertest.DisconnectReason(client); return ended })
		cl.Restart(old)
		cl.AwaitHealthy(cl.Nodes...)
	})
}

func TestClusterCertificateAlerts(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl := clustertest.Simulated.New(t, 3)
		n := cl.Nodes[0]
		issueClusterFiles(t, 7*24*time.Hour, cl.Nodes...)
		cl.Start(cl.Nodes...)
		cl.AwaitHealthy(cl.Nodes...)
		if alert := n.AwaitAlert("certificate_ends"); !strings.Contains(alert, "new connections to each other") || strings.Contains(alert, "clients") {
			t.Errorf("got %s", alert)
		}
		issueClusterFiles(t, year, cl.Nodes...)
		if alert := n.AwaitAlert("reload certificates --all-nodes"); strings.Contains(alert, "fix that") {
			t.Errorf("got %s", alert)
		}
		n.MustCtl("reload", "certificates", "--all-nodes")
		n.AwaitNoAlert("reload_failed")
		cl.Restart(n)
		cl.AwaitHealthy(cl.Nodes...)
	})
}

func TestMissingQuorumNamesTheErrors(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl := clustertest.Simulated.StartReplicated(t, 3, 3)
		cl.Kill(cl.Nodes[1:]...)
		cl.Nodes[0].AwaitAlert(`has not responded since \S+ \(connection refused\)`)
		cl.Nodes[0].AwaitAlert(`cannot reach ` + cl.Nodes[1].Name + ` \(connection refused\).*recover --force`)
	})
}

// The newcomer is not among its own seeds, as when a cluster grows.
func TestNodeThatCannotJoinSaysWhy(t *testing.T) {
	for cause, prepare := range map[string]func(t *testing.T, members []*clustertest.Node, newcomer *clustertest.Node){
		"the cookies differ": func(_ *testing.T, _ []*clustertest.Node, newcomer *clustertest.Node) {
			newcomer.Set("node.cookie=another cookie of this test")
		},
		"this node has no cluster.tls": func(t *testing.T, members []*clustertest.Node, _ *clustertest.Node) {
			issueClusterFiles(t, year, members...)
		},
		"the peer has no cluster.tls": func(t *testing.T, _ []*clustertest.Node, newcomer *clustertest.Node) {
			issueClusterFiles(t, year, newcomer)
		},
	} {
		simcluster.RunBubble(t, cause, func(t *testing.T) {
			cl := clustertest.Simulated.New(t, 3)
			members, newcomer := cl.Nodes[:2], cl.Nodes[2]
			cl.SetSeeds(members...)
			prepare(t, members, newcomer)
			cl.Start(members...)
			cl.AwaitMembers(2, members...)
			cl.Start(newcomer)
			newcomer.AwaitCtl("has not joined a cluster yet", "alerts")
			alerts, _ := newcomer.Ctl("alerts") // alerts make it fail
			_, advice, _ := strings.Cut(strings.Join(strings.Fields(alerts), " "), "has not joined a cluster yet")
			if !strings.Contains(advice, cause) || strings.Contains(alerts, "recover") {
				t.Errorf("got the alerts %s", alerts)
			}
		})
	}
}
