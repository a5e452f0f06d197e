package mosquitto

import (
	"fmt"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/cli/migrate/inventory"
	"github.com/lacewing-mqtt/lacewing/config"
)

// This file decides which rows of the inventory stop a start, and which are only listed.

// DatabaseLoss is how compat.accept_losses names the stored data that cannot be taken over.
const DatabaseLoss = "database"

// flags are the boolean options that decide about access. mosquitto does not start if one has another value than true or false.
var flags = strings.Fields(`allow_anonymous listener_allow_anonymous per_listener_settings require_certificate use_identity_as_username
	use_subject_as_username use_username_as_clientid allow_zero_length_clientid proxy_protocol_v2_require_tls retain_available persistence`)

// checkOptions adds a fault for each mistake that could leave the node more open than its operator has intended.
func (r *reader) checkOptions() {
	for _, o := range r.conf.options {
		switch word, _ := cutWord(o.value); {
		case slices.Contains(flags, o.name) && o.value != "" && !slices.Contains([]string{"true", "false", "1", "0"}, word):
			r.fault(o.place, o.name, "expected true or false")
		case !o.used && o.value != "" && (o.name == "password_file" || o.name == "acl_file"):
			r.fault(o.place, o.name, "belongs to no listener; with per_listener_settings true, it must follow a listener line")
		}
	}
}

func (r *reader) fault(place, name, reason string) {
	r.start.Faults = append(r.start.Faults, &config.Fault{Source: place, Key: printable(name), Reason: printable(reason)})
}

// printable replaces the control characters of a text from mosquitto's files.
func printable(s string) string {
	return strings.Map(func(c rune) rune {
		if c < ' ' {
			return '?'
		}
		return c
	}, s)
}

// collectRows turns the rows that say that something is missing or open into faults, unless the operator has accepted them, and the
// differences of stated options into notices.
func (r *reader) collectRows() {
	r.checkOptions()
	s := r.start
	accepted, lost := s.own.List(config.AcceptLossesKey), []string{}
	for _, row := range r.inv.Rows {
		place := r.placeOf(row.Name)
		isSQLite := strings.HasPrefix(row.Name, "mosquitto_persist_sqlite")
		isStored := slices.Contains(storedKinds, row.Kind) || row.Kind == inventory.Other
		loss := "" // users, rules and certificates cannot be given up
		switch {
		case isStored:
			loss = DatabaseLoss
		case row.Open, row.Kind == inventory.Settings && !r.conf.partial:
			loss = config.LossName(row.Name)
		}
		name := strings.TrimPrefix(place+": ", ": ") + row.Name
		switch isLost := row.Missing || row.Open || row.IsMistake; {
		case isSQLite && s.hasImported, row.Name == allRules && len(s.Faults) > 0:
		case isLost && slices.Contains(accepted, loss) && loss != "":
			s.Notices = append(s.Notices, printable(name+": accepted loss: "+row.Why))
		case isLost:
			r.fault(place, row.Name, row.Why)
			lost = append(lost, loss)
		case row.Result == inventory.Whole, row.Kind == inventory.Certificates && row.Result == inventory.Changed, strings.HasPrefix(row.Why, "not needed"):
		case isStored && row.Result == inventory.Left && row.Count > 0:
			s.Notices = append(s.Notices, printable(fmt.Sprintf("%s: not taken over (%s: %d): %s", name, row.Kind, row.Count, row.Why)))
		case !isStored && (place != "" || row.Name == "listener" || row.Count > 0 && row.Kind != inventory.Settings || row.Result == inventory.Left):
			s.Notices = append(s.Notices, printable(name+": "+row.Why))
		}
	}
	if len(lost) > 0 && !slices.Contains(lost, "") {
		r.fault("", "", "to start without these, set LACEWING_COMPAT__ACCEPT_LOSSES="+strings.Join(slices.Compact(slices.Sorted(slices.Values(append(lost, accepted...)))), ","))
	}
}
