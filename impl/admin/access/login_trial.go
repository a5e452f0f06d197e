package access

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
	api "github.com/lacewing-mqtt/lacewing/gen/node"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/internal/conv"
	"github.com/lacewing-mqtt/lacewing/internal/audit"
	"github.com/lacewing-mqtt/lacewing/internal/caller"
)

const askRejects admin.Query[claim, bool] = "access.rejects"

const assumedLoginText = "no password was given, so the topic is tested as if the client had sent the right one"

const assumedCertificateText = "a certificate can provide this username, so the topic is tested as if it had"

// claim asks a node whether it has a session that would keep a client out.
type claim struct {
	ClientID string
	Claimant engine.Claimant
}

func (s *Service) rejects(_ context.Context, c claim) (bool, error) {
	return s.cluster.Engine.Rejects(c.ClientID, &c.Claimant), nil
}

// LoginTrial tests logins on the local node of a cluster.
type LoginTrial struct{ Cluster *admin.Cluster }

// knowsNoPasswords reports whether the caller may not test passwords, which it could otherwise guess.
func knowsNoPasswords(ctx context.Context) bool {
	a := caller.Of(ctx)
	return a.Kind == caller.APIKey || a.Role == caller.Provisioner
}

// Admit returns an error unless the caller may run the test. Errors: BadParam, Forbidden.
func (LoginTrial) Admit(ctx context.Context, in api.LoginTest) error {
	switch {
	case !knowsNoPasswords(ctx):
		return nil
	case in.Password != nil:
		return admin.Fail(admin.Forbidden, "an API key or a provisioner cannot test a password; omit it to test the topic for the username")
	case conv.Deref(in.Username) == "" || !topic.ValidFilter(conv.Deref(in.Topic)):
		return admin.Fail(admin.BadParam, "an API key or a provisioner must give a username, and a valid topic or filter")
	}
	return admin.CheckFilter(ctx, *in.Topic)
}

// Run asks the authenticators and the sources of access rules about a client that does not connect.
func (s LoginTrial) Run(ctx context.Context, in api.LoginTest) api.LoginTested {
	probe := engine.Probe{
		ClientID: in.ClientId, Username: conv.Deref(in.Username), Password: conv.Deref(in.Password),
		HasUsername: in.Username != nil, HasPassword: in.Password != nil, AppliesBansAndQuotas: true,
	}
	audit.Target(ctx, strings.TrimSpace(probe.ClientID+" "+probe.Username))
	out := api.LoginTested{Login: []api.AccessAnswer{}}
	note := func(by string, v engine.Verdict, why string) { out.Login = append(out.Login, s.answer(by, v, why, 0)) }
	address, err := netip.ParseAddr(cmp.Or(strings.TrimSpace(conv.Deref(in.Address)), "127.0.0.1"))
	if err != nil {
		note("address", engine.Deny, "the address must be an IP address without a port")
		return out
	}
	probe.Conn.Peer = netip.AddrPortFrom(address, 0)
	e := s.Cluster.Engine
	var listener *engine.Listener
	if name := strings.TrimSpace(conv.Deref(in.Listener)); name != "" {
		protocol, name, _ := strings.Cut(name, " ")
		if listener = e.Listener(protocol, name); listener == nil {
			note("listener", engine.Deny, `the node has no open listener with this name; give one such as "mqtt:tcp external"`)
			return out
		}
	}
	tryLogin := func() (r engine.ProbeResult) {
		if listener != nil {
			r = engine.ProbeLogin(ctx, listener, probe)
		} else {
			r = e.ProbeZone(ctx, engine.DefaultZoneName, probe)
		}
		for _, step := range r.Steps {
			out.Login = append(out.Login, s.answer(nameOrSetting(step.Name, "allow_anonymous"), step.Decision.Result, step.Decision.Why, step.Took))
		}
		return r
	}
	r := engine.ProbeResult{RefusesCredentials: true}
	if !knowsNoPasswords(ctx) {
		r = tryLogin()
		out.Allowed = r.Code == packet.Success
	}
	lacksPassword := in.Username != nil && probe.Password == "" // an operator rarely knows the password of a device
	if r.RefusesCredentials && lacksPassword && in.Topic != nil {
		note("assumption", engine.Ignore, assumedLoginText)
		probe.AssumesPassword = true
		if r = tryLogin(); r.RefusesCredentials && s.hasCertificateLogins(listener) {
			note("assumption", engine.Ignore, assumedCertificateText)
			probe.Assume = &engine.Decision{Result: engine.Allow}
			r = tryLogin()
		}
	}
	if r.Code != packet.Success {
		return out
	}
	out.Allowed, out.Superuser = out.Allowed || knowsNoPasswords(ctx), r.Client.Superuser
	nodes, _ := askRejects.Ask(ctx, s.Cluster, "", claim{r.Client.ClientID, r.Claimant}) // it fails only by omitting nodes
	if slices.ContainsFunc(nodes, func(n admin.Of[bool]) bool { return n.Value }) {
		out.Allowed = false
		note("session", engine.Deny, "the client ID belongs to another user's session")
		return out
	}
	if len(nodes) < len(s.Cluster.Nodes()) {
		note("session", engine.Ignore, "it is unknown whether the client ID belongs to another user's session, because a node does not answer")
	}
	if r.Client.Mountpoint != "" {
		note("mountpoint", engine.Allow, "topics get the prefix "+r.Client.Mountpoint)
	}
	if in.Topic == nil {
		return out
	}
	z, _ := e.Zone(r.Client.Zone)
	p := e.PredictLogin(ctx, r.Client, r.Rules)
	out.Publish, out.Subscribe = s.describe(s.predictPublish(p, &z, *in.Topic)), s.describe(p.Subscribe(*in.Topic))
	return out
}

// hasCertificateLogins reports whether a listener, or any listener if it is nil, admits usernames that no authenticator knows.
func (s LoginTrial) hasCertificateLogins(l *engine.Listener) bool {
	if l != nil {
		return l.Info().PeerCertLogin
	}
	return slices.ContainsFunc(s.Cluster.Engine.Listeners(), func(l engine.ListenerInfo) bool { return l.PeerCertLogin })
}

// predictPublish follows a topic, as the client sends it, through the zone's limits, the access rules and the plugins.
func (s LoginTrial) predictPublish(p *engine.Predictor, z *engine.Zone, sent string) (out engine.Prediction) {
	refuse := func(by, why string) engine.Prediction {
		return engine.Prediction{Verdict: engine.Deny, Steps: append(out.Steps, engine.AccessStep{Name: by, Verdict: engine.Deny, Rule: why})}
	}
	if code := z.ForeseePublish(sent, 0, false, 0); code.Failed() {
		return refuse("limits", fmt.Sprintf("%v: check the topic's wildcards, and the limits of the zone", code))
	}
	if z.RejectsCharacters(sent) {
		return refuse("limits", "the topic has a control character or a noncharacter, which the zone's strict_topics rejects")
	}
	e := s.Cluster.Engine
	c, _ := p.Client()
	m := engine.Message{Topic: e.MountTopic(c.Mountpoint, sent), From: c.ClientID, Username: c.Username, HasUsername: c.HasUsername, At: time.Now()}
	if out = predictAccess(p, m.Topic); out.Verdict == engine.Deny {
		return out
	}
	for _, h := range e.ForeseeHooks(&m) {
		switch {
		case h.Unknown:
			out.Verdict, out.Missing = engine.Ignore, h.Name+", which may change or reject the message"
		case h.Code.Failed():
			return refuse(h.Name, cmp.Or(h.Why, h.Code.String()))
		case h.Topic != "":
			if target := predictAccess(p, h.Topic); target.Verdict != engine.Allow {
				target.Steps = append([]engine.AccessStep{{Name: h.Name, Rule: "the topic becomes " + h.Topic}}, target.Steps...)
				return target
			}
		}
	}
	return out
}

// predictAccess predicts the access decision for messages to a topic. A topic that is denied only to retained messages counts as allowed.
func predictAccess(p *engine.Predictor, name string) engine.Prediction {
	out := p.Access(engine.ActionPublish, name)
	for _, qos := range []packet.QoS{0, 1, 2} {
		if out.Verdict != engine.Ignore || p.Publish(name, qos, false).Verdict != engine.Allow || p.Publish(name, qos, true).Verdict != engine.Deny {
			return out
		}
	}
	out = p.Publish(name, 0, false)
	out.Steps = append(out.Steps, engine.AccessStep{Name: "retain", Verdict: engine.Deny, Rule: "only a message without the retain flag is allowed"})
	return out
}

func (s LoginTrial) describe(p engine.Prediction) *api.TopicTested {
	out := &api.TopicTested{Allowed: p.Verdict == engine.Allow, DependsOn: conv.NonZero(p.Missing), Answers: []api.AccessAnswer{}}
	for _, step := range p.Steps {
		by, why := nameOrSetting(step.Name, "acl_nomatch"), step.Rule
		if step.ByLogin {
			by = "login"
		}
		if step.Err != nil {
			why = step.Err.Error()
		}
		out.Answers = append(out.Answers, s.answer(by, step.Verdict, why, step.Took))
	}
	if out.Parts = p.Parts.List(); out.Parts != nil {
		out.Answers = append(out.Answers, s.answer("acl_wide_filters", engine.Allow, "only these topics are delivered: "+strings.Join(out.Parts, ", "), 0))
	}
	if p.NeedsWideFilters {
		out.Answers = append(out.Answers, s.answer("acl_wide_filters", engine.Ignore, engine.WideFiltersHint, 0))
	}
	for _, part := range p.Withheld {
		out.Withheld = append(out.Withheld, part.Filter)
		out.Answers = append(out.Answers, s.answer("withheld", engine.Deny, part.Filter+" is not delivered: "+part.Rule, 0))
	}
	return out
}

func (s LoginTrial) answer(by string, v engine.Verdict, why string, took time.Duration) api.AccessAnswer {
	a := api.AccessAnswer{By: by, Answer: api.AccessAnswerAnswer(v.String()), Milliseconds: float32(took.Microseconds()) / 1000}
	if why != "" {
		why = s.Cluster.Config().Hide(why)
		a.Why = &why
	}
	return a
}

// nameOrSetting returns name, or the fallback setting that applies when no plugin decides.
func nameOrSetting(name, setting string) string {
	if name == "" {
		return setting
	}
	return name
}
