// Package authclientid is the plugin that authenticates clients by client ID and password.
package authclientid

import (
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/credential"
)

// Kind is the kind of the plugin's credentials in the replicated store.
const Kind = "auth_clientid"

var table = credential.Table{
	Kind: Kind, Prefix: "auth.client", Field: "clientid",
	Name: credential.ClientID, IDOnly: true,
	Other: &credential.Table{Kind: "auth_username", Field: "username", Name: credential.Username},
}

// Descriptor describes the plugin.
func Descriptor() plugins.Descriptor {
	return plugins.Descriptor{
		Name:        Kind,
		Description: "EMQ X Authentication with ClientId/Password",
		Keys:        table.Keys(),
		New:         func() plugins.Plugin { return &credential.Plugin{Table: table} },
	}
}
