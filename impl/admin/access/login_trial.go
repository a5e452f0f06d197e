package access

import (
	"context"
	"net/netip"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
	api "github.com/lacewing-mqtt/lacewing/gen/node"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
)

// LoginTrial tests logins on the local node of a cluster.
type LoginTrial struct{ Cluster *admin.Cluster }

// Run asks the authenticators and the sources of access rules about a client that does not connect.
func (s LoginTrial) Run(ctx context.Context, in api.LoginTest) api.LoginTested {
	client := engine.ClientInfo{ClientID: in.ClientId, Zone: "external"}
	if in.Username != nil {
		client.Username, client.HasUsername = *in.Username, true
	}
	address := netip.AddrFrom4([4]byte{127, 0, 0, 1})
	if in.Address != nil {
		if a, err := netip.ParseAddr(*in.Address); err == nil {
			address = a
		}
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
	if client.Mountpoint != "" {
		out.Login = append(out.Login, s.answer("mountpoint", engine.Allow, "topics get the prefix "+client.Mountpoint, 0))
	}
	if in.Topic == nil {
		return out
	}
	client.Superuser, client.Attributes = d.Superuser, d.Attributes
	client.FoldUsername, client.FoldClientID = d.Folds()
	out.Publish = s.testTopic(ctx, &client, d.Rules, engine.ActionPublish, s.Cluster.Engine.MountTopic(client.Mountpoint, *in.Topic))
	filter := *in.Topic
	if _, rest, _, ok := topic.ParseShare(filter); ok {
		filter = rest
	}
	filter, _ = topic.CutLocal(filter)
	start, filter, isReplay := topic.CutReplay(filter)
	out.Subscribe = s.testTopic(ctx, &client, d.Rules, engine.ActionSubscribe, client.Mountpoint+filter)
	if isReplay && out.Subscribe.Allowed {
		if replay := s.testTopic(ctx, &client, d.Rules, engine.ActionReplay, engine.ReplayName(start, client.Mountpoint+filter)); !replay.Allowed {
			out.Subscribe = replay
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
