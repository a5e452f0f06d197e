package explain

import (
	"cmp"
	"context"
	"slices"

	"github.com/lacewing-mqtt/lacewing/engine/topic"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/internal/conv"
	"github.com/lacewing-mqtt/lacewing/internal/tenantname"
)

// The state of a client does not say how it came about, so these steps of an explanation come from the event log.

// nodeOfLastLogin returns the node that has recorded a client's latest login, or "".
func (x *Explainer) nodeOfLastLogin(ctx context.Context, id string) string {
	if all := x.o.Events.OfClient(ctx, id, api.EventKindConnected); len(all) > 0 {
		return all[0].Node
	}
	return ""
}

// refusedSubscription returns the client's latest rejected subscription that matches a topic, or else its latest one, or nil.
func (x *Explainer) refusedSubscription(ctx context.Context, id, name string) (e *api.Event, matches bool) {
	all := x.o.Events.OfClient(ctx, id, api.EventKindRefusedSubscribe)
	if len(all) == 0 {
		return nil, false
	}
	i := slices.IndexFunc(all, func(e api.Event) bool {
		_, bare, _, ok := topic.ParseShare(conv.Deref(e.Topic))
		return ok && topic.Match(bare, name)
	})
	return &all[max(i, 0)], i >= 0
}

// latestClientOf returns the client ID of a user's latest login, or "".
func (x *Explainer) latestClientOf(ctx context.Context, username string) string {
	if all := x.o.Events.OfUser(ctx, username, api.EventKindConnected); len(all) > 0 {
		return all[0].ClientId
	}
	return ""
}

// loginName selects the logins of a client, or those of a user if id is empty. username is nil if it is unknown.
type loginName struct {
	id       string
	username *string
}

// listLoginEvents returns the events of one kind, newest first.
func (x *Explainer) listLoginEvents(ctx context.Context, who loginName, kind api.EventKind) []api.Event {
	if who.id == "" {
		return x.o.Events.OfUser(ctx, *who.username, kind)
	}
	all := x.o.Events.OfClient(ctx, who.id, kind)
	if tenant := x.tenantOf(who.id); tenant != "" && kind == api.EventKindRefusedLogin { // only a successful login adds the prefix
		all = append(all, slices.DeleteFunc(x.o.Events.OfClient(ctx, tenantname.Trim(tenant, who.id), kind), func(e api.Event) bool {
			return tenantname.Prefix(conv.Deref(e.Username)) != tenant
		})...)
		slices.SortStableFunc(all, func(a, b api.Event) int { return b.At.Compare(a.At) })
	}
	return all
}

// explainRefusedLogins adds a step, and reports true, if the latest attempt of a client or a user to connect was rejected.
func (x *Explainer) explainRefusedLogins(ctx context.Context, w *messagePath, who loginName, outcome api.StepOutcome) bool {
	refused := x.listLoginEvents(ctx, who, api.EventKindRefusedLogin)
	if len(refused) == 0 {
		return false
	}
	if connected := x.listLoginEvents(ctx, who, api.EventKindConnected); len(connected) > 0 {
		who.username = cmp.Or(who.username, new(conv.Deref(connected[0].Username)))
		if refused = slices.DeleteFunc(refused, func(e api.Event) bool { return e.At.Before(connected[0].At) }); len(refused) == 0 {
			return false
		}
	}
	i := slices.IndexFunc(refused, func(e api.Event) bool { return who.username == nil || conv.Deref(e.Username) == *who.username })
	last := refused[max(i, 0)]
	at, why := last.At.UTC().Format(timeLayout), cmp.Or(conv.Deref(last.Reason), "no reason was recorded")
	if i < 0 { // it may have been anybody
		w.step(x, api.StepStageLogin, api.StepOutcomeNote, who.id, "a login with this client ID but another username was rejected at %s: %s", at, why)
		return false
	}
	whose := "client"
	if who.id == "" {
		whose = "user"
	}
	s := w.step(x, api.StepStageLogin, outcome, cmp.Or(who.id, last.ClientId), "the %s's latest login was rejected at %s: %s", whose, at, why)
	s.Node, s.Advice = &last.Node, new("test the login with the client's credentials: lacewing ctl auth test; this step remains until a login has succeeded")
	return true
}

// explainAbsence explains why the receiver has no session on any node.
func (x *Explainer) explainAbsence(ctx context.Context, w *messagePath) {
	id := w.Message.Receiver
	why, advice := "no recent event names this client ID", "check the client ID, in which letter case is significant"
	const keepSession = "connect the client without clean start and with a session expiry interval that covers its offline time, then subscribe"
	if ended := x.o.Events.OfClient(ctx, id, api.EventKindSessionEnded); len(ended) > 0 {
		why = "its last session ended at " + ended[0].At.UTC().Format(timeLayout) + " (" + cmp.Or(conv.Deref(ended[0].Reason), "with the connection") + ")"
		advice = keepSession
	} else if len(x.o.Events.OfClient(ctx, id, api.EventKindDisconnected)) > 0 {
		why, advice = "its last session ended with the connection or expired", keepSession
	}
	if !x.explainRefusedLogins(ctx, w, loginName{id: id}, api.StepOutcomeEnds) {
		w.step(x, api.StepStageSession, api.StepOutcomeEnds, id, "the client is not connected and has no session: %s", why).Advice = &advice
	}
}
