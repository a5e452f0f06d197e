package upgrade

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/config"
)

// reassignedLoss is the word of compat.accept_losses that answers checkReassignedOptions.
const reassignedLoss = "listener_options"

// checkReassignedOptions prevents the start if release 0.12.0 gave an option of a mosquitto.conf to another listener than mosquitto does.
func checkReassignedOptions(a Access) error {
	m := a.Config.Mosquitto()
	if m == nil || len(m.Reassigned) == 0 || slices.Contains(a.Config.List(config.AcceptLossesKey), reassignedLoss) {
		return nil
	}
	return fmt.Errorf("the options at %s now apply to the default listener, as in mosquitto, so another listener can lose them and a new port can open. "+
		"Move each below the line of its listener, in the same file. If they are meant for the default listener, add %s to LACEWING_COMPAT__ACCEPT_LOSSES",
		strings.Join(m.Reassigned, ", "), reassignedLoss)
}

// checkNarrowedListeners prevents the start if a listener of a mosquitto.conf now refuses a whole kind of client that release 0.12.0 served,
// or opens another address.
func checkNarrowedListeners(a Access) (err error) {
	if a.Config.Mosquitto() == nil {
		return nil
	}
	translated := a.Config.TranslatedValues()
	isTranslated := func(key string) bool {
		return slices.ContainsFunc(translated, func(v config.Value) bool { return v.Key == key })
	}
	ask := func(key, clients string) {
		if isTranslated(key) {
			err = errors.Join(err, fmt.Errorf("the listener now refuses %s, as mosquitto does. Set %s=on to confirm that, or off to keep serving them", clients, variableOf(key)))
		}
	}
	for _, l := range a.Config.Listeners() {
		if l.IPv6Only {
			ask(l.Key()+".ipv6_only", "IPv4 clients on "+l.Address)
		}
		if l.RequireUsername && !l.PeerCertLogin && a.Config.Zone(l.Zone).Anonymous == config.AllAnonymous {
			ask(l.Key()+".require_username", "clients without a username on "+l.Address)
		}
		if slices.Contains(a.Config.Mosquitto().FurtherAddresses, l.Key()) && isTranslated(l.Key()) {
			err = errors.Join(err, fmt.Errorf("a listener with a host name now also serves %[1]s, as in mosquitto. Set %[2]s=%[1]s to confirm that, or off to keep it closed",
				l.Address, variableOf(l.Key())))
		}
	}
	for _, zone := range a.Config.Zones() {
		if key := "zone." + zone + ".max_keepalive"; isTranslated(key) && a.Config.Int(key) > 0 {
			err = errors.Join(err, fmt.Errorf("max_keepalive now refuses MQTT 3 clients with a longer keep-alive or with none, as in mosquitto. "+
				"Set %s=%d to confirm that, or 0 to keep serving them", variableOf(key), a.Config.Int(key)))
		}
	}
	return err
}
