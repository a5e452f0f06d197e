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
)

const askRejects admin.Query[claim, bool] = "access.rejects"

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

// Run asks the authenticators and the sources of access rules about a client that does not connect.
func (s LoginTrial) Run(ctx context.Context, in api.LoginTest) api.LoginTested {
	client := engine.ClientInfo{ClientID: in.ClientId, Zone: "external"}
	if in.Username != nil {
		client.Username, client.HasUsername = *in.Username, true
	}
	audit.Target(ctx, strings.TrimSpace(client.ClientID+" "+client.Username))
	address, err := netip.ParseAddr(cmp.Or(strings.TrimSpace(conv.Deref(in.Address)), "127.0.0.1"))
	if err != nil {
		return api.LoginTested{Login: []api.AccessAnswer{s.answer("address", engine.Deny, "the address must be an IP address without a port", 0)}}
	}
	client.Peer = netip.AddrPortFrom(address, 0)
	login := engine.ConnectRequest{
		ClientID: client.ClientID, Username: client.Username, HasUsername: client.HasUsername, Peer: client.Peer, Zone: client.Zone, CleanStart: true,
	}
	if in.Password != nil {
		login.Password = []byte(*in.Password)
	}
	d, steps := s.Cluster.Engine.ExplainLogin(ctx, &login)
	out := api.LoginTested{Allowed: d.Result == engine.Allow, Superuser: d.Superuser, Login: []api.AccessAnswer{}}
	for _, step := range steps {
		out.Login = append(out.Login, s.answer(nameOrSetting(step.Name, "allow_anonymous"), step.Decision.Result, step.Decision.Why, step.Took))
	}
	if !out.Allowed {
		return out
	}
	if step, err := s.Cluster.Engine.ExplainAdmission(&client, d); err != nil {
		out.Allowed = false
		out.Login = append(out.Login, s.answer(step, engine.Deny, err.Error(), 0))
		return out
	}
	z, _ := s.Cluster.Engine.Zone(client.Zone)
	isAnonymous := steps[len(steps)-1].Name == ""
	claimant := engine.NewClaimant(client.Username, d.VerifiedNames(client.ClientID, client.Username, false), isAnonymous, z.RejectOtherUser)
	nodes, _ := askRejects.Ask(ctx, s.Cluster, "", claim{client.ClientID, *claimant}) // the response names the nodes that are missing
	if slices.ContainsFunc(nodes, func(n admin.Of[bool]) bool { return n.Value }) {
		out.Allowed = false
		out.Login = append(out.Login, s.answer("session", engine.Deny, "the client ID belongs to another user's session", 0))
		return out
	}
	if client.Mountpoint != "" {
		out.Login = append(out.Login, s.answer("mountpoint", engine.Allow, "topics get the prefix "+client.Mountpoint, 0))
	}
	if in.Topic == nil {
		return out
	}
	client.Superuser, client.Attributes = d.Superuser, d.Attributes
	out.Publish = s.refusedByZone(z.ForeseePublish(*in.Topic, 0, false, 0))
	if out.Publish == nil {
		out.Publish = s.testTopic(ctx, &client, d.Rules, engine.ActionPublish, s.Cluster.Engine.MountTopic(client.Mountpoint, *in.Topic))
	}
	out.Subscribe = s.refusedByZone(z.ForeseeSubscribe(*in.Topic))
	if out.Subscribe == nil {
		out.Subscribe = s.testFilter(ctx, &client, d.Rules, *in.Topic)
	}
	return out
}

// refusedByZone returns the verdict for a reason code that precedes the access rules, or nil if it is no failure.
func (s LoginTrial) refusedByZone(code packet.ReasonCode) *api.TopicTested {
	if !code.Failed() {
		return nil
	}
	why := fmt.Sprintf("%v: check the topic's wildcards, and the limits of the zone", code)
	return &api.TopicTested{Answers: []api.AccessAnswer{s.answer("limits", engine.Deny, why, 0)}}
}

// testFilter is testTopic for the filter of a subscription as the client sends it.
func (s LoginTrial) testFilter(ctx context.Context, c *engine.ClientInfo, own engine.Authorizer, sent string) *api.TopicTested {
	_, filter, _, _ := topic.ParseShare(sent)
	filter, _ = topic.CutLocal(filter)
	start, filter, isReplay := topic.CutReplay(filter)
	out := s.testTopic(ctx, c, own, engine.ActionSubscribe, c.Mountpoint+filter)
	if isReplay && out.Allowed {
		if replay := s.testTopic(ctx, c, own, engine.ActionReplay, engine.ReplayName(start, c.Mountpoint+filter)); !replay.Allowed {
			return replay
		}
	}
	return out
}

// testTopic checks a topic against the rules returned by the login, then against the other ACL sources.
func (s LoginTrial) testTopic(ctx context.Context, c *engine.ClientInfo, own engine.Authorizer, action engine.Action, name string) *api.TopicTested {
	out := &api.TopicTested{Answers: []api.AccessAnswer{}}
	if own != nil && !c.Superuser {
		v := s.Cluster.Engine.Evaluate(own, c, action, name)
		out.Answers = append(out.Answers, s.answer("login", v, "", 0))
		if v != engine.Ignore {
			out.Allowed = v == engine.Allow
			return out
		}
	}
	allowed, steps := s.Cluster.Engine.ExplainAccess(ctx, c, action, name)
	if n := len(steps); allowed && n > 0 && steps[n-1].Name == "" && action != engine.ActionReplay { // the engine does not know own
		steps[n-1] = s.Cluster.Engine.ExplainNoMatch(c, action, own)
		allowed = steps[n-1].Verdict == engine.Allow
	}
	out.Allowed = allowed
	for _, step := range steps {
		why := step.Rule
		if step.Err != nil {
			why = step.Err.Error()
		}
		out.Answers = append(out.Answers, s.answer(nameOrSetting(step.Name, "acl_nomatch"), step.Verdict, why, step.Took))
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
