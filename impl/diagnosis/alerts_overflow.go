package diagnosis

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/lacewing-mqtt/lacewing/engine"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/internal/conv"
	"github.com/lacewing-mqtt/lacewing/internal/loglimit"
)

// addOverflowAlerts adds the alerts about acknowledged messages that were dropped. Samples would miss a short burst, and a session
// that has ended. A sampled alert about the same queue is extended, so that it keeps its metrics.
func (m *Monitor) addOverflowAlerts(alerts []api.Trouble) []api.Trouble {
	for _, t := range describeOverflows(m.o.Engine.Overflows()) {
		t.Kind, t.Severity, t.Node = api.TroubleKindQueueFull, api.Warning, &m.o.Node
		i := slices.IndexFunc(alerts, func(x api.Trouble) bool { return keyOf(&x) == keyOf(&t) })
		if i < 0 {
			alerts = append(alerts, t)
			continue
		}
		t.Message = alerts[i].Message + " " + t.Message
		for name, value := range alerts[i].Figures {
			t.Figures[name] = max(t.Figures[name], value)
		}
		alerts[i] = t
	}
	return alerts
}

// describeOverflows returns one alert for each client, or a summary that names the client with the most drops.
func describeOverflows(all []engine.Overflow) (found []api.Trouble) {
	if len(all) > fewClients {
		return []api.Trouble{summarizeOverflows(all)}
	}
	for _, x := range all {
		found = append(found, api.Trouble{
			ClientId: conv.NonZero(x.ClientID), Since: x.First.UTC(), Figures: numbers{"lost": float64(x.Dropped)},
			Message: fmt.Sprintf("The client's queue reached %s, and dropped %s.", x.Limit, countAcknowledged(x.Dropped)) + explainWindow(x.FixedWindow),
		})
	}
	return found
}

func summarizeOverflows(all []engine.Overflow) api.Trouble {
	since, lost, clients := all[0].First, int64(0), fmt.Sprint(len(all))
	for _, x := range all {
		lost += x.Dropped
		if x.First.Before(since) {
			since = x.First
		}
	}
	if all[0].ClientID == "" {
		all = all[1:]
		clients = fmt.Sprint("more than ", len(all))
	}
	worst := slices.MaxFunc(all, compareDropped)
	return api.Trouble{
		Since: since.UTC(), Figures: numbers{"lost": float64(lost), "clients": float64(len(all))},
		Message: fmt.Sprintf("The queues of %s clients dropped %s. The client %q lost the most (%d) when its queue reached %s.",
			clients, countAcknowledged(lost), worst.ClientID, worst.Dropped, worst.Limit) + explainWindow(worst.FixedWindow),
	}
}

func compareDropped(a, b engine.Overflow) int { return cmp.Compare(a.Dropped, b.Dropped) }

func countAcknowledged(n int64) string {
	if n == 1 {
		return "1 acknowledged message"
	}
	return fmt.Sprintf("%d acknowledged messages", n)
}

// explainWindow returns a sentence to append about [engine.Vitals.FixedWindow], if that is set.
func explainWindow(fixed string) string {
	if fixed == "" {
		return ""
	}
	return " Its in-flight window is full, and is fixed by " + fixed + "."
}

// logOverflows logs the messages that were dropped since the last round, for the few clients that lost the most.
func (m *Monitor) logOverflows() {
	var news []engine.Overflow
	logged := map[string]int64{}
	for _, x := range m.o.Engine.Overflows() {
		logged[x.ClientID] = x.Dropped
		if before := m.loggedDrops[x.ClientID]; before <= x.Dropped { // otherwise the count has expired and begun again
			x.Dropped -= before
		}
		if x.Dropped > 0 {
			news = append(news, x)
		}
	}
	m.loggedDrops = logged
	slices.SortFunc(news, compareDropped)
	suppressed := max(len(news)-fewClients, 0)
	for _, x := range news[suppressed:] {
		m.o.Logger.Warn("queue full: dropped acknowledged messages", "clientid", x.ClientID, "messages", x.Dropped, "limit", x.Limit, loglimit.Key, suppressed)
		suppressed = 0
	}
}
