package checklist

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// nameNouns has the words for a set of names.
var nameNouns = map[engine.Names]string{engine.NameUsername: "username", engine.NameClientID: "client ID", engine.BothNames: "username or client ID"}

// listProofs returns what each way of logging in to the listener proves.
func (l Listener) listProofs() []engine.NamedProof {
	info := l.Info()
	byCertificate := engine.NamedProof{Name: "certificate", Verified: engine.NameUsername}
	if l.RequiresCert && info.PeerCertLogin {
		return []engine.NamedProof{byCertificate}
	}
	var all []engine.NamedProof
	for _, p := range engine.ListProofs(l.Listener) {
		if l.RequiresCert && info.PeerCertAsUsername != engine.PeerCertNone {
			p.Verified |= engine.NameUsername
		}
		// A plugin that also offers an authentication method states the same twice.
		isRepeated := p.IsSuperuser == nil && slices.ContainsFunc(all, func(o engine.NamedProof) bool {
			return o.Verified == p.Verified && o.Uncertain == p.Uncertain && o.AtLeastOne == p.AtLeastOne && o.Advice == p.Advice
		})
		if !isRepeated {
			all = append(all, p)
		}
	}
	if info.PeerCertLogin || info.PeerCertAsUsername != engine.PeerCertNone {
		all = append(all, byCertificate)
	}
	return all
}

// checkClientIDs compares the names that each login proves with the names that sessions, mountpoints and access rules rely on.
func (k *Checker) checkClientIDs(ctx context.Context) []finding {
	sample, subscribed := k.pickClients(), k.findSubscribedNames()
	return k.probeUsers(ctx, func(l Listener, r engine.ProbeResult) []finding {
		proofs := l.listProofs()
		found := checkUnverifiedLogins(ctx, l, len(proofs) > 0)
		if found != nil {
			return found
		}
		check := nameCheck{engine: k.o.Engine, listener: l, user: r, subscribed: subscribed}
		check.clients = slices.DeleteFunc(slices.Clone(sample), func(c engine.ClientInfo) bool { return !l.hasClient(c) })
		check.hasLoginsByID = slices.ContainsFunc(proofs, func(p engine.NamedProof) bool { return p.Verified&engine.NameClientID != 0 })
		for _, p := range proofs {
			found = append(found, check.compare(p)...)
		}
		return found
	})
}

// checkUnverifiedLogins reports a listener on which no authenticator checks the names of devices.
func checkUnverifiedLogins(ctx context.Context, l Listener, hasProofs bool) []finding {
	if l.isSN() && l.Info().SharedUsername != "" && !l.RequiresCert {
		return failed("lacewing ctl plugins unload sn --all-nodes", "All devices share one login, and can choose any client ID")
	}
	if hasProofs && !l.RequiresCert {
		return nil // checkAnonymous finds out whether unknown users get in
	}
	r := engine.ProbeLogin(ctx, l.Listener, l.newProbe(arbitraryName(), arbitraryName()))
	switch {
	case isUnavailable(r):
		return unanswered(r.Authenticator)
	case !l.RequiresCert:
		return failedIf(r.Claimant.Anonymous, addLogins, "No plugin verifies the names of clients")
	}
	fix := "Turn on the listener's peer_cert_login."
	if key, isMQTT := listenerKey(l.Name); isMQTT {
		fix = "If the common name of each certificate is the device's username, run: lacewing ctl config set " + key + ".peer_cert_login on"
	}
	admitsAnyName := r.Claimant.Anonymous || (r.Code == packet.Success && r.Authenticator != "" && l.Info().PeerCertAsUsername == engine.PeerCertNone)
	return failedIf(admitsAnyName, fix, "A client with any valid certificate can claim any username")
}

// nameCheck has what the proofs are compared with, for one listener and zone.
type nameCheck struct {
	engine   *engine.Engine
	listener Listener
	user     engine.ProbeResult  // an arbitrary user with valid credentials
	clients  []engine.ClientInfo // a sample of the listener's clients
	// subscribed has the names on which an automatic subscription depends alone.
	subscribed engine.Names
	// hasLoginsByID means that an authenticator looks up client IDs, so replacing them with usernames would lock devices out.
	hasLoginsByID bool
}

// compare fails if the names that a login leaves unverified can be misused. If only its uncertain names can, the result is unknown.
func (c nameCheck) compare(p engine.NamedProof) []finding {
	proven := c.extendProof(p.Verified, p.AtLeastOne)
	possible := c.extendProof(p.Verified|p.Uncertain, p.AtLeastOne)
	found := c.findMisuse(p, engine.BothNames&^possible)
	if found != nil || proven == possible || c.findMisuse(p, engine.BothNames&^proven) == nil {
		return found
	}
	fix := cmp.Or(p.Advice, "Have the plugin implement engine.Prover, or check it yourself and skip this item.")
	if p.AtLeastOne {
		fix += c.offerBinding()
	}
	return undecided(fix, "The node cannot tell whether a login by %s verifies the %s", p.Name, nameNouns[possible&^proven])
}

// extendProof returns the names that are verified once a zone has made the username the client ID. The listener's zone does that
// before the login, so either name proves both. A tenant's zone does it afterward, and so replaces a verified client ID.
func (c nameCheck) extendProof(verified engine.Names, atLeastOne bool) engine.Names {
	if !c.user.Claimant.Bound {
		return verified
	}
	zone, _ := c.engine.Zone(c.listener.Info().Zone) // the zone of an open listener exists
	provesEither := verified != 0 || atLeastOne
	if verified&engine.NameUsername != 0 || (zone.UseUsernameAsID && provesEither) {
		return engine.BothNames
	}
	return 0
}

// findMisuse reports what a client with valid credentials gains by choosing the given names.
func (c nameCheck) findMisuse(p engine.NamedProof, chosen engine.Names) []finding {
	switch {
	case chosen == 0, chosen == engine.NameUsername && c.user.GuardsUsername:
		return nil
	case chosen == engine.BothNames:
		return failed(cmp.Or(p.Advice, "Use an authenticator that verifies the username."), "A valid login by %s works with any username and client ID", p.Name)
	}
	client := &c.user.Client
	noun := nameNouns[chosen]
	useVerified := " to use the " + nameNouns[engine.BothNames&^chosen] + " instead of the " + noun + "." + c.offerBinding()
	mounted := findMountedNames(client)
	if mounted == chosen {
		return failed("Change the mountpoint"+useVerified, "The mountpoint has the %s, but a login by %s does not verify it", noun, p.Name)
	}
	var opaque string
	// A mountpoint with the verified name keeps clients apart, whatever the rules grant.
	if zone, _ := c.engine.Zone(client.Zone); zone.EnableACL && mounted == 0 {
		var grants bool
		if grants, opaque = engine.FindGrantByName(c.engine, chosen, c.clients); grants {
			return failed("Change the access rules"+useVerified, "The access rules grant rights by %s, but a login by %s does not verify it", noun, p.Name)
		}
	}
	if zone, _ := c.engine.Zone(client.Zone); chosen == engine.NameClientID && !c.user.Claimant.SameUserOnly && !zone.ProtectSessions {
		fix := "When every device connects with its own username, run: " + zoneFix(client.Zone, "session_user_mismatch", "auto")
		if !c.hasLoginsByID {
			fix = "If the client ID of each device equals its username, turn on zone." + c.listener.Info().Zone + ".use_username_as_clientid. " +
				"Otherwise, only the IDs that have a session can be protected. " + fix
		}
		return failed(fix, "Another user can take over the session of a client")
	}
	if c.subscribed&chosen != 0 && mounted == 0 {
		return undecided("Change module.subscription"+useVerified, "A login by %s does not verify the %s, which an automatic subscription uses", p.Name, noun)
	}
	if opaque != "" {
		return undecided("Check those rules yourself, and skip this item."+c.offerBinding(),
			"The rules of %s may grant rights by %s, which a login by %s does not verify", opaque, noun, p.Name)
	}
	return nil
}

// findSubscribedNames returns the names that are the only placeholder of an automatic subscription. Access rules do not apply to those.
func (k *Checker) findSubscribedNames() (names engine.Names) {
	cfg := k.o.Config()
	if !k.cluster.Plugins.IsActive("modules") || !cfg.Bool("module.subscription") {
		return 0
	}
	for _, n := range cfg.Instances("module.subscription.$N.topic") {
		levels := strings.Split(cfg.String("module.subscription."+n+".topic"), "/")
		if used := engine.NamesOf(slices.Contains(levels, "%u"), slices.Contains(levels, "%c")); used != engine.BothNames {
			names |= used
		}
	}
	return names
}

// offerBinding returns a further sentence for a fix, unless its advice would lock devices out.
func (c nameCheck) offerBinding() string {
	if c.hasLoginsByID {
		return ""
	}
	return " If the client ID of each device equals its username, you can instead run: " + zoneFix(c.listener.Info().Zone, "use_username_as_clientid", "on")
}

// withAnonymousSessions extends a check whose fixes bind sessions or topics to usernames. Those fixes harm the devices that have been
// offline since they got their logins, so the findings begin with them.
func withAnonymousSessions(check func(*Checker, context.Context) []finding) func(*Checker, context.Context) []finding {
	return func(k *Checker, ctx context.Context) []finding {
		found := check(k, ctx)
		if len(found) == 0 {
			return nil
		}
		count, example := k.countAnonymousSessions(ctx)
		if count == 0 {
			return found
		}
		return append(undecided("If these devices will send usernames, let them connect once with their logins before you apply the fixes of "+
			"topics and client_ids. Otherwise they are rejected, or lose their queued messages.",
			"Offline sessions without a username: %d, including %q.", count, example), found...)
	}
}

// countAnonymousSessions counts the offline sessions without a username, and returns the client ID of one.
func (k *Checker) countAnonymousSessions(ctx context.Context) (count int, example string) {
	for client := range k.o.Engine.LabelsIn(engine.OfflineClients, "") {
		if ctx.Err() != nil {
			break
		}
		if client.Username == "" {
			count++
			example = client.ClientID
		}
	}
	return count, example
}
