package explain

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/diagnosis/internal/authenticator"
	"github.com/lacewing-mqtt/lacewing/internal/tenantname"
)

// A publisher that is not connected has to log in first. Its listener and its names come from its session, or else from the event of its last
// login. If neither remains, no default is filled in: the explanation has a verdict only if every possible login gets the same one.

// unnamedClient is the client ID of a publisher of which only the username is given. It is assumed that no rule or ban names it.
const unnamedClient = "unnamed-client"

// login is one way in which the publisher is connected, or may connect.
type login struct {
	client          engine.ClientInfo
	isConnected     bool
	isUsernameKnown bool
	listener        *engine.Listener   // nil if it is not open
	last            *engine.LoginFacts // nil if no login is recorded
	known           *engine.Predictor  // for the session or the last login; nil if there is neither
}

// ownPublish explains the steps up to routing for a publisher on this node.
func (x *Explainer) ownPublish(ctx context.Context, q publishQuery) (messagePath, error) {
	logins := x.listLogins(*q.Question.Publisher, q.Question.Username)
	if l := logins[0]; q.IsAnyClient && l.known != nil { // the latest client of the user shows how the next one logs in
		l.client.ClientID, l.isConnected, l.known = tenantname.Add(l.client.Tenant, unnamedClient), false, nil
		logins = append(logins, l)
	}
	var paths []messagePath
	for _, l := range logins {
		w := q.newPath()
		if p := x.explainLogin(ctx, &w, l); !w.Ended {
			x.explainPublish(&w, p)
		}
		paths = append(paths, w)
	}
	w := x.choosePath(logins, paths)
	if !w.Ended {
		x.explainAcceptance(ctx, &w)
	}
	for i, s := range w.Steps {
		if s.ClientId != nil && strings.HasSuffix(*s.ClientId, unnamedClient) {
			w.Steps[i].ClientId = nil
		}
	}
	return w, nil
}

// choosePath returns the path on which the explanation continues. If the logins lead to different results, it begins with a step that says so.
func (x *Explainer) choosePath(logins []login, paths []messagePath) messagePath {
	differs := func(w messagePath) bool {
		return w.Ended != paths[0].Ended || !w.Ended && w.Message.Topic != paths[0].Message.Topic
	}
	if !slices.ContainsFunc(paths, differs) {
		return paths[max(slices.IndexFunc(paths, func(w messagePath) bool { return !w.Sure }), 0)]
	}
	what, unknown, cases := "the client has no session and no recent login, so its zone and its login are unknown", "the publisher's listener", []string{}
	for i, l := range logins {
		where := "in zone " + l.client.Zone
		if l.client.ClientID != logins[0].client.ClientID {
			what, unknown = "the result depends on the client ID", "the publisher's client ID"
			cases, where = []string{fmt.Sprintf("as %q, %s", logins[0].client.ClientID, paths[0].summarize())}, "with another one"
		}
		if text := where + ", " + paths[i].summarize(); !slices.Contains(cases, text) {
			cases = append(cases, text)
		}
	}
	w := paths[slices.IndexFunc(paths, func(w messagePath) bool { return !w.Ended })]
	w.HasUnknownRoutes = w.HasUnknownRoutes || slices.ContainsFunc(paths, func(o messagePath) bool { return !o.Ended && o.Message.Topic != w.Message.Topic })
	rest := w.Steps
	w.Steps = nil
	w.skip(x, api.StepStageLogin, logins[0].client.ClientID, unknown, "%s: %s", what, strings.Join(cases, "; ")).Advice =
		new("test it with its client ID on its listener: lacewing ctl auth test --listener NAME")
	w.Steps = append(w.Steps, rest...)
	return w
}

// listLogins returns the present or the last login of a client. Without one, it returns a login for each listener, and at least one.
func (x *Explainer) listLogins(id string, username *string) (all []login) {
	e := x.o.Engine
	l := x.findKnownLogin(id, username)
	if l.last != nil {
		l.listener = e.Listener(l.last.Protocol, l.last.Listener)
	}
	if l.last != nil || l.isConnected {
		return []login{l}
	}
	zone := l.client.Zone
	for _, info := range e.Listeners() {
		isOfOthers := info.ForOperators || info.Tenant != "" && info.Tenant != l.client.Tenant
		if l.listener = e.Listener(info.Protocol, info.Name); l.listener == nil || isOfOthers {
			continue
		}
		if l.known == nil {
			l.client.Zone = info.Zone
		} else if info.Zone == zone || l.client.Tenant != "" { // a tenant can have a zone of its own
			return []login{l}
		} else {
			continue
		}
		all = append(all, l)
	}
	if len(all) == 0 { // a listener that is opened without further settings would have this zone
		l.listener, l.client.Zone = nil, cmp.Or(zone, engine.DefaultZoneName)
		all = append(all, l)
	}
	return all
}

// findKnownLogin returns what the node knows about the present or the last login of a client. A username selects only a login with that name.
func (x *Explainer) findKnownLogin(id string, username *string) (l login) {
	e := x.o.Engine
	_, l.isConnected = e.Client(id)
	if p := e.PredictSession(id); p != nil {
		if c, _ := p.Client(); l.isConnected || username == nil || c.HasUsername && c.Username == *username {
			l.client, l.known, l.isUsernameKnown, username = c, p, true, &c.Username
		}
	}
	l.isConnected = l.isConnected && l.known != nil
	last, isRecorded := x.o.Events.LastLogin(id)
	if isRecorded && (username == nil || *username == last.Username) {
		l.last = &last.Facts
	}
	switch {
	case l.known != nil:
	case l.last != nil:
		l.client = engine.ClientInfo{ClientID: id, Username: last.Username, HasUsername: last.Username != "", Peer: last.Peer, Tenant: x.tenantOf(id)}
		last.Facts.ApplyTo(&l.client)
		l.known, l.isUsernameKnown = e.PredictClient(l.client, missingIf(last.Facts.IsPartial, engine.FactLogin)), true
	case username != nil:
		l.client = engine.ClientInfo{ClientID: id, Username: *username, HasUsername: true, Tenant: cmp.Or(x.tenantOf(id), x.tenantOf(*username))}
		l.isUsernameKnown = true
	default:
		l.client = engine.ClientInfo{ClientID: id, Tenant: x.tenantOf(id)}
	}
	return l
}

func missingIf(isMissing bool, facts engine.Facts) engine.Facts {
	if isMissing {
		return facts
	}
	return 0
}

// tenantOf returns the tenant whose prefix a client ID or a username has, or "".
func (x *Explainer) tenantOf(name string) string {
	if tenant := tenantname.Prefix(name); x.o.Engine.HasTenant(tenant) {
		return tenant
	}
	return ""
}

// explainLogin explains whether the publisher is connected, or could connect. Unless the path ends, it returns a predictor for that login.
func (x *Explainer) explainLogin(ctx context.Context, w *messagePath, l login) *engine.Predictor {
	c := &l.client
	if l.isConnected {
		w.step(x, api.StepStageLogin, api.StepOutcomePasses, c.ClientID, "the client has been connected since %s", c.ConnectedAt.UTC().Format(timeLayout))
		w.isConnected = true
		return l.known
	}
	w.step(x, api.StepStageLogin, api.StepOutcomeNote, c.ClientID, "%s", l.describe())
	if l.last != nil && (l.listener == nil || l.listener.RefusesLogins()) {
		if x.explainClosedListener(ctx, w, l); w.Ended {
			return nil
		}
	}
	t := x.tryLogin(ctx, l)
	switch {
	case t.Code.Failed():
		x.explainRefusal(w, l, t.ProbeResult)
		return nil
	case t.unchecked != "":
		w.skip(x, api.StepStageLogin, c.ClientID, t.unchecked, "%s", t.why).Advice = &t.advice
	}
	if _, lacks := l.knownClient(); l.known != nil && (t.isAssumed || lacks == 0 && hasSameRights(c, &t.Client)) { // it may have stored answers
		return l.known
	}
	return x.o.Engine.PredictClient(t.Client, missingIf(!c.Peer.IsValid(), engine.FactAddress)|
		missingIf(!l.isUsernameKnown, engine.FactUsername|engine.FactLogin)|missingIf(t.isAssumed || t.Rules != nil, engine.FactLogin))
}

func (l login) knownClient() (c engine.ClientInfo, missing engine.Facts) {
	if l.known == nil {
		return c, 0
	}
	return l.known.Client()
}

func hasSameRights(a, b *engine.ClientInfo) bool {
	return a.Zone == b.Zone && a.Mountpoint == b.Mountpoint && a.Superuser == b.Superuser && a.UnverifiedUsername == b.UnverifiedUsername
}

// describe says what is assumed about a publisher that is not connected.
func (l login) describe() string {
	const what = "the client is not connected; the following steps apply once it connects"
	c, who := &l.client, "without a username"
	if c.HasUsername {
		who = fmt.Sprintf("as user %q", c.Username)
	}
	if c.Peer.Addr().IsValid() {
		who += " from " + c.Peer.Addr().Unmap().String()
	}
	switch {
	case strings.HasSuffix(c.ClientID, unnamedClient):
		return fmt.Sprintf("the following steps apply to a client that connects %s, in zone %s, with a client ID that no rule names", who, c.Zone)
	case l.known != nil:
		return fmt.Sprintf("%s as it last did, %s, in zone %s", what, who, c.Zone)
	}
	return what
}

// listenerName identifies a listener.
type listenerName struct{ Protocol, Name string }

func (x *Explainer) ownAdmits(_ context.Context, name listenerName) (bool, error) {
	l := x.o.Engine.Listener(name.Protocol, name.Name)
	return l != nil && !l.RefusesLogins(), nil
}

// explainClosedListener adds the step for a publisher whose last listener does not accept clients on this node.
func (x *Explainer) explainClosedListener(ctx context.Context, w *messagePath, l login) {
	name, id := l.last.Protocol+" "+l.last.Listener, l.client.ClientID
	nodes, _ := askAdmits.Ask(ctx, x.cluster, "", listenerName{l.last.Protocol, l.last.Listener}) // it fails only by omitting nodes
	isClosedEverywhere := len(nodes) == len(x.cluster.Nodes())
	for _, n := range nodes {
		isClosedEverywhere = isClosedEverywhere && !n.Value
	}
	advice := new("check the listeners and the state of the node: lacewing ctl listeners, lacewing ctl status")
	if isClosedEverywhere {
		w.step(x, api.StepStageLogin, api.StepOutcomeEnds, id, "the client's listener, %s, is stopped or refuses clients", name).Advice = advice
		return
	}
	w.skip(x, api.StepStageLogin, id, "whether the publisher can connect to another node", "the client's listener, %s, is stopped or refuses clients on this node", name).Advice = advice
}

// explainRefusal adds the step for a login that would be rejected.
func (x *Explainer) explainRefusal(w *messagePath, l login, r engine.ProbeResult) {
	id := l.client.ClientID
	if r.Code == packet.Banned {
		w.step(x, api.StepStageLogin, api.StepOutcomeEnds, id, "the client is not connected and is banned").Advice = new("list the bans with: lacewing ctl banned list")
		return
	}
	s := w.step(x, api.StepStageLogin, api.StepOutcomeEnds, id, "the client's login would be rejected: %s", x.describeRefusal(r))
	s.Advice = new("list the users with lacewing ctl users list, and test the login with lacewing ctl auth test")
	if len(r.Steps) > 0 {
		s.Rule = new(cmp.Or(r.Steps[len(r.Steps)-1].Name, "mqtt.allow_anonymous"))
	}
}

func (x *Explainer) describeRefusal(r engine.ProbeResult) string {
	var reasons []string
	for _, s := range r.Steps {
		if s.Decision.Why != "" && s.Decision.Result != engine.Allow {
			reasons = append(reasons, s.Decision.Why)
		}
	}
	return cmp.Or(x.o.Config().Hide(strings.Join(reasons, "; ")), r.Code.String())
}

// loginTrial is the result of a login as far as the node can try it without credentials.
type loginTrial struct {
	engine.ProbeResult
	isAssumed bool // the decision of the authenticators is unknown
	// unchecked names what the login still depends on, or is empty. why and advice are for its step.
	unchecked, why, advice string
}

// tryLogin runs the steps of a real login. It calls no external service, which might count the attempt as a failed login.
func (x *Explainer) tryLogin(ctx context.Context, l login) loginTrial {
	e, c, own := x.o.Engine, &l.client, l.client.OwnNames()
	var o engine.ListenerOptions
	if l.listener != nil {
		o = l.listener.Info().ListenerOptions
	}
	try := func(p engine.Probe) engine.ProbeResult {
		p.Conn, p.AppliesBansAndQuotas = engine.ConnInfo{Peer: c.Peer, Proxied: c.FalseLoopback}, true
		p.ClientID, p.Username, p.HasUsername = own.ClientID, c.Username, c.HasUsername
		if o.Tenant != "" || p.Assume != nil { // otherwise the username selects the tenant
			p.Username = own.Username
		}
		if l.listener == nil {
			return e.ProbeZone(ctx, c.Zone, p)
		}
		return engine.ProbeLogin(ctx, l.listener, p)
	}
	needsCertificate := o.PeerCertLogin || o.PeerCertAsUsername != engine.PeerCertNone
	assume := func(unchecked, why, advice string) loginTrial {
		r := try(engine.Probe{Assume: &engine.Decision{Result: engine.Allow, Tenant: c.Tenant}})
		if needsCertificate && r.Code.Failed() && r.Code != packet.Banned { // the probe has no certificate
			r = engine.ProbeResult{Client: *c}
		}
		return loginTrial{r, true, unchecked, why, advice}
	}
	const testAdvice = "test the login with its credentials: lacewing ctl auth test"
	if needsCertificate {
		return assume("the publisher's certificate", "the login depends on the client's certificate", testAdvice)
	}

	bare, withPassword := try(engine.Probe{MayAsk: authenticator.IsBuiltIn}), try(engine.Probe{AssumesPassword: true})
	isBareReliable := !slices.ContainsFunc(e.AuthWaits(), func(w engine.AuthWait) bool { return !authenticator.IsBuiltIn(w.Name) })
	var decider engine.LoginStep // its name is empty for an anonymous client
	if n := len(withPassword.Steps); n > 0 && !withPassword.Code.Failed() {
		decider = withPassword.Steps[n-1]
	}
	wasAnonymous := l.last != nil && l.last.Anonymous && !l.last.IsPartial
	hadOtherCredentials := l.last != nil && !l.last.HasAccount && !wasAnonymous // such as a token
	z, _ := e.Zone(c.Zone)
	switch {
	case c.Tenant != "" && !l.isUsernameKnown:
	case isBareReliable && !bare.Code.Failed() && (wasAnonymous || bare.Authenticator != "" || l.last == nil && decider.Decision.Account == engine.NoAccount):
		return loginTrial{ProbeResult: bare}
	case hadOtherCredentials:
	case isBareReliable && wasAnonymous && !c.HasUsername:
		return loginTrial{ProbeResult: bare}
	case decider.Decision.Account != engine.NoAccount:
		return loginTrial{withPassword, false, "the publisher's password", "the client's user exists, so its login succeeds if it sends the right password", testAdvice}
	case withPassword.RefusesCredentials && z.Newcomers == engine.LocalNewcomers && !e.HasLogins() && !c.Peer.IsValid():
		return assume("the publisher's address", x.describeRefusal(withPassword), "for a device on another machine, run: lacewing ctl users add NAME")
	case withPassword.RefusesCredentials && !l.isUsernameKnown:
		return assume("the publisher's username and password", "the client needs a login, and its username is unknown", "give the publisher's username too")
	case decider.Name == "": // it is refused, or admitted as an anonymous client, whatever its password is
		return loginTrial{ProbeResult: withPassword}
	}
	return assume("the publisher's credentials", "the login depends on credentials or on a backend that only a real login can check", testAdvice)
}
