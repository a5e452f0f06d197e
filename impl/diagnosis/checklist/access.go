package checklist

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
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/diagnosis/internal/authenticator"
	"github.com/lacewing-mqtt/lacewing/internal/certname"
	"github.com/lacewing-mqtt/lacewing/internal/gate"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// Listener is an open listener for MQTT clients or of a gateway.
type Listener struct {
	*engine.Listener
	Name         string
	Address      string
	RequiresCert bool
	IsEncrypted  bool // it uses TLS or DTLS
	IsProxied    bool // the addresses of its clients come from the PROXY protocol
}

func (l Listener) local() netip.AddrPort {
	address, _ := netip.ParseAddrPort(l.Address) // a bound address is valid
	return address
}

// listenerKey returns the configuration key for the name of an MQTT listener, such as "mqtt:tcp external".
func listenerKey(name string) (key string, isMQTT bool) {
	rest, hasPrefix := strings.CutPrefix(name, "mqtt:")
	kind, instance, hasInstance := strings.Cut(rest, " ")
	return "listener." + kind + "." + instance, hasPrefix && hasInstance
}

// remotePeer is the address that an imaginary client has. It is reserved for documentation (RFC 5737).
var remotePeer = netip.AddrPortFrom(netip.AddrFrom4([4]byte{203, 0, 113, 1}), 49152)

// knownLogins are the usernames and passwords in the examples of brokers. Each name is also tried as a client ID.
var knownLogins = [][2]string{{"admin", "public"}, {"admin", "admin"}, {"guest", "guest"}, {"emqx", "public"}, {"test", "test"}}

// arbitraryName returns a name that no account or rule has, so no external server can lock an account because of it.
func arbitraryName() string { return "checklist" + strings.ToLower(rand.Text()[:12]) }

// imagineCert returns a client certificate in which every kind of name is the given one.
func imagineCert(name string) *engine.PeerCert {
	return &engine.PeerCert{CommonName: name, Subject: "CN=" + name, DER: name, AltNames: certname.AltNames{DNS: name, URI: name, Email: name}}
}

// isSN reports whether the listener's devices send no credentials, so that the gateway logs in for all of them.
func (l Listener) isSN() bool { return l.Info().Protocol == "mqtt:sn" }

// newProbe returns a client that can open a connection to the listener.
func (l Listener) newProbe(username, password string) engine.Probe {
	p := engine.Probe{ClientID: arbitraryName(), Username: username, Password: password, Conn: engine.ConnInfo{Peer: remotePeer, Local: l.local(), Proxied: l.IsProxied}}
	if p.Conn.Local.Addr().IsLoopback() && !l.IsProxied {
		p.Conn.Peer = p.Conn.Local
	}
	if l.RequiresCert {
		p.Conn.PeerCert = imagineCert(arbitraryName())
	}
	return p
}

// isInternal reports whether this is the listener that is meant to be open, so that closeInternal is the fix for its findings.
func (l Listener) isInternal() bool {
	return l.Name == "mqtt:tcp internal" && l.Info().Zone == "internal"
}

const closeInternal = "Move local programs to another listener, and then run: lacewing ctl config set listener.tcp.internal off"

// addLogins is the fix for a node without an authenticator. Turning anonymous access off alone would reject every device.
const addLogins = "When every device sends a username and a password, store them: lacewing ctl users add NAME"

// zoneFix returns the command that sets a key of a zone.
func zoneFix(zone, key, value string) string {
	return fmt.Sprintf("lacewing ctl config set zone.%s.%s %s", zone, key, value)
}

// checkAccessInEffect returns a finding if the node's state keeps it from telling whom it would admit.
func (k *Checker) checkAccessInEffect() []finding {
	if s := k.o.Status(); s.Check(gate.Devices) != nil && s.State != gate.Voting {
		return undecided("lacewing ctl alerts", "The node is %s, so its users, plugins and access rules may not be in effect.", s.State)
	}
	return nil
}

// probeListeners calls check for each listener. The messages of check lack their period, and get the names of the listeners.
func (k *Checker) probeListeners(check func(Listener) []finding) (found []finding) {
	if found := k.checkAccessInEffect(); found != nil || k.o.IsTiebreaker {
		return found
	}
	var names [][]string
	isOpen := map[string]bool{}
	for _, l := range k.o.Listeners() {
		key, _ := listenerKey(l.Name)
		isOpen[key] = true
		for _, f := range check(l) {
			if l.isInternal() && f.Status == api.ChecklistFailed && f.Fix != addLogins {
				f.Fix = closeInternal
			}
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
	for _, l := range k.o.Config().Listeners() {
		if !isOpen[l.Key()] {
			fix := fmt.Sprintf("If it has failed, see its alert. If it was stopped, run lacewing ctl listeners restart mqtt:%s %s --node %s. "+
				"To turn it off on this node, run: lacewing ctl config set --node %[3]s %s off", l.Type, l.Name, k.cluster.NodeName(), l.Key())
			found = append(found, undecided(fix,
				"The listener %s is configured, but has been stopped or could not be opened, so it cannot be checked.", l.Key())...)
		}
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

func (k *Checker) checkAnonymous(ctx context.Context) []finding {
	return k.probeListeners(func(l Listener) (found []finding) {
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
				return failed(k.anonymousFix(l, r), "%s is admitted", try.who)
			}
		}
		local := l.newProbe("", "") // a proxy on this machine makes every client local
		local.Conn.Peer = netip.AddrPortFrom(netip.IPv6Loopback(), remotePeer.Port())
		if !k.o.Engine.HasLogins() && engine.ProbeLogin(ctx, l.Listener, local).Code == packet.Success {
			return failed(k.anonymousFix(l, engine.ProbeResult{}), "A client on the broker's own machine is admitted without credentials")
		}
		return found
	})
}

// anonymousFix says how to reject a client that was admitted without valid credentials.
func (k *Checker) anonymousFix(l Listener, r engine.ProbeResult) string {
	if r.Authenticator != "" {
		return "Correct the plugin " + r.Authenticator + " or its server. To try a login, run: lacewing ctl auth test"
	}
	if len(engine.ListProofs(l.Listener)) == 0 && !l.Info().PeerCertLogin {
		return addLogins
	}
	const when = "When every device has a login, run: "
	zone, cfg := l.Info().Zone, k.o.Config()
	if origin, _ := cfg.Origin("zone." + zone + ".allow_anonymous"); origin == config.OriginDefault && cfg.Bool("mqtt.allow_anonymous") {
		return when + "lacewing ctl config set mqtt.allow_anonymous false"
	}
	return when + zoneFix(zone, "allow_anonymous", "false")
}

func (k *Checker) checkKnownCredentials(ctx context.Context) []finding {
	return k.probeListeners(func(l Listener) (found []finding) {
		for _, login := range knownLogins {
			p := l.newProbe(login[0], login[1])
			p.ClientID, p.MayAsk = login[0], authenticator.IsBuiltIn
			r := engine.ProbeLogin(ctx, l.Listener, p)
			fix := "Change the password in " + r.Authenticator + "."
			switch r.Authenticator {
			case "auth_username":
				fix = "lacewing ctl users update " + r.Client.Username
			case "auth_clientid":
				fix = "lacewing ctl clientid update " + r.Client.ClientID
			}
			found = append(found, failedIf(r.Code == packet.Success && r.Authenticator != "", fix, "The well-known login of %q is accepted", login[0])...)
		}
		return found
	})
}

func (k *Checker) checkKnownAccounts(ctx context.Context) []finding {
	return append(k.checkKnownAPIKeys(ctx), k.checkKnownAdminPasswords(ctx)...)
}

// checkKnownAPIKeys tries the passwords of knownLogins on all API keys. A viewer can read the checklist, so it does not name the key.
func (k *Checker) checkKnownAPIKeys(ctx context.Context) []finding {
	view := k.cluster.Store.View()
	_, total := view.Applications(0, 0)
	keys, _ := view.Applications(0, total)
	for _, key := range keys {
		if ctx.Err() != nil {
			return undecided("Run the checklist again, or skip this item.", "Some API keys were not checked.")
		}
		if slices.ContainsFunc(knownLogins, func(login [2]string) bool { return view.CheckApplication(key.ID, login[1], k.now()) }) {
			return failed("Give its programs a new key, remove it from any management.bootstrap_file, and run: lacewing ctl apikeys delete ID",
				"An API key has a well-known secret.")
		}
	}
	return nil
}

// maxCheckedAdmins limits the work of checkKnownAdminPasswords, because each password hash is slow on purpose.
const maxCheckedAdmins = 100

// checkKnownAdminPasswords tries the passwords that knownLogins has for admin on all admin users.
func (k *Checker) checkKnownAdminPasswords(ctx context.Context) (found []finding) {
	users, total := k.cluster.Store.View().Users(0, maxCheckedAdmins)
	previous, _ := k.knownPasswords.Load().(map[raftstore.Hash]bool)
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
	k.knownPasswords.Store(results)
	if found == nil && total > 0 {
		return undecided("Run the checklist again, or skip this item.", "The passwords of %d admin users were not checked.", total)
	}
	return found
}

// probeUsers calls check for an arbitrary user with valid credentials on each listener, without a tenant and in each zone of tenants.
func (k *Checker) probeUsers(ctx context.Context, check func(Listener, engine.ProbeResult) []finding) []finding {
	tenants, zones := []string{""}, map[string]bool{}
	for _, t := range k.cluster.Store.View().Tenants() {
		if !zones[t.Zone] && !t.Deleting {
			tenants, zones[t.Zone] = append(tenants, t.Name), true
		}
	}
	return k.probeListeners(func(l Listener) (found []finding) {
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
