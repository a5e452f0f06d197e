package explain

import (
	"context"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/internal/tenantname"
)

// The zone and the login of a publisher come from its session, or else from the event of its last login. If neither remains, no default
// is filled in: the explanation has a verdict only if every possible login gets the same one.

// ownPublish explains the steps up to routing for a publisher on this node.
func (x *Explainer) ownPublish(ctx context.Context, q publishQuery) (messagePath, error) {
	id, username := *q.Question.Publisher, q.Question.Username
	if p := x.predictKnownLogin(id, username); p != nil {
		return x.explainPublish(ctx, q.Message, p, true), nil
	}
	logins, missing := x.listPossibleLogins(ctx, id, username)
	var paths []messagePath
	for _, c := range logins {
		paths = append(paths, x.explainPublish(ctx, q.Message, x.o.Engine.PredictClient(c, missing), false))
	}
	differs := func(w messagePath) bool {
		return w.Ended != paths[0].Ended || w.Sure != paths[0].Sure || w.Message != paths[0].Message
	}
	if !slices.ContainsFunc(paths, differs) {
		return paths[0], nil
	}
	var cases []string
	for i, c := range logins {
		where := "in zone " + c.Zone
		if c.UnverifiedUsername {
			where += " with an unverified username"
		}
		cases = append(cases, where+", "+paths[i].summarize())
	}
	w := messagePath{Message: q.Message}
	w.step(x, api.StepStageLogin, api.StepOutcomeUnsure, id, "the client has no session and no recent login, so its zone and its login are unknown: %s", strings.Join(cases, "; ")).Advice =
		new("test it on its listener: lacewing ctl auth test --listener NAME")
	return w, nil
}

// predictKnownLogin returns a predictor for the present or the last login of a client, or nil. A username selects only a login with that name.
func (x *Explainer) predictKnownLogin(id string, username *string) *engine.Predictor {
	e := x.o.Engine
	if p := e.PredictSession(id); p != nil {
		_, isConnected := e.Client(id)
		if c, _ := p.Client(); isConnected || username == nil || c.HasUsername && c.Username == *username {
			return p
		}
	}
	last, isRecorded := x.o.Events.LastLogin(id)
	if !isRecorded || username != nil && *username != last.Username {
		return nil
	}
	c := engine.ClientInfo{ClientID: id, Username: last.Username, HasUsername: last.Username != "", Peer: last.Peer, Tenant: x.tenantOf(id)}
	last.Facts.ApplyTo(&c)
	if last.Facts.IsPartial {
		return e.PredictClient(c, engine.FactLogin)
	}
	return e.PredictClient(c, 0)
}

// listPossibleLogins describes a client once for each way in which the node's listeners could admit it, at least once. missing applies to all.
func (x *Explainer) listPossibleLogins(ctx context.Context, id string, username *string) (all []engine.ClientInfo, missing engine.Facts) {
	e := x.o.Engine
	c, missing := engine.ClientInfo{ClientID: id, Tenant: x.tenantOf(id)}, engine.FactUsername|engine.FactAddress|engine.FactLogin
	if username != nil {
		c.Username, c.HasUsername, missing = *username, true, missing&^engine.FactUsername
	}
	add := func(c engine.ClientInfo) {
		isSame := func(o engine.ClientInfo) bool {
			return o.Zone == c.Zone && o.Mountpoint == c.Mountpoint && o.UnverifiedUsername == c.UnverifiedUsername
		}
		if !slices.ContainsFunc(all, isSame) {
			all = append(all, c)
		}
	}
	sent := c.OwnNames()
	assumed := engine.Probe{ClientID: sent.ClientID, Username: sent.Username, Assume: &engine.Decision{Result: engine.Allow, Tenant: c.Tenant}}
	for _, info := range e.Listeners() {
		l := e.Listener(info.Protocol, info.Name)
		if l == nil || info.ForOperators {
			continue
		}
		r := engine.ProbeLogin(ctx, l, assumed)
		if r.Code.Failed() || r.Client.Tenant != c.Tenant {
			continue
		}
		c.Zone, c.Mountpoint, c.UnverifiedUsername = r.Client.Zone, r.Client.Mountpoint, false
		add(c)
		if c.HasUsername && c.Tenant == "" && e.HasLogins() {
			c.UnverifiedUsername = true
			add(c)
		}
	}
	if len(all) == 0 { // a listener that is opened without further settings would have these
		c.Zone = engine.DefaultZoneName
		if c.Tenant != "" {
			c.Mountpoint = topic.TenantPrefix + c.Tenant + "/"
		}
		add(c)
	}
	return all, missing
}

// tenantOf returns the tenant whose prefix a client ID has, or "".
func (x *Explainer) tenantOf(id string) string {
	if tenant := tenantname.Prefix(id); x.o.Engine.HasTenant(tenant) {
		return tenant
	}
	return ""
}
