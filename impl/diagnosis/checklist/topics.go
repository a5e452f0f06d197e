package checklist

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/impl/accesslist"
	"github.com/lacewing-mqtt/lacewing/internal/tenantname"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

const (
	maxProbedNetworks = 32 // each one may cost requests to an external server
	sampleSize        = 20 // connected clients of a node, or stored users
)

func (k *Checker) checkTopics(ctx context.Context) []finding {
	probed := map[string][]finding{}
	found := k.probeUsers(ctx, func(l Listener, r engine.ProbeResult) []finding {
		c := &r.Client
		if names := findMountedNames(c); names&engine.NameClientID != 0 || (names != 0 && !l.isSN()) {
			return nil // each client has its own topics, and checkClientIDs finds out whether it can choose them
		}
		if found := k.probeArbitraryTopics(ctx, c); found != nil {
			return found
		}
		if found := append(probeSuperusers(ctx, l, c), k.probeNetworks(ctx, l, *c)...); found != nil {
			return found
		}
		// Listeners that treat users alike share the result, because each probe may cost a request to an external server.
		key := fmt.Sprint(c.Zone, c.Tenant, c.Mountpoint, c.Peer.Addr(), l.RequiresCert, l.Info().PeerCertLogin)
		if _, isProbed := probed[key]; !isProbed {
			probed[key] = k.probeNeighbors(ctx, l, *c)
		}
		return slices.Clone(probed[key])
	})
	if found != nil {
		return found
	}
	return k.probeConnectedClients(ctx)
}

// findMountedNames returns the names that the client's mountpoint contains.
func findMountedNames(c *engine.ClientInfo) engine.Names {
	has := func(name string) bool {
		return name != "" && strings.Contains(c.Mountpoint, tenantname.Trim(c.Tenant, name))
	}
	return engine.NamesOf(has(c.Username), has(c.ClientID))
}

// probeSuperusers asks the authenticators whether the arbitrary user c would be a superuser.
func probeSuperusers(ctx context.Context, l Listener, c *engine.ClientInfo) (found []finding) {
	r := &engine.ConnectRequest{
		ClientID: c.ClientID, Username: c.Username, HasUsername: true, Password: []byte(arbitraryName()), Peer: c.Peer, Local: c.Local,
		ProtoVer: c.ProtoVer, ProtoName: c.ProtoName, PeerCert: c.PeerCert, Listener: c.Listener, Protocol: c.Protocol, Zone: c.Zone,
	}
	for _, p := range l.listProofs() {
		if p.IsSuperuser == nil {
			continue
		}
		isSuperuser, err := p.IsSuperuser(ctx, r)
		if err != nil {
			return unanswered(p.Name)
		}
		found = append(found, failedIf(isSuperuser, "Correct the superuser query of "+p.Name+" or its server, and then reconnect the clients.",
			"The plugin %s makes any user a superuser", p.Name)...)
	}
	return found
}

// probeNetworks tries the arbitrary user c at the addresses that the rules name, and at the address of a local proxy.
func (k *Checker) probeNetworks(ctx context.Context, l Listener, c engine.ClientInfo) []finding {
	networks := append(k.o.TrustedNetworks(), netip.MustParsePrefix("127.0.0.1/32"))
	tried := map[netip.Addr]bool{c.Peer.Addr(): true}
	for _, network := range networks {
		address := network.Addr()
		if tried[address] || (l.IsProxied && address.IsLoopback()) {
			continue
		}
		if len(tried) > maxProbedNetworks {
			return undecided("Check the rules with ipaddr yourself, and skip this item.", "Only %d networks of the access rules were tried", maxProbedNetworks)
		}
		tried[address] = true
		c.Peer = netip.AddrPortFrom(address, remotePeer.Port())
		if found := k.probeArbitraryTopics(ctx, &c); found != nil {
			found[0].Message += " from " + network.String()
			return found
		}
	}
	return nil
}

// pickClients returns connected clients from all over the range of client IDs, without the node's own.
func (k *Checker) pickClients() (sample []engine.ClientInfo) {
	listeners := k.o.Listeners()
	_, total := k.o.Engine.Clients(0, 1)
	size := min(total, sampleSize)
	for i := range size {
		rows, _ := k.o.Engine.Clients(i*total/size, 1)
		if len(rows) > 0 && slices.ContainsFunc(listeners, func(l Listener) bool { return l.hasClient(rows[0]) }) {
			sample = append(sample, rows[0])
		}
	}
	return sample
}

func (l Listener) hasClient(c engine.ClientInfo) bool {
	info := l.Info()
	return c.Protocol == info.Protocol && c.Listener == info.Name
}

func (k *Checker) probeArbitraryTopics(ctx context.Context, c *engine.ClientInfo) []finding {
	name := arbitraryName()
	topics := []string{name, name + "/a", name + "/a/b", name + "/a/b/c"}
	if found := k.probeTopics(ctx, c, engine.ActionPublish, "publish to", topics); found != nil {
		return found
	}
	return k.probeTopics(ctx, c, engine.ActionSubscribe, "subscribe to", append(topics, "#", "+/#"))
}

// probeTopics returns a finding unless the access rules deny the client all the topics.
func (k *Checker) probeTopics(ctx context.Context, c *engine.ClientInfo, action engine.Action, verb string, topics []string) []finding {
	for _, name := range topics {
		allowed, steps := k.o.Engine.ExplainAccess(ctx, c, action, c.Mountpoint+name)
		if len(steps) == 0 {
			return failed(zoneFix(c.Zone, "enable_acl", "on"), "Access rules are not checked")
		}
		switch last := steps[len(steps)-1]; {
		case allowed && last.Name == "":
			fix := "When rules allow all topics that your devices need, run: lacewing ctl config set mqtt.acl_nomatch deny"
			if k.o.Config().IsAuto("mqtt.acl_nomatch") {
				fix = "Write rules that allow each user's own topics, and run this, first with --dry-run: lacewing ctl acl import FILE"
			}
			return failed(fix, "Any user may %s the topics that no rule matches", verb)
		case allowed && strings.HasPrefix(last.Rule, accesslist.Describe(raftstore.AllClients)):
			return failed("Replace the rule that allows it ("+last.Rule+"): lacewing ctl acl all-clients set RULES",
				"Any user may %s an arbitrary topic", verb)
		case allowed && last.Rule != "":
			return failed("Replace the rule that allows it ("+last.Rule+") with rules for each user's own topics, end them with {deny, all}, "+
				"and run this, first with --dry-run: lacewing ctl acl import FILE",
				"Any user may %s an arbitrary topic", verb)
		case allowed:
			return failed("Restrict the rules of the plugin "+last.Name+".", "Any user may %s an arbitrary topic", verb)
		}
		if i := slices.IndexFunc(steps, func(s engine.AccessStep) bool { return s.Err != nil }); i >= 0 {
			return unanswered(steps[i].Name)
		}
	}
	return nil
}
