package checklist

import (
	"cmp"
	"context"
	"net/netip"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/acl"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// This file tries users on each other's topics. Applications need the topics of all devices, so only the rights of most users are a
// finding. Users may also be meant to reach each other, so that finding leaves the item unknown.

const (
	maxNeighborTopics = 16 // tried for each user
	// minWideUsers is the number of users with wide rights from which they may be devices instead of applications.
	minWideUsers = 3
)

const narrowRules = "If these users are devices, narrow their rules or remove their superuser flags, and reconnect them. Otherwise, skip this item."

// probeNeighbors tries the arbitrary user c and a sample of the stored users on the topics of other users.
func (k *Checker) probeNeighbors(ctx context.Context, l Listener, c engine.ClientInfo) []finding {
	networks := slices.DeleteFunc(acl.AllowedNetworks(k.o.Rules().Next), netip.Prefix.IsSingleIP) // one host is an application
	slices.SortFunc(networks, netip.Prefix.Compare)
	networks = slices.Compact(networks)
	other := withNames(c, arbitraryName())
	for i, network := range append([]netip.Prefix{{}}, networks[:min(len(networks), maxProbedNetworks)]...) {
		where := ""
		if i > 0 {
			c.Peer, where = netip.AddrPortFrom(network.Addr(), remotePeer.Port()), " from "+network.String()
			other.Peer = c.Peer
		}
		if r := k.findReach(ctx, &c, &other); r.failed != "" {
			return unanswered(r.failed)
		} else if r.by != "" {
			return undecided("Narrow that rule to each user's own topics. If users are meant to reach each other, skip this item.",
				"Any user%s may use another user's topics, because of %s,", where, r.by)
		}
	}
	for _, table := range []string{"auth_username", "auth_clientid"} {
		proofs := l.listProofs()
		if !slices.ContainsFunc(proofs, func(p engine.NamedProof) bool { return p.Name == table }) {
			continue
		}
		least := minWideUsers + 1 // the devices may log in elsewhere, so that only applications are stored
		if !slices.ContainsFunc(proofs, func(p engine.NamedProof) bool { return p.Name != table }) {
			least = 2
		}
		if found := k.probeEachOther(ctx, k.pickStoredUsers(ctx, l, table, c.Tenant), least, "the users of "+table); found != nil {
			found[0].Message += ","
			return found
		}
	}
	return nil
}

// withNames returns c with another username and client ID.
func withNames(c engine.ClientInfo, name string) engine.ClientInfo {
	prefix := c.Username[:len(c.Username)-len(c.OwnNames().Username)] // of its tenant
	c.Username, c.ClientID = prefix+name, prefix+name
	if c.PeerCert != nil {
		c.PeerCert = imagineCert(name)
	}
	return c
}

// pickStoredUsers returns users from all over a table, as the listener would admit them.
func (k *Checker) pickStoredUsers(ctx context.Context, l Listener, table, tenant string) (sample []engine.ClientInfo) {
	view := k.cluster.Store.View()
	_, total := view.Credentials(table, 0, 1)
	size := min(total, sampleSize)
	for i := range size {
		rows, _ := view.Credentials(table, i*total/size, 1)
		name := rows[0].ID
		p := l.newProbe(name, "")
		p.ClientID, p.Assume = name, &engine.Decision{Result: engine.Allow, Superuser: rows[0].Superuser, Tenant: tenant}
		if l.RequiresCert {
			p.Conn.PeerCert = imagineCert(name)
		}
		if r := engine.ProbeLogin(ctx, l.Listener, p); r.Code == packet.Success {
			sample = append(sample, r.Client)
		}
	}
	return sample
}

// probeConnectedClients finds the rights that come with a login, such as those in tokens and in the records of a database.
func (k *Checker) probeConnectedClients(ctx context.Context) []finding {
	clients := k.pickClients()
	user := func(c engine.ClientInfo) string { return cmp.Or(c.Username, c.ClientID) }
	slices.SortStableFunc(clients, func(a, b engine.ClientInfo) int { return strings.Compare(user(a), user(b)) })
	clients = slices.CompactFunc(clients, func(a, b engine.ClientInfo) bool { return user(a) == user(b) })
	found := k.probeEachOther(ctx, clients, minWideUsers, "the connected clients")
	for i := range found {
		found[i].Message += "."
	}
	return found
}

// probeEachOther returns a finding without its period if most of the users, and at least the given number, can reach beyond their own topics.
func (k *Checker) probeEachOther(ctx context.Context, users []engine.ClientInfo, least int, who string) []finding {
	if len(users) < least {
		return nil
	}
	wide, cause := 0, ""
	for i := range users {
		if findMountedNames(&users[i]) != 0 {
			continue
		}
		switch r := k.findReach(ctx, &users[i], &users[(i+1)%len(users)]); {
		case r.failed != "":
			return unanswered(r.failed)
		case r.by != "":
			wide, cause = wide+1, r.by
		}
	}
	if wide < least || 2*wide <= len(users) {
		return nil
	}
	return undecided(narrowRules, "Most users in a sample of %s may use other users' topics, because of %s", who, cause)
}

// reach is the result of findReach.
type reach struct {
	by     string // what allows the access, or "" if nothing does
	failed string // the plugin that has not answered, or ""
}

// findReach finds out whether c may use an arbitrary topic, or a topic that the rules give to other by its name.
func (k *Checker) findReach(ctx context.Context, c, other *engine.ClientInfo) reach {
	level := arbitraryName()
	if r := k.tryTopic(ctx, c, c.Mountpoint+level); r != (reach{}) || c.Mountpoint != other.Mountpoint {
		return r
	}
	rules := k.o.Rules()
	own, _ := rules.AllowedFilters(other)
	_, shared := rules.AllowedFilters(c)
	var topics []string
	for _, wide := range append(shared, "#") { // the last one is for the rules of plugins
		for _, filter := range own {
			if name := findCommonTopic(filter, wide, level); name != "" && len(topics) < maxNeighborTopics && !slices.Contains(topics, name) {
				topics = append(topics, name)
			}
		}
	}
	for _, name := range topics {
		if !strings.HasPrefix(name, c.Mountpoint) {
			name = c.Mountpoint + name
		}
		if r := k.tryTopic(ctx, c, name); r.failed != "" || (r.by != "" && k.tryTopic(ctx, other, name) != (reach{})) {
			return r
		}
	}
	return reach{}
}

// tryTopic finds out whether a client may publish or subscribe to a topic.
func (k *Checker) tryTopic(ctx context.Context, c *engine.ClientInfo, name string) reach {
	for _, action := range []engine.Action{engine.ActionPublish, engine.ActionSubscribe} {
		allowed, steps := k.o.Engine.ExplainAccess(ctx, c, action, name)
		if i := slices.IndexFunc(steps, func(s engine.AccessStep) bool { return s.Err != nil }); i >= 0 {
			return reach{failed: steps[i].Name}
		}
		switch {
		case !allowed:
		case len(steps) == 0:
			return reach{by: "superuser flags"}
		case steps[len(steps)-1].Rule != "":
			return reach{by: "the rule at " + steps[len(steps)-1].Rule}
		default:
			return reach{by: "the rules of " + cmp.Or(steps[len(steps)-1].Name, "their logins")}
		}
	}
	return reach{}
}

// findCommonTopic returns a topic that matches two filters, or "". Where both have a wildcard, it has the given level.
func findCommonTopic(a, b, level string) string {
	var common []string
	for x, y := strings.Split(a, "/"), strings.Split(b, "/"); len(x) > 0 || len(y) > 0; x, y = x[1:], y[1:] {
		switch {
		case len(x) > 0 && x[0] == "#":
			return joinLevels(append(common, y...), level)
		case len(y) > 0 && y[0] == "#":
			return joinLevels(append(common, x...), level)
		case len(x) == 0 || len(y) == 0:
			return ""
		case x[0] == "+":
			common = append(common, y[0])
		case y[0] == "+" || x[0] == y[0]:
			common = append(common, x[0])
		default:
			return ""
		}
	}
	return joinLevels(common, level)
}

// joinLevels returns the topic that has level in the place of each wildcard.
func joinLevels(levels []string, level string) string {
	return strings.NewReplacer("+", level, "#", level).Replace(strings.Join(levels, "/"))
}
