package mosquitto

import (
	"strings"

	"github.com/lacewing-mqtt/lacewing/config"
)

// DefaultUser is the system user of a mosquitto that starts as root, unless its configuration names another.
const DefaultUser = "mosquitto"

// keepImplicitRestrictions sets the keys for what mosquitto enforces without an option.
func (r *reader) keepImplicitRestrictions() {
	set := r.inv.Settings
	set[config.MatchDollarKey] = "off"
	for key, value := range set {
		if listener, found := strings.CutSuffix(key, ".peer_cert_as_username"); found && value == "cn" {
			set[listener+".peer_cert_first_cn"] = "on"
		}
	}
	for key := range r.inv.Files {
		if listener, found := strings.CutSuffix(key, ".crlfile"); found {
			set[listener+".require_current_crl"] = "on"
		}
	}
}
