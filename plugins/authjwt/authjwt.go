// Package authjwt is the plugin that lets clients in whose password is a JSON web token. The
// token says who may come, for how long, and what they may do.
package authjwt

import (
	"context"
	"crypto"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/backend"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/placeholder"
)

const name = "auth_jwt"

// Descriptor describes the plugin.
func Descriptor() plugins.Descriptor {
	return plugins.Descriptor{
		Name: name,
		V2:   plugins.Listing{Version: "2.3", Description: "Authentication with jwt"},
		V3:   plugins.Listing{Version: "3.0", Description: "EMQ X Authentication with JWT"},
		Keys: keys(),
		New:  func() plugins.Plugin { return &authJWT{now: time.Now} },
	}
}

func keys() []config.Key {
	forSet := backend.TLSKeys(name, "auth.jwt.jwks.ssl")
	for i := range forSet {
		if k := &forSet[i]; k.Name == "auth.jwt.jwks.ssl.verify" { // who can change the keys can let anybody in
			k.Default = "verify_peer"
			k.Doc = "verify_peer checks the server's certificate and that it is made for its name; verify_none takes any, so that somebody between may change the keys, and then make tokens."
		}
	}
	return append([]config.Key{
		{
			Name: "auth.jwt.secret", Type: config.SecretT, Default: "emqxsecret", Compat: map[config.Release]string{config.Release2: "emqsecret"}, Sole: true, Plugin: name,
			Doc: "Secret that tokens with HS256, HS384 or HS512 are signed with. The default is that of EMQ's file, which everybody knows; it holds only while no key of auth.jwt is set.",
		},
		{
			Name: "auth.jwt.pubkey", Type: config.String, Plugin: name,
			Doc: "File with a public key or a certificate, PEM, for tokens with RS, PS or ES and 256, 384 or 512, or EdDSA.",
		},
		{
			Name: "auth.jwt.jwks", Type: config.String, Plugin: name,
			Doc: "Address of a JSON web key set, such as https://login.example.com/certs: public keys for the same tokens.",
		},
		{
			Name: "auth.jwt.jwks.refresh_interval", Type: config.Duration, Default: "5m", Min: 1000, Plugin: name,
			Doc: "How often the key set is read. A token with a key that is not known has it read at once.",
		},
		{
			Name: "auth.jwt.from", Type: config.Enum, Enum: []string{"password", "username"}, Default: "password", Plugin: name,
			Doc: "The field of CONNECT that has the token. A client whose user name is a token gets that of the claim username or sub, or else its client id.",
		},
		{
			Name: "auth.jwt.verify_claims", Type: config.Flag, Default: "off", Plugin: name,
			Doc: "Whether the claims are checked that auth.jwt.verify_claims.$claim names. Without it every good token fits every user name and client id.",
		},
		{
			Name: "auth.jwt.verify_claims.$claim", Type: config.String, Plugin: name,
			Doc: "What this claim of a token has to be, or has to have in its list. %u is the user name of the client, %c its client id.",
		},
		{
			Name: "auth.jwt.acl_claim_name", Type: config.String, Default: "acl", Plugin: name,
			Doc: "The claim that has access rules.",
		},
		backend.AnonymousKey(name, "auth.jwt.anonymous"),
	}, forSet...)
}

// publicSecrets are those of EMQ's files.
var publicSecrets = []string{"emqsecret", "emqxsecret"}

type authJWT struct {
	now func() time.Time

	secret       []byte           // nil: none
	local        crypto.PublicKey // of the file; nil: none
	set          *keySet          // nil: none
	fromUsername bool
	expected     map[string]placeholder.Text // claim to its value
	aclClaim     string
	anonymous    backend.Anonymous

	remove []func()
}

// Start implements plugins.Plugin.
func (a *authJWT) Start(_ context.Context, env plugins.Env) error {
	if err := a.configure(env.Config); err != nil {
		return err
	}
	for _, s := range publicSecrets {
		if string(a.secret) == s {
			env.Logger.Error("auth.jwt.secret is the one that EMQ ships: everybody knows it, and can make tokens")
		}
	}
	if len(a.expected) == 0 {
		env.Logger.Warn("auth.jwt.verify_claims is off: a good token lets its owner in under any user name and client id")
	}
	if address := env.Config.String("auth.jwt.jwks"); address != "" {
		var err error
		if a.set, err = watchKeys(env.Config, address, a.now); err != nil {
			return err
		}
	}
	a.remove = []func(){env.Engine.AddAuthenticator(name, 0, a), env.Engine.AddAuthMethod(method, a)}
	return nil
}

func (a *authJWT) configure(cfg *config.Config) error {
	if s := cfg.Secret("auth.jwt.secret").Reveal(); s != "" {
		a.secret = []byte(s)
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
	if a.secret == nil && a.local == nil && cfg.String("auth.jwt.jwks") == "" {
		return errors.New("auth_jwt has nothing to check tokens with: set auth.jwt.secret, auth.jwt.pubkey or auth.jwt.jwks")
	}
	a.fromUsername = cfg.String("auth.jwt.from") == "username"
	a.aclClaim = cfg.String("auth.jwt.acl_claim_name")
	a.anonymous = backend.Anonymous(cfg.String("auth.jwt.anonymous"))
	if !cfg.Bool("auth.jwt.verify_claims") {
		return nil
	}
	a.expected = map[string]placeholder.Text{}
	for _, claim := range cfg.Instances("auth.jwt.verify_claims.$claim") {
		text := cfg.String("auth.jwt.verify_claims." + claim)
		if a.fromUsername && strings.Contains(text, "%u") {
			return fmt.Errorf("auth.jwt.verify_claims.%s has %%u, and with auth.jwt.from = username the user name is the token", claim)
		}
		a.expected[claim] = placeholder.Parse(text, []string{"%u", "%c"})
	}
	return nil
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

// Health implements plugins.Health.
func (a *authJWT) Health() []plugins.Away {
	if a.set == nil {
		return nil
	}
	return a.set.server.Health()
}

// Blocking implements engine.Blocking: a key may have to be fetched.
func (a *authJWT) Blocking() bool { return a.set != nil }

// Screen implements engine.Screener: only who has a token with a key that is not known waits
// for the address of the key set.
func (a *authJWT) Screen(r *engine.ConnectRequest) (engine.Decision, bool) {
	text, ok := a.tokenOf(r)
	if !ok {
		if a.anonymous.Ignores(r) {
			return engine.Decision{Why: "there is neither a user name nor a token"}, true
		}
		return engine.Decision{Result: engine.Deny, Code: packet.BadUserNameOrPassword, Why: "there is no token"}, true
	}
	return a.judge(text, r)
}

// Authenticate implements engine.Authenticator.
func (a *authJWT) Authenticate(ctx context.Context, r *engine.ConnectRequest) engine.Decision {
	d, known := a.Screen(r)
	if !known {
		text, _ := a.tokenOf(r)
		d = a.inquire(ctx, text, r)
	}
	return d
}

func (a *authJWT) tokenOf(r *engine.ConnectRequest) (string, bool) {
	if a.fromUsername {
		return r.Username, r.HasUsername
	}
	return string(r.Password), r.Password != nil
}

// judge decides about a token by the keys that are known. known is false where the key set
// may have one more.
func (a *authJWT) judge(text string, r *engine.ConnectRequest) (d engine.Decision, known bool) {
	t, ok := parse(text)
	if !ok {
		return engine.Decision{Result: engine.Ignore, Why: "that is no token"}, true
	}
	switch err := a.verify(t); {
	case errors.Is(err, errUnknownKey):
		return engine.Decision{}, false
	case err != nil:
		return refused(err), true
	}
	return a.admit(t, r), true
}

// inquire is judge with the keys that the set has now.
func (a *authJWT) inquire(ctx context.Context, text string, r *engine.ConnectRequest) engine.Decision {
	if err := a.set.renew(ctx); err != nil {
		return engine.Decision{Result: engine.Deny, Code: packet.ServerUnavailable, Why: "the key set cannot be read"}
	}
	d, known := a.judge(text, r)
	if !known {
		return refused(errors.New("nobody knows the key of the token"))
	}
	return d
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
