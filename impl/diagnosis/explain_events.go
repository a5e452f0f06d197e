package diagnosis

import (
	"cmp"
	"context"
	"slices"

	"github.com/lacewing-mqtt/lacewing/engine/topic"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/internal/conv"
)

// The state of a client does not say how it came about, so these steps of an explanation come from the event log.

// eventsOf returns a client's events of one kind from all nodes, newest first. They are only hints, so a node may be missing.
func (m *Monitor) eventsOf(ctx context.Context, id string, kind api.EventKind) (all []api.Event) {
	nodes, _ := askEvents.Ask(ctx, m.cluster, "", api.ListEventsParams{ClientId: &id, Kind: &kind})
	for _, n := range nodes {
		all = append(all, n.Value.Items...)
	}
	slices.SortStableFunc(all, func(a, b api.Event) int { return b.At.Compare(a.At) })
	return all
}

// nodeOfLastLogin returns the node that has recorded a client's latest login, or "".
func (m *Monitor) nodeOfLastLogin(ctx context.Context, id string) string {
	if all := m.eventsOf(ctx, id, api.EventKindConnected); len(all) > 0 {
		return all[0].Node
	}
	return ""
}

// refusedSubscription returns the client's latest rejected subscription that matches a topic, or else its latest one, or nil.
func (m *Monitor) refusedSubscription(ctx context.Context, id, name string) (e *api.Event, matches bool) {
	all := m.eventsOf(ctx, id, api.EventKindRefusedSubscribe)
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
func (m *Monitor) explainRefusedLogins(ctx context.Context, w *messagePath, outcome api.StepOutcome) bool {
	id := w.Message.Receiver
	refused := m.eventsOf(ctx, id, api.EventKindRefusedLogin)
	if len(refused) == 0 {
		return false
	}
	last := refused[0]
	if connected := m.eventsOf(ctx, id, api.EventKindConnected); len(connected) > 0 && connected[0].At.After(last.At) {
		return false
	}
	w.step(m, api.StepStageLogin, outcome, id, "the client's latest login was rejected at %s: %s", last.At.UTC().Format(timeLayout), cmp.Or(conv.Deref(last.Reason), "no reason was recorded")).Advice =
		sprintfPtr("test the login with the client's credentials: lacewing ctl auth test")
	return true
}

// explainAbsence explains why the receiver has no session on any node.
func (m *Monitor) explainAbsence(ctx context.Context, w *messagePath) {
	id := w.Message.Receiver
	why, advice := "no recent event names this client ID", "check the client ID, in which letter case is significant"
	const keepSession = "connect the client without clean start and with a session expiry interval that covers its offline time, then subscribe"
	if ended := m.eventsOf(ctx, id, api.EventKindSessionEnded); len(ended) > 0 {
		why = "its last session ended at " + ended[0].At.UTC().Format(timeLayout) + " (" + cmp.Or(conv.Deref(ended[0].Reason), "with the connection") + ")"
		advice = keepSession
	} else if len(m.eventsOf(ctx, id, api.EventKindDisconnected)) > 0 {
		why, advice = "its last session ended with the connection or expired", keepSession
	}
	if !m.explainRefusedLogins(ctx, w, api.StepOutcomeEnds) {
		w.step(m, api.StepStageSession, api.StepOutcomeEnds, id, "the client is not connected and has no session: %s", why).Advice = &advice
	}
}
