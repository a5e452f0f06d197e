// Package authjwt is the plugin that authenticates clients by a JSON Web Token (JWT). The token
// determines whether a client may connect, for how long, and with which access rules.
package authjwt

import (
	"context"
	"crypto"
	"encoding/base64"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/risk"
	"github.com/lacewing-mqtt/lacewing/internal/tenantname"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/backend"
)

const name = "auth_jwt"

var errNoKey = errors.New("auth_jwt has no key, so it accepts no token: set auth.jwt.secret, auth.jwt.pubkey or auth.jwt.jwks")

// Descriptor describes the plugin.
func Descriptor() plugins.Descriptor {
	return plugins.Descriptor{
		Name:        name,
		Description: "EMQ X Authentication with JWT",
		Keys:        keys(),
		New:         func() plugins.Plugin { return &authJWT{now: time.Now, fetchGap: minFetchGap} },
		ServerKeys:  []string{"auth.jwt.jwks"},
	}
}

type authJWT struct {
	now      func() time.Time
	fetchGap time.Duration // see minFetchGap
	log      *slog.Logger

	secret        []byte           // nil: none
	lacksKey      bool             // no token can be valid
	local         crypto.PublicKey // from auth.jwt.pubkey; nil: none
	set           *keySet          // nil: none
	keySetRisks   []risk.Risk
	fromUsername  bool
	aclClaim      string
	tenantClaim   string
	anonymous     backend.Anonymous
	emqx5         bool // see backend.FormatKey
	outlivesToken bool // auth.jwt.disconnect_after_expire is off

	checks        []check
	checksAreOff  bool // claims are configured, and auth.jwt.verify_claims is off
	lacksAudience bool // there are public keys and no audience

	remove []func()
}

// Start implements plugins.Plugin.
func (a *authJWT) Start(_ context.Context, env plugins.Env) error {
	if err := a.configure(env.Config); err != nil {
		return err
	}
	a.log = backend.LimitedLogger(env.Logger, env.Config)
	risk.LogAll(env.Logger, a.Risks())
	if address := env.Config.String("auth.jwt.jwks"); address != "" {
		var err error
		if a.set, err = watchKeys(env.Config, address, a.now, a.fetchGap); err != nil {
			return err
		}
	}
	a.remove = []func(){env.Engine.AddAuthenticator(name, 0, a)}
	if !a.emqx5 { // with the method, a client could choose a username although the token should be its username
		a.remove = append(a.remove, env.Engine.AddAuthMethod(method, a))
	}
	return nil
}

func (a *authJWT) configure(cfg *config.Config) error {
	if s := cfg.Secret("auth.jwt.secret").Reveal(); s != "" {
		a.secret = []byte(s)
		if cfg.Bool("auth.jwt.secret_base64_encoded") {
			var err error
			if a.secret, err = base64.StdEncoding.DecodeString(strings.Join(strings.Fields(s), "")); err != nil || len(a.secret) == 0 {
				return errors.New("auth.jwt.secret is not valid Base64: correct it, or turn auth.jwt.secret_base64_encoded off")
			}
		}
	}
	if file := cfg.Path("auth.jwt.pubkey"); file != "" {
		text, err := os.ReadFile(file)
		if err != nil {
			return fmt.Errorf("auth.jwt.pubkey: %w", err)
		}
		if a.local, err = readPEM(text); err != nil {
			return fmt.Errorf("auth.jwt.pubkey: %s: %w", file, err)
		}
	}
	a.lacksKey = a.secret == nil && a.local == nil && cfg.String("auth.jwt.jwks") == ""
	a.keySetRisks = findKeySetRisks(cfg)
	a.fromUsername = cfg.String("auth.jwt.from") == "username"
	a.aclClaim, a.tenantClaim = cfg.String("auth.jwt.acl_claim_name"), cfg.String("auth.jwt.tenant_claim")
	a.emqx5, a.anonymous = backend.IsEMQX5(cfg, "auth.jwt"), backend.AnonymousPolicy(cfg, "auth.jwt")
	a.outlivesToken = !cfg.Bool("auth.jwt.disconnect_after_expire")
	return a.readChecks(cfg)
}

// Stop implements plugins.Plugin.
func (a *authJWT) Stop(context.Context) error {
	for _, remove := range a.remove {
		remove()
	}
	if a.set != nil {
		a.set.stop()
	}
	return nil
}

// Login implements plugins.Account, for the credentials in the URL of the key set.
func (a *authJWT) Login() plugins.Login {
	if a.set == nil {
		return plugins.Login{}
	}
	return a.set.server.Login()
}

// Health implements plugins.Health.
func (a *authJWT) Health() []plugins.Outage {
	switch {
	case a.lacksKey:
		return []plugins.Outage{{What: "auth.jwt.secret", Message: "auth.jwt.secret is not set", Missing: true, Why: errNoKey}}
	case a.set == nil:
		return a.checkAlerts()
	}
	return append(a.set.health(), a.checkAlerts()...)
}

// Owner implements engine.OwnedMethod.
func (a *authJWT) Owner() string { return name }

// Blocking implements engine.Blocking: a key may have to be fetched.
func (a *authJWT) Blocking() bool { return a.set != nil }

// Screen implements engine.Screener: only a client whose token has an unknown key waits for the key set.
func (a *authJWT) Screen(r *engine.ConnectRequest) (engine.Decision, bool) {
	text, ok := a.tokenOf(r)
	if !ok {
		if a.emqx5 {
			return engine.Decision{Why: "the client has no token"}, true
		}
		if a.anonymous.Ignores(r) {
			return engine.Decision{Why: "the client has neither a username nor a token"}, true
		}
		return engine.Decision{Result: engine.Deny, Code: packet.BadUserNameOrPassword, Why: "the client has no token"}, true
	}
	return a.checkToken(text, r)
}

// Authenticate implements engine.Authenticator.
func (a *authJWT) Authenticate(ctx context.Context, r *engine.ConnectRequest) engine.Decision {
	d, known := a.Screen(r)
	if !known {
		text, _ := a.tokenOf(r)
		d = a.fetchAndCheck(ctx, text, r)
	}
	return d
}

func (a *authJWT) tokenOf(r *engine.ConnectRequest) (string, bool) {
	if a.fromUsername {
		return tenantname.Trim(r.Tenant, r.Username), r.Username != ""
	}
	return string(r.Password), len(r.Password) > 0
}

// checkToken decides about a token with the known keys. known is false if the key set must be fetched first.
func (a *authJWT) checkToken(text string, r *engine.ConnectRequest) (d engine.Decision, known bool) {
	t, ok := parse(text)
	if !ok {
		return engine.Decision{Result: engine.Ignore, Why: "the credential is not a JWT"}, true
	}
	if a.lacksKey {
		return a.unverified(errNoKey), true
	}
	switch err := a.verify(t); {
	case errors.Is(err, errUnknownKey):
		return engine.Decision{}, false
	case err != nil:
		return a.unverified(err), true
	}
	return a.checkVerified(t, r), true
}

// fetchAndCheck fetches the key set and then decides about a token.
func (a *authJWT) fetchAndCheck(ctx context.Context, text string, r *engine.ConnectRequest) engine.Decision {
	if err := a.set.awaitFetch(ctx); err != nil {
		return backend.Unavailable("the key set could not be fetched")
	}
	d, known := a.checkToken(text, r)
	if !known {
		return a.unverified(errors.New("no key of the key set verifies the token"))
	}
	return d
}

// unverified returns the decision about a token that none of the keys has signed. In EMQX 5, it may be meant for another authenticator.
func (a *authJWT) unverified(err error) engine.Decision {
	if a.emqx5 {
		return engine.Decision{Result: engine.Ignore, Why: err.Error()}
	}
	return refused(err)
}

func refused(err error) engine.Decision {
	return engine.Decision{Result: engine.Deny, Code: packet.NotAuthorized, Why: err.Error()}
}

var (
	_ plugins.Plugin       = (*authJWT)(nil)
	_ plugins.Health       = (*authJWT)(nil)
	_ engine.Authenticator = (*authJWT)(nil)
	_ engine.Blocking      = (*authJWT)(nil)
	_ engine.Screener      = (*authJWT)(nil)
	_ engine.AuthMethod    = (*authJWT)(nil)
)
