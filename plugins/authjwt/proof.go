package authjwt

import (
	"net/url"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/risk"
)

// minSecretBytes is the size of the hash of HS256, which RFC 7518 (3.2) requires of its key.
const minSecretBytes = 32

// Proof implements engine.Prover. With auth.jwt.from = username, the username is not verified, because a token need not have one.
func (a *authJWT) Proof(string) (engine.Proof, bool) {
	advice := "Name the claim that has the device's username: lacewing ctl config set auth.jwt.verify_claims.CLAIM %u"
	switch {
	case a.checksAreOff:
		advice = "If your tokens have the configured claims, run: lacewing ctl config set auth.jwt.verify_claims on"
	case a.fromUsername:
		advice = "Name the claim that has the device's client ID: lacewing ctl config set auth.jwt.verify_claims.CLAIM %c"
	}
	return engine.Proof{Verified: engine.NamesOf(a.bindsTo("%u"), a.bindsTo("%c")), Advice: advice}, true
}

// Risks implements risk.Source.
func (a *authJWT) Risks() (all []risk.Risk) {
	if !a.bindsToClient() {
		all = append(all, risk.UnboundToken.At("auth.jwt.verify_claims.CLAIM"))
	}
	if a.secret != nil && len(a.secret) < minSecretBytes {
		all = append(all, risk.ShortSecret.At("auth.jwt.secret"))
	}
	return append(all, a.keySetRisks...)
}

// findKeySetRisks returns the ways in which another server could pose as that of the key set.
func findKeySetRisks(cfg *config.Config) []risk.Risk {
	const key = "auth.jwt.jwks"
	switch u, err := url.Parse(cfg.String(key)); {
	case err != nil: // the plugin does not start
	case risk.IsInClear(u):
		return []risk.Risk{risk.KeySetInClear.At(key)}
	case u.Scheme == "https" && cfg.String(key+".ssl.verify") != "verify_peer":
		return []risk.Risk{risk.UnverifiedKeySet.At(key + ".ssl.verify")}
	}
	return nil
}
