package diagnosis

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/gate"
	"github.com/lacewing-mqtt/lacewing/internal/tenantname"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// ClientListener is an open listener for MQTT clients or of a gateway.
type ClientListener struct {
	*engine.Listener
	Name         string
	Address      string
	RequiresCert bool
}

// remotePeer is the address that an imaginary client has. It is reserved for documentation (RFC 5737).
var remotePeer = netip.AddrPortFrom(netip.AddrFrom4([4]byte{203, 0, 113, 1}), 49152)

// knownLogins are the usernames and passwords in the examples of brokers. Each name is also tried as a client ID.
var knownLogins = [][2]string{{"admin", "public"}, {"admin", "admin"}, {"guest", "guest"}, {"emqx", "public"}, {"test", "test"}}

// arbitraryName returns a name that no account or rule has, so no external server can lock an account because of it.
func arbitraryName() string { return "checklist" + strings.ToLower(rand.Text()[:12]) }

// isBuiltIn reports whether a blocking authenticator decides without an external service, which might count a failed login.
func isBuiltIn(authenticator string) bool {
	return authenticator == "auth_username" || authenticator == "auth_clientid"
}

// isSN reports whether the listener's devices send no credentials, so that the gateway logs in for all of them.
func (l ClientListener) isSN() bool { return l.Info().Protocol == "mqtt:sn" }

// newProbe returns a client that can open a connection to the listener.
func (l ClientListener) newProbe(username, password string) engine.Probe {
	p := engine.Probe{ClientID: arbitraryName(), Username: username, Password: password, Conn: engine.ConnInfo{Peer: remotePeer}}
	p.Conn.Local, _ = netip.ParseAddrPort(l.Address) // only authenticators' placeholders need it
	if p.Conn.Local.Addr().IsLoopback() {
		p.Conn.Peer = p.Conn.Local
	}
	if l.RequiresCert {
		name := arbitraryName()
		p.Conn.PeerCert = &engine.PeerCert{CommonName: name, Subject: "CN=" + name, DER: name}
	}
	return p
}

// zoneFix returns the command that sets a key of a zone. The listener of the zone internal is meant to be open, so it has to be closed.
func (l ClientListener) zoneFix(zone, key, value string) string {
	if l.Name == "mqtt:tcp internal" && zone == "internal" {
		return inFile("listener.tcp.internal = off")
	}
	return fmt.Sprintf("lacewing ctl config set zone.%s.%s %s", zone, key, value)
}

// checkAccessInEffect returns a finding if the node's state keeps it from telling whom it would admit.
func (m *Monitor) checkAccessInEffect() []finding {
	if s := m.o.Status(); s.Check(gate.Devices) != nil {
		return undecided("lacewing ctl alerts", "The node is %s, so its users, plugins and access rules may not be in effect.", s.State)
	}
	return nil
}

// probeListeners calls check for each listener. The messages of check lack their period, and get the names of the listeners.
func (m *Monitor) probeListeners(check func(ClientListener) []finding) (found []finding) {
	if found := m.checkAccessInEffect(); found != nil {
		return found
	}
	var names [][]string
	for _, l := range m.o.Checklist.Listeners() {
		for _, f := range check(l) {
			i := slices.IndexFunc(found, func(o finding) bool { return o.Message == f.Message && o.Fix == f.Fix })
			if i < 0 {
				i, found, names = len(found), append(found, f), append(names, nil)
			}
			names[i] = append(names[i], l.Name)
		}
	}
	for i := range found {
		found[i].Message += " on " + strings.Join(slices.Compact(names[i]), ", ") + "."
	}
	return found
}

func unanswered(plugin string) []finding {
	return undecided("lacewing ctl plugins list", "The plugin %s cannot check clients", plugin)
}

// isUnavailable reports whether a login was refused without a decision about the client.
func isUnavailable(r engine.ProbeResult) bool {
	return r.Authenticator != "" && (r.Code == packet.ServerUnavailable || r.Code == packet.ServerBusy)
}

func (m *Monitor) checkAnonymous(ctx context.Context) []finding {
	return m.probeListeners(func(l ClientListener) (found []finding) {
		if l.RequiresCert {
			return nil
		}
		if l.isSN() && l.Info().SharedUsername != "" {
			return failed("lacewing ctl plugins unload sn --all-nodes", "Any device is logged in as mqtt.sn.username")
		}
		for _, try := range []struct{ who, username, password string }{
			{"A client without credentials", "", ""},
			{"An unknown user with any password", arbitraryName(), arbitraryName()},
			{"An unknown user without a password", arbitraryName(), ""},
		} {
			switch r := engine.ProbeLogin(ctx, l.Listener, l.newProbe(try.username, try.password)); {
			case isUnavailable(r):
				found = unanswered(r.Authenticator)
			case r.Code == packet.Success:
				return failed(m.anonymousFix(l, r), "%s is admitted", try.who)
			}
		}
		return found
	})
}

// anonymousFix says how to reject a client that was admitted without valid credentials.
func (m *Monitor) anonymousFix(l ClientListener, r engine.ProbeResult) string {
	if r.Authenticator != "" {
		return "Correct the plugin " + r.Authenticator + " or its server. To try a login, run: lacewing ctl auth test"
	}
	zone, cfg := l.Info().Zone, m.o.Config()
	if origin, _ := cfg.Origin("zone." + zone + ".allow_anonymous"); origin == config.OriginDefault && zone != "internal" && cfg.Bool("mqtt.allow_anonymous") {
		return "lacewing ctl config set mqtt.allow_anonymous false"
	}
	return l.zoneFix(zone, "allow_anonymous", "false")
}

func (m *Monitor) checkKnownCredentials(ctx context.Context) []finding {
	return m.probeListeners(func(l ClientListener) (found []finding) {
		for _, login := range knownLogins {
			p := l.newProbe(login[0], login[1])
			p.ClientID, p.MayAsk = login[0], isBuiltIn
			r := engine.ProbeLogin(ctx, l.Listener, p)
			fix := "Change the password in " + r.Authenticator + "."
			if r.Authenticator == "auth_username" {
				fix = "lacewing ctl users update " + r.Client.Username
			}
			found = append(found, failedIf(r.Code == packet.Success && r.Authenticator != "", fix, "The well-known login of %q is accepted", login[0])...)
		}
		return found
	})
}

// maxCheckedAdmins limits the work of checkKnownAdminPasswords, because each password hash is slow on purpose.
const maxCheckedAdmins = 100

// checkKnownAdminPasswords tries the passwords that knownLogins has for admin on all admin users.
func (m *Monitor) checkKnownAdminPasswords(ctx context.Context) (found []finding) {
	users, total := m.cluster.Store.View().Users(0, maxCheckedAdmins)
	previous, _ := m.knownPasswords.Load().(map[raftstore.Hash]bool)
	results := map[raftstore.Hash]bool{}
	for _, u := range users {
		isKnown, isChecked := previous[u.Hash]
		if !isChecked && ctx.Err() != nil {
			continue
		}
		if !isChecked {
			isKnown = slices.ContainsFunc(knownLogins, func(login [2]string) bool { return login[0] == "admin" && u.Check(login[1]) })
		}
		results[u.Hash] = isKnown
		total--
		// A viewer can read the checklist, so it does not name the user.
		if isKnown {
			found = failed("lacewing ctl admins passwd NAME", "An admin user has a well-known password.")
		}
	}
	m.knownPasswords.Store(results)
	if found == nil && total > 0 {
		return undecided("Run the checklist again, or skip this item.", "The passwords of %d admin users were not checked.", total)
	}
	return found
}

// probeUsers calls check for an arbitrary user with valid credentials on each listener, without a tenant and in each zone of tenants.
func (m *Monitor) probeUsers(ctx context.Context, check func(ClientListener, engine.ProbeResult) []finding) []finding {
	tenants, zones := []string{""}, map[string]bool{}
	for _, t := range m.cluster.Store.View().Tenants() {
		if !zones[t.Zone] && !t.Deleting {
			tenants, zones[t.Zone] = append(tenants, t.Name), true
		}
	}
	return m.probeListeners(func(l ClientListener) (found []finding) {
		admitted := false
		for _, tenant := range tenants {
			p := l.newProbe(arbitraryName(), "")
			p.Assume = &engine.Decision{Result: engine.Allow, Tenant: tenant}
			if l.isSN() {
				p.Username = cmp.Or(l.Info().SharedUsername, p.Username)
			}
			if r := engine.ProbeLogin(ctx, l.Listener, p); r.Code == packet.Success {
				found, admitted = append(found, check(l, r)...), true
			}
		}
		if !admitted {
			return undecided("Check the listener's tenant and mountpoint, and tenants.required.", "Even a user with valid credentials is rejected")
		}
		return found
	})
}

func (m *Monitor) checkTopics(ctx context.Context) []finding {
	name := arbitraryName()
	return m.probeUsers(ctx, func(l ClientListener, r engine.ProbeResult) []finding {
		c := &r.Client
		if strings.Contains(c.Mountpoint, tenantname.Trim(c.Tenant, c.ClientID)) || !l.isSN() && strings.Contains(c.Mountpoint, tenantname.Trim(c.Tenant, c.Username)) {
			return nil // each client has its own topics
		}
		topics := []string{name, name + "/a", name + "/a/b", name + "/a/b/c"}
		if found := m.probeTopics(ctx, l, c, engine.ActionPublish, "publish to", topics); found != nil {
			return found
		}
		return m.probeTopics(ctx, l, c, engine.ActionSubscribe, "subscribe to", append(topics, "#", "+/#"))
	})
}

// probeTopics returns a finding unless the access rules deny the client all the topics.
func (m *Monitor) probeTopics(ctx context.Context, l ClientListener, c *engine.ClientInfo, action engine.Action, verb string, topics []string) []finding {
	for _, name := range topics {
		allowed, steps := m.o.Engine.ExplainAccess(ctx, c, action, c.Mountpoint+name)
		if len(steps) == 0 {
			return failed(l.zoneFix(c.Zone, "enable_acl", "on"), "Access rules are not checked")
		}
		switch last := steps[len(steps)-1]; {
		case allowed && last.Name == "":
			return failed("lacewing ctl config set mqtt.acl_nomatch deny", "Any user may %s the topics that no rule matches", verb)
		case allowed && last.Rule != "":
			return failed("Remove the rule that allows it ("+last.Rule+"), end your rules with {deny, all}, and run: lacewing ctl acl import FILE",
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

func (m *Monitor) checkClientIDs(ctx context.Context) []finding {
	return m.probeUsers(ctx, func(l ClientListener, r engine.ProbeResult) []finding {
		if !r.Claimant.Bound && m.o.Checklist.TrustsClientIDs() {
			return failed(l.zoneFix(r.Client.Zone, "use_username_as_clientid", "on"), "The access rules grant rights by client ID, but any user can choose any ID")
		}
		if !r.Claimant.Bound && !r.Claimant.SameUserOnly {
			return failed(l.zoneFix(r.Client.Zone, "session_user_mismatch", "reject"), "Another user can take over the session of a client")
		}
		if !l.RequiresCert {
			return nil // checkAnonymous finds out whether usernames are verified
		}
		r = engine.ProbeLogin(ctx, l.Listener, l.newProbe(arbitraryName(), arbitraryName()))
		if isUnavailable(r) {
			return unanswered(r.Authenticator)
		}
		return failedIf(r.Claimant.Anonymous, inFile("the listener's peer_cert_login = on"), "A client with any valid certificate can claim any username")
	})
}
