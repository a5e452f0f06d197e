package backend

import "github.com/lacewing-mqtt/lacewing/engine"

// VerifiedBy returns engine.Decision.Verified for a login whose credentials a server finds by the placeholders that uses reports.
func VerifiedBy(uses func(placeholder string) bool) engine.Names {
	return engine.NamesOf(false, uses("%c") && !uses("%u"))
}

// LookupProof returns what a login proves if a server finds the credentials by the placeholders that the setting key uses. A server
// that gets both names may check only one of them.
func LookupProof(key string, uses func(placeholder string) bool) engine.Proof {
	names := engine.NamesOf(uses("%u"), uses("%c"))
	if names == engine.BothNames {
		return engine.Proof{Uncertain: names, AtLeastOne: true, Advice: "In " + key + ", use only the name that the server verifies."}
	}
	return engine.Proof{Verified: names, Advice: "Use the username (%u) in " + key + "."}
}
