package config

import (
	"errors"
	"net/netip"
	"net/url"
)

// auditKeys cannot be changed through an API, because shortening the retention would erase the log.
func auditKeys() []Key {
	return []Key{
		{Name: "audit.max_age", Type: Duration, Default: "90d", Min: 3_600_000,
			Doc: "Age at which entries are deleted from the audit log. Use the same value on all nodes."},
		{Name: "audit.max_size", Type: Bytesize, Default: "32MB", Min: 1 << 20, Max: 256 << 20,
			Doc: "Maximum size of the audit log, which every node holds in memory. Above it, the oldest entries are deleted. Use the same value on all nodes."},
	}
}

func oidcKeys() []Key {
	keys := []Key{
		{Name: "issuer", Type: String, Check: checkIssuer,
			Doc: "Issuer URL of the OpenID Connect provider for console logins, exactly as the provider gives it. It must use https, unless its host is a loopback address. If it is not set, single sign-on is off."},
		{Name: "client_id", Type: String, Doc: "Client ID under which the console is registered at the provider."},
		{Name: "client_secret", Type: SecretT, Doc: "Client secret. Leave it unset for a public client. Changing it ends all single sign-on logins."},
		{Name: "redirect_url", Type: String, Check: checkRedirect,
			Doc: "URL at which users open the console, such as https://broker.example.com/. Register it at the provider as the redirect URI."},
		{Name: "name", Type: String, Default: "single sign-on", Doc: "Name of the provider on the console's login button."},
		{Name: "scopes", Type: List, Default: "profile,email", Doc: "Scopes to request in addition to openid. Some providers return groups only if the scope groups is requested."},
		{Name: "username_claim", Type: String, Default: "preferred_username", Doc: "Claim that names the user in the console and the audit log. If a user does not have it, the claim sub is used."},
		{Name: "groups_claim", Type: String, Default: "groups", Doc: "Claim that lists the user's groups. Dots select a nested claim, such as realm_access.roles."},
		{Name: "groups.admin", Type: List, Doc: "Groups whose members get the role admin."},
		{Name: "groups.operator", Type: List, Doc: "Groups whose members get the role operator."},
		{Name: "groups.viewer", Type: List, Doc: "Groups whose members get the role viewer."},
		{Name: "groups.publisher", Type: List, Doc: "Groups whose members get the role publisher."},
		{Name: "login_lifetime", Type: Duration, Default: "8h", Min: 60_000, Max: 30 * 86_400_000,
			Doc: "Time after which a single sign-on login expires, even if it is in use. Changes at the provider apply at the next login."},
		{Name: "cacertfile", Type: String, Doc: "PEM file with the certificate authorities that sign the provider's certificate. If it is not set, the system's are used."},
	}
	for i := range keys {
		k := &keys[i]
		k.Name, k.Plugin, k.App, k.Hot, k.Unlisted = "dashboard.oidc."+k.Name, "dashboard", "emqx_dashboard", true, true
	}
	return keys
}

func checkRedirect(text string) error {
	u, err := url.Parse(text)
	if text != "" && (err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Hostname() == "" || u.User != nil || u.RawQuery != "" || u.Fragment != "") {
		return errors.New("must be an http or https URL without credentials, query or fragment")
	}
	return nil
}

// checkIssuer requires TLS, because whoever can answer for the provider can log in as an admin.
func checkIssuer(text string) error {
	if err := checkRedirect(text); err != nil || text == "" {
		return err
	}
	u, _ := url.Parse(text) // checked above
	if a, _ := netip.ParseAddr(u.Hostname()); u.Scheme == "http" && u.Hostname() != "localhost" && !a.IsLoopback() {
		return errors.New("must use https, unless the provider runs on this machine")
	}
	return nil
}
