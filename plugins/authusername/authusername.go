// Package authusername is the plugin that authenticates clients by username and password. It also offers SCRAM-SHA-256
// as an MQTT 5.0 enhanced authentication method, with the same credentials.
package authusername

import (
	"context"
	"slices"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/credential"
)

// Kind is the kind of the plugin's credentials in the replicated store.
const Kind = "auth_username"

var table = credential.Table{
	Kind: Kind, Prefix: "auth.user", Field: "username",
	Name:  credential.Username,
	Other: &credential.Table{Kind: "auth_clientid", Field: "clientid", Name: credential.ClientID, IDOnly: true},
}

// Descriptor describes the plugin.
func Descriptor() plugins.Descriptor {
	return plugins.Descriptor{
		Name:        Kind,
		Description: "EMQ X Authentication with Username/Password",
		Keys: append(slices.Concat(table.Keys(), limitKeys), config.Key{
			Name: "auth.user.trust_certificates", Type: config.Flag, Default: "off", Plugin: Kind,
			Doc: "Whether a client whose username is the common name or subject of its verified certificate may skip this plugin's password check. Such a client is passed to the next plugin, and finally to allow_anonymous of its zone.",
		}),
		New: func() plugins.Plugin { return &authUsername{Table: table} },
	}
}

type authUsername struct {
	credential.Plugin // checks passwords
	remove            func()
}

// Start registers the password check and the SCRAM method.
func (a *authUsername) Start(ctx context.Context, env plugins.Env) error {
	a.TrustCertificates = env.Config.Bool("auth.user.trust_certificates")
	limits := readLimits(env.Config)
	a.FileUser, a.Restrict = env.FileUser, limits.apply
	if err := a.Plugin.Start(ctx, env); err != nil {
		return err
	}
	a.remove = env.Engine.AddAuthMethod(Method, scram{env.Store, limits})
	return nil
}

// Stop removes both.
func (a *authUsername) Stop(ctx context.Context) error {
	a.remove()
	return a.Plugin.Stop(ctx)
}

var _ plugins.Plugin = (*authUsername)(nil)
