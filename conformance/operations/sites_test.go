package operations

import (
	"strings"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/cli/ctl/apiclient"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/clustertest"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/simcluster"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/internal/alarm"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// awaitSite waits until a node lists a site that satisfies ok.
func awaitSite(t *testing.T, n *clustertest.Node, name, what string, ok func(lacewing.Site) bool) {
	t.Helper()
	testkit.Eventually(t, name+" "+what, func() bool {
		a, err := apiclient.Fetch[lacewing.Sites](n.API().Lacewing.ListSites(t.Context(), &lacewing.ListSitesParams{Q: &name}))
		return err == nil && len(a.Value.Items) == 1 && ok(a.Value.Items[0])
	})
}

// TestSites follows a real site and a hostile one at a hub that loses a node.
func TestSites(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl := clustertest.Simulated.New(t, 4, "mqtt.allow_anonymous=true")
		hub, site := cl.Nodes[:3], cl.Nodes[3]
		cl.SetSeeds(hub...)
		for _, n := range hub {
			n.Set("sites.report_topic=site/+/report")
		}
		site.Set("cluster.discovery=", "cluster.static.seeds=", "bridge.hub.address="+hub[0].MQTT+","+hub[1].MQTT, "bridge.hub.shared_session=on", "bridge.hub.client_id=plant",
			"bridge.hub.subscription.1.topic=down/#", "bridge.hub.report_topic=site/plant/report", "bridge.hub.report_interval=5s")
		cl.Start(hub...)
		cl.AwaitHealthy(hub...)
		cl.Start(site)
		isOnline := func(x lacewing.Site) bool {
			return x.Online != nil && *x.Online && x.State == lacewing.SiteOK && x.Report.Version != "" && !x.Report.WrongClock
		}
		for _, n := range hub {
			awaitSite(t, n, "plant", "is online", isOnline)
		}

		asUser := func(name string) clustertest.Option {
			return func(p *packet.Connect) { p.Username, p.HasUsername = name, true }
		}
		rogue := hub[1].Connect("rogue", asUser("rogue"))
		testkit.Must(t, rogue.Publish("site/rogue/report", 1, true, `{"interval":999999999,"clock":0,"queue":7,"queue_age":600,"client_id":"plant"}`))
		testkit.Must(t, rogue.Publish("site/noise/report", 1, true, "\x1b[2J"))
		testkit.Must(t, rogue.Publish("site//report", 1, true, "{}"))
		rogue.Leave()
		hub[1].Connect("rogue", asUser("other"))
		awaitSite(t, hub[2], "rogue", "has no session of another site or user", func(x lacewing.Site) bool {
			return x.State == lacewing.SiteBehind && x.Online != nil && !*x.Online && x.Node == nil && x.Report.Interval == 3600 && x.Report.WrongClock
		})
		hub[2].AwaitCtl("the report is not a JSON object", "sites", "list", "--state", "broken")
		hub[2].AwaitCtl("ignored 1 report", "sites", "list")
		first, err := apiclient.Fetch[lacewing.Sites](hub[2].API().Lacewing.ListSites(t.Context(), &lacewing.ListSitesParams{Limit: new(2)}))
		testkit.Must(t, err)
		last, err := apiclient.Fetch[lacewing.Sites](hub[0].API().Lacewing.ListSites(t.Context(), &lacewing.ListSitesParams{Cursor: &first.Value.Next}))
		testkit.Must(t, err)
		if page := last.Value; page.Total != 3 || len(page.Items) != 1 || page.Items[0].Name != "rogue" || page.Next != "" {
			t.Errorf("got the last page %+v", page)
		}

		cl.Kill(hub[0])
		awaitSite(t, hub[2], "plant", "is online at another node", func(x lacewing.Site) bool { return isOnline(x) && *x.Node == hub[1].Name })
		cl.Kill(site)
		testkit.Must(t, hub[2].Connect("backend").Publish("down/valve", 1, false, "close"))
		time.Sleep(time.Minute) // on the simulated clock
		awaitSite(t, hub[2], "plant", "is silent and has a command", func(x lacewing.Site) bool {
			return x.State == lacewing.SiteSilent && x.Online != nil && !*x.Online && x.LastSeen != nil && x.Commands != nil && *x.Commands == 1
		})
		for _, n := range hub[1:] {
			n.AwaitAlert(`1 silent \("plant"\), 1 behind \("rogue"\), 1 broken \("noise"\)`)
			n.WantCtl("was 0", "sites", "list", "plant")
			if alerts, err := n.Alerts(); strings.Count(alerts, "Sites are silent") != 1 {
				t.Errorf("want one alert about the sites, got %s %v", alerts, err)
			}
			if silent, queued := n.Metric(`lacewing_sites{state="silent"}`), n.Metric("lacewing_sites_queued_messages"); silent != "1" || queued != "7" {
				t.Errorf("got %s silent sites and %s queued messages, want 1 and 7", silent, queued)
			}
		}

		hub[1].WantCtl("no site is named", "sites", "forget", "+")
		for _, name := range []string{"plant", "rogue", "noise"} {
			hub[1].WantCtl("forgot site", "sites", "forget", name)
		}
		hub[2].AwaitCtl("no sites", "sites")
		hub[2].AwaitNoAlert("Sites are silent")
	})
}

// TestSiteThatIsACluster checks that a report covers the node that does not run the bridge, and that a tenant's site finds its session.
func TestSiteThatIsACluster(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl := clustertest.Simulated.New(t, 3, "mqtt.allow_anonymous=true")
		site, hub := cl.Nodes[:2], cl.Nodes[2]
		cl.SetSeeds(site...)
		hub.Set("cluster.discovery=", "cluster.static.seeds=", "sites.report_topic=$tenant/+/site/+/report", "listener.tcp.external.tenant=acme")
		for _, n := range site {
			n.Set("bridge.hub.address="+hub.MQTT, "bridge.hub.username=plant", "bridge.hub.report_topic=site/plant/report", "bridge.hub.report_interval=2s")
		}
		cl.Start(hub)
		hub.AwaitCtl("created tenant", "tenants", "add", "acme")
		cl.Start(site...)
		cl.AwaitServing(site...)
		for i, d := range []*alarm.Definition{alarm.SessionsLost, alarm.ClusterRemoved} {
			alarms := site[i].Running().Engine().Alarms()
			awaitSite(t, hub, "acme/plant", "reports "+d.ID(), func(x lacewing.Site) bool {
				alarms.Raise(d.New("a secret"))
				return x.Online != nil && *x.Online && x.Report.Alert != nil && *x.Report.Alert == d.ID()
			})
			alarms.Clear(d.ID())
		}
	})
}
