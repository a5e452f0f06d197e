package diagnosis

import (
	"fmt"
	"slices"

	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/internal/conv"
	"github.com/lacewing-mqtt/lacewing/internal/lazyregexp"
)

// addHeldJobs adds alerts for the members of share groups that have held the most messages for longHeld. They get no summary row,
// because the operator needs their client IDs. A member that is also a slow consumer gets one alert for both.
func addHeldJobs(found []api.Trouble, now *round) []api.Trouble {
	holders := ranked[*sample]{maxLen: fewClients}
	total := 0
	for i := range now.samples {
		if s := &now.samples[i]; s.jobs.age >= longHeld {
			holders.put(float64(s.jobs.count), s)
			total++
		}
	}
	for _, holder := range holders.cut() {
		s := holder.of
		i := slices.IndexFunc(found, func(t api.Trouble) bool {
			return t.Kind == api.TroubleKindSlowConsumer && conv.Deref(t.ClientId) == s.id
		})
		if i < 0 {
			i = len(found)
			found = append(found, api.Trouble{
				Kind: api.TroubleKindSlowConsumer, Severity: api.Warning, ClientId: &s.id,
				Figures: numbers{"queue": float64(s.queue), "dropped": float64(s.dropped), "drop_rate": float64(s.dropRate), "out": float64(s.out)},
			})
		} else {
			found[i].Message += " "
		}
		t := &found[i]
		t.Figures["held"] = float64(s.jobs.count)
		t.Figures["held_age"] = s.jobs.age.Seconds()
		t.Message += describeHeldJobs(s)
		if total > fewClients {
			t.Message += fmt.Sprintf(" %d members on this node have the same problem.", total)
		}
	}
	return found
}

// plainArgument matches the client IDs that are safe to paste into a shell.
var plainArgument = lazyregexp.New(`^\w[\w./:@-]*$`)

func describeHeldJobs(s *sample) string {
	argument := "CLIENTID"
	if plainArgument().MatchString(s.id) {
		argument = s.id
	}
	client := "The client"
	if s.jobs.offline {
		client = "The offline client"
	}
	return fmt.Sprintf("%s has not acknowledged %d of its share group's messages, the oldest for %.0f s. "+
		`If it will not recover, run "lacewing ctl sessions delete %s". `+
		"That passes them to the other members if they have QoS 1, and discards them if they have QoS 2.",
		client, s.jobs.count, s.jobs.age.Seconds(), argument)
}
