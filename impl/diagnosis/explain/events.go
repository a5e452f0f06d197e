package explain

import (
	"cmp"
	"context"
	"slices"

	"github.com/lacewing-mqtt/lacewing/engine/topic"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/internal/conv"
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

// explainRefusedLogins adds a step, and reports true, if the receiver's latest attempt to connect was rejected.
func (x *Explainer) explainRefusedLogins(ctx context.Context, w *messagePath, outcome api.StepOutcome) bool {
	id := w.Message.Receiver
	refused := x.o.Events.OfClient(ctx, id, api.EventKindRefusedLogin)
	if len(refused) == 0 {
		return false
	}
	last := refused[0]
	at, why := last.At.UTC().Format(timeLayout), cmp.Or(conv.Deref(last.Reason), "no reason was recorded")
	switch connected := x.o.Events.OfClient(ctx, id, api.EventKindConnected); {
	case len(connected) == 0:
	case connected[0].At.After(last.At):
		return false
	case conv.Deref(connected[0].Username) != conv.Deref(last.Username): // it may have been anybody
		w.step(x, api.StepStageLogin, api.StepOutcomeNote, id, "a login with this client ID but another username was rejected at %s: %s", at, why)
		return false
	}
	w.step(x, api.StepStageLogin, outcome, id, "the client's latest login was rejected at %s: %s", at, why).Advice =
		new("test the login with the client's credentials: lacewing ctl auth test")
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
	if !x.explainRefusedLogins(ctx, w, api.StepOutcomeEnds) {
		w.step(x, api.StepStageSession, api.StepOutcomeEnds, id, "the client is not connected and has no session: %s", why).Advice = &advice
	}
}
