// Package risk lists the insecure settings that a node warns about. Each one belongs to an item of the production checklist, which
// does not pass while the setting is in effect.
package risk

import (
	"context"
	"log/slog"
	"net"
	"net/url"
	"strings"

	"github.com/lacewing-mqtt/lacewing/internal/shell"
)

// Kind is one kind of insecure setting.
type Kind struct {
	Item    string // the ID of the checklist's item
	Warning string // the log message
	// Fix is the checklist's advice, with $key for the key and $mountpoint for its value with a slash. It is empty if the item finds
	// the risk by trying logins, and has its own advice.
	Fix         string
	Level       slog.Level
	IsUncertain bool // the setting may be harmless, so the item is unknown
}

// All lists the kinds. It must not be modified.
var All []*Kind

func define(k Kind) *Kind {
	All = append(All, &k)
	return &k
}

const (
	renewCookie        = "Give all nodes a new cookie from: openssl rand -hex 16"
	setClientCA        = "Use a CA that issues only your clients' certificates: lacewing ctl config set $key CAFILE"
	replaceCertificate = "Replace the file of $key, and its key, with a new server certificate. The node loads it within a minute."
	useHTTPS           = "Give the server a certificate, and run: lacewing ctl config set $key HTTPS_URL"

	mountpointWithoutSlash = "mountpoint does not end in a slash, so its clients can reach longer mountpoints that begin with it"
	addSlash               = "Let the queues of its clients empty, because their topics change. Then add the slash: lacewing ctl config set $key $mountpoint"
)

// The kinds.
var (
	DefaultPassword = define(Kind{Item: "admin_password", Level: slog.LevelInfo,
		Warning: "admin user has the default password: until it is changed, it works only from this machine"})
	DefaultPasswordInImage = define(Kind{Item: "admin_password", Level: slog.LevelWarn,
		Warning: "admin user has the default password, which does not work from outside the container"})
	Anonymous = define(Kind{Item: "anonymous", Level: slog.LevelWarn,
		Warning: "anonymous access is enabled: anyone who can reach these addresses can connect"})
	UnboundToken = define(Kind{Item: "client_ids", Level: slog.LevelWarn,
		Warning: "a valid token can be used with any username and client ID: check a claim against %u or %c"})
	ShortSecret = define(Kind{Item: "known_credentials", Level: slog.LevelWarn,
		Warning: "the secret of tokens has fewer than 32 bytes: anyone who has a token may be able to guess it",
		Fix:     "Sign new tokens with a secret from openssl rand -hex 32, and enter it at: lacewing ctl config set $key"})
	PublicCA = define(Kind{Item: "certificates", Level: slog.LevelWarn, Fix: setClientCA, IsUncertain: true,
		Warning: "the CA for client certificates is in the system's trust store: if it is a public CA, anyone can get a certificate that is accepted"})
	NotForServers = define(Kind{Item: "certificates", Level: slog.LevelWarn,
		Warning: "the extended key usage of the certificate lacks serverAuth, so only clients that do not verify it can connect",
		Fix:     replaceCertificate})
	ExpiredCA = define(Kind{Item: "certificates", Level: slog.LevelWarn, IsUncertain: true,
		Warning: "the certificate of a CA has expired, so the certificates that depend on it cannot be verified",
		Fix:     "Renew or remove it in the file of $key, and run: lacewing ctl reload certificates"})
	UnverifiedService = define(Kind{Item: "certificates", Level: slog.LevelError,
		Warning: "certificate of the HTTP service is not verified, so an attacker on the network can forge its responses: set auth.http.ssl.verify = verify_peer",
		Fix:     "Name the service's CA: lacewing ctl config set auth.http.ssl.cacertfile=CAFILE $key=verify_peer"})
	UnverifiedKeySet = define(Kind{Item: "certificates", Level: slog.LevelError,
		Warning: "the certificate of the key set's server is not verified, so an attacker on the network can supply keys and sign tokens",
		Fix:     "If the system does not trust the server's CA, set auth.jwt.jwks.ssl.cacertfile. Then run: lacewing ctl config set $key verify_peer"})
	WeakKey = define(Kind{Item: "certificates", Level: slog.LevelWarn, Fix: replaceCertificate,
		Warning: "the certificate has an RSA key of fewer than 2048 bits, which current clients reject"})
	NoHostName = define(Kind{Item: "certificates", Level: slog.LevelWarn, Fix: replaceCertificate, IsUncertain: true,
		Warning: "the certificate has no subjectAltName, so many clients cannot verify the host name"})
	WeakCiphers = define(Kind{Item: "tls", Level: slog.LevelWarn,
		Warning: "all supported cipher suites use RC4 or 3DES, which are broken and which current clients reject",
		Fix:     "Add a modern suite, or remove the list from the configuration file and from the runtime values of $key."})
	KeySetInClear = define(Kind{Item: "tls", Level: slog.LevelWarn, Fix: useHTTPS,
		Warning: "the key set is fetched from another host without TLS, so an attacker on the network can supply keys and sign tokens"})
	LoginsInClear = define(Kind{Item: "tls", Level: slog.LevelWarn, Fix: useHTTPS,
		Warning: "logins are sent to another host without TLS, so an attacker on the network can read passwords and forge responses"})
	PasswordNotSent = define(Kind{Item: "anonymous", Level: slog.LevelWarn,
		Warning: "the login request has neither the password nor a certificate's name, so any password is accepted for a known name",
		Fix:     "Have the service check the password, and add password=%P to $key."})
	BansIgnored = define(Kind{Item: "anonymous", Level: slog.LevelWarn,
		Warning: "bans are not checked in this zone, so a banned client can log in",
		Fix:     "lacewing ctl config set $key on"})
	OpenMountpoint = define(Kind{Item: "topics", Level: slog.LevelWarn, Warning: mountpointWithoutSlash, Fix: addSlash})
	// ShortMountpoint has no placeholder, so it is harmless unless another topic begins with the same text.
	ShortMountpoint = define(Kind{Item: "topics", Level: slog.LevelWarn, Warning: mountpointWithoutSlash, Fix: addSlash, IsUncertain: true})
	OldTLS          = define(Kind{Item: "tls", Level: slog.LevelWarn,
		Warning: "an insecure TLS version is enabled: keep it only for devices that support nothing newer",
		Fix:     "If all devices support TLS 1.2, run: lacewing ctl config set $key tlsv1.3,tlsv1.2"})
	ShortCookie = define(Kind{Item: "cookie", Level: slog.LevelWarn, Fix: renewCookie,
		Warning: "the cookie has fewer than 16 characters: anyone who can capture cluster traffic may be able to guess it"})
	SampleCookie = define(Kind{Item: "cookie", Level: slog.LevelWarn, Fix: renewCookie,
		Warning: "the cookie is the example from the manual or a default of EMQ: anyone who can reach the cluster port can join"})
	TwoCookies = define(Kind{Item: "cookie", Level: slog.LevelWarn,
		Warning: "node.alternate_cookie is set, so the cluster port accepts two cookies: remove it when all nodes have the new node.cookie",
		Fix:     "When all nodes have the new cookie, remove $key from the configuration file, and restart the node."})
)

// Log logs the warning with the given attributes.
func (k *Kind) Log(log *slog.Logger, attrs ...any) {
	log.Log(context.Background(), k.Level, k.Warning, attrs...)
}

// At returns the risk of a key, with further attributes for the log.
func (k *Kind) At(key string, attrs ...any) Risk { return Risk{Kind: k, Key: key, attrs: attrs} }

// Risk is an insecure setting that is in effect.
type Risk struct {
	Kind  *Kind
	Key   string
	value string // only of a mountpoint
	attrs []any
}

// String returns the warning with its key.
func (r Risk) String() string { return r.Key + ": " + r.Kind.Warning }

// Advice returns the fix for the risk's key.
func (r Risk) Advice() string {
	return strings.NewReplacer("$key", r.Key, "$mountpoint", shell.Quote(r.value+"/")).Replace(r.Kind.Fix)
}

// OfMountpoint returns the risks of a key that guards topics. There are none unless it is a mountpoint.
func OfMountpoint(key, value string) []Risk {
	if !strings.HasSuffix(key, ".mountpoint") || value == "" || strings.HasSuffix(value, "/") {
		return nil
	}
	kind := ShortMountpoint
	if strings.ContainsAny(value[strings.LastIndex(value, "/")+1:], "%{") {
		kind = OpenMountpoint
	}
	return []Risk{{Kind: kind, Key: key, value: value}}
}

// IsInClear reports whether requests to a URL leave the machine without TLS.
func IsInClear(u *url.URL) bool {
	host := u.Hostname()
	return u.Scheme == "http" && !strings.EqualFold(host, "localhost") && !net.ParseIP(host).IsLoopback()
}

// Source is implemented by a plugin that can have insecure settings.
type Source interface{ Risks() []Risk }

// LogAll logs the warning of each risk.
func LogAll(log *slog.Logger, risks []Risk) {
	for _, r := range risks {
		r.Kind.Log(log, append([]any{"key", r.Key}, r.attrs...)...)
	}
}
