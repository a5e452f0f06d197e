package authjwt

import (
	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/backend"
)

func keys() []config.Key {
	samples := []string{"emqsecret", "emqxsecret"} // of EMQ's files
	tlsKeys := backend.TLSKeys(name, "auth.jwt.jwks.ssl")
	for i := range tlsKeys {
		if k := &tlsKeys[i]; k.Name == "auth.jwt.jwks.ssl.verify" {
			k.Default = "verify_peer"
			k.Doc = "verify_peer checks the server's certificate and host name. verify_ca checks only the certificate. verify_none accepts any certificate, so an attacker on the network can replace the keys and issue tokens."
		}
	}
	return append([]config.Key{
		{
			Name: "auth.jwt.secret", Type: config.SecretT, Plugin: name, Public: samples, Retired: samples,
			Doc: "Secret of tokens signed with HS256, HS384 or HS512. Without a secret, a public key or a key set, no token is accepted.",
		},
		{
			Name: "auth.jwt.pubkey", Type: config.String, Plugin: name,
			Doc: "PEM file with the public key or certificate for tokens signed with RSA (RS and PS), ECDSA (ES) or Ed25519.",
		},
		{
			Name: "auth.jwt.jwks", Type: config.String, Plugin: name,
			Doc: "URL of a JSON Web Key Set (JWKS) with public keys, such as https://login.example.com/certs. Set auth.jwt.audience with it.",
		},
		{
			Name: "auth.jwt.jwks.refresh_interval", Type: config.Duration, Default: "5m", Min: 1000, Plugin: name,
			Doc: "How often the key set is fetched. A token with an unknown key causes an extra fetch, at most once in 5 seconds.",
		},
		{
			Name: "auth.jwt.from", Type: config.Enum, Enum: []string{"password", "username"}, Default: "password", Plugin: name,
			Doc: "The CONNECT field that holds the token. If the token is in the username field, the node takes " +
				"the client's username from the token's username claim. Without that claim it uses the sub claim, " +
				"and without either it uses the client ID.",
		},
		{
			Name: "auth.jwt.verify_claims", Type: config.Flag, Default: "on", Plugin: name, Guards: config.Logins, Permissive: "false",
			Doc: "Whether the configured claims are checked. Turning it off while a claim is configured raises an alert.",
		},
		{
			Name: "auth.jwt.verify_claims.$claim", Type: config.String, Plugin: name,
			Doc: "Value that this claim must have, or must contain if it is a list. %u is the client's username and %c its client ID. The claim name may be any text, such as cognito:username or a URL; dots also select nested claims.",
		},
		{
			Name: "auth.jwt.claim.$N.name", Type: config.String, Plugin: name,
			Doc: "Name of a claim to check. Use it instead of auth.jwt.verify_claims.$claim if the claim's name " +
				"has characters that are not allowed in the name of an environment variable.",
		},
		{
			Name: "auth.jwt.claim.$N.value", Type: config.String, Plugin: name,
			Doc: "Value that the claim with the same number must have, as for auth.jwt.verify_claims.$claim.",
		},
		{
			Name: audienceKey, Type: config.List, Plugin: name,
			Doc: "Accepted audiences: the claim aud must name one of them. * accepts any audience. With " +
				"auth.jwt.jwks or auth.jwt.pubkey, set either this key or auth.jwt.verify_claims.aud. Otherwise tokens that have an aud are rejected.",
		},
		{
			Name: "auth.jwt.acl_claim_name", Type: config.String, Default: "acl", Plugin: name,
			Doc: "Name of the claim that holds access rules.",
		},
		{
			Name: "auth.jwt.tenant_claim", Type: config.String, Plugin: name,
			Doc: "Name of the claim that holds the client's tenant. A token without the claim names no tenant; see tenants.required.",
		},
		{
			Name: "auth.jwt.secret_base64_encoded", Type: config.Flag, Default: "off", Plugin: name,
			Doc: "Whether auth.jwt.secret is decoded from Base64 before it is used.",
		},
		{
			Name: "auth.jwt.disconnect_after_expire", Type: config.Flag, Default: "on", Plugin: name, Guards: config.Logins, Permissive: "false",
			Doc: "Whether a client is disconnected when its token expires. A token with access rules always disconnects its client, because the rules expire with it.",
		},
		backend.FormatKey(name, "auth.jwt", "a client whose token is missing or has an invalid signature is passed to the next plugin, and claims are read as in EMQX 5. "+
			"A token in the username field stays the client's username."),
		backend.AnonymousKey(name, "auth.jwt.anonymous"),
	}, tlsKeys...)
}
