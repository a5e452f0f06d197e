package autotls

import (
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"net/mail"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"unicode"

	"golang.org/x/crypto/acme"

	"github.com/lacewing-mqtt/lacewing/config"
)

// Keys are the configuration keys of this package.
var Keys = []config.Key{
	{
		Name: "acme.domains", Type: config.List, Check: checkDomains,
		Doc: "Host names for which the cluster obtains and renews a certificate. Every TLS listener that has no `certfile` serves it. Setting this key accepts the terms of the certificate authority (CA). `off` disables the feature. See [Automatic certificates](../guides/acme.md).",
	},
	{
		Name: "acme.email", Type: config.String, Check: checkEmail,
		Doc: "Contact address for the account at the CA.",
	},
	{
		Name: "acme.directory", Type: config.String, Default: acme.LetsEncryptURL, Check: checkDirectory,
		Doc: "URL of the CA's ACME directory. The default is Let's Encrypt.",
	},
	{
		Name: "acme.cacertfile", Type: config.String,
		Doc: "File with the CA certificates that verify the HTTPS server of `acme.directory`. By default the system's are used.",
	},
	{
		Name: "acme.key_types", Type: config.List, Enum: keyTypes[:], Default: "ecdsa,rsa",
		Doc: "Key types for which a certificate is ordered. Remove a type that the CA refuses or that no client needs.",
	},
	{
		Name: "acme.eab_key_id", Type: config.String,
		Doc: "Key ID for external account binding (EAB), if the CA requires it.",
	},
	{
		Name: "acme.eab_hmac_key", Type: config.SecretT,
		Doc: "HMAC key for external account binding, in Base64, as the CA shows it.",
	},
	{
		Name: "acme.listener", Type: config.Address, Default: "80",
		Doc: "Address that answers the HTTP challenge, which the CA sends to port 80. It is open only if `acme.domains` is set. With `off`, the TLS listeners answer the TLS-ALPN challenge, which the CA sends to port 443.",
	},
}

// Settings are the values of [Keys].
type Settings struct {
	Domains                  []string // empty if the feature is off
	Email, Directory, CAFile string
	Listener                 string   // "" selects the TLS-ALPN challenge
	KeyTypes                 []string // empty means all
	EABKeyID                 string
	EABKey                   config.Secret
}

// wants reports whether the certificate with an index of certificateNames is ordered and served.
func (s Settings) wants(index int) bool {
	return len(s.KeyTypes) == 0 || slices.ContainsFunc(s.KeyTypes, func(t string) bool { return strings.EqualFold(t, keyTypes[index]) })
}

// binding returns the external account binding, or nil if there is none.
func (s Settings) binding() (*acme.ExternalAccountBinding, error) {
	text := strings.TrimSpace(s.EABKey.Reveal())
	if (s.EABKeyID == "") != (text == "") {
		return nil, errors.New("acme.eab_key_id and acme.eab_hmac_key must be set together")
	} else if text == "" {
		return nil, nil
	}
	key, err := base64.RawURLEncoding.DecodeString(strings.NewReplacer("+", "-", "/", "_", "=", "").Replace(text))
	if err != nil {
		return nil, errors.New("acme.eab_hmac_key is not in Base64; copy it as the CA shows it")
	}
	return &acme.ExternalAccountBinding{KID: s.EABKeyID, Key: key}, nil
}

// ReadSettings returns the settings of a configuration.
func ReadSettings(cfg *config.Config) Settings {
	s := Settings{Email: cfg.String("acme.email"), Directory: cfg.String("acme.directory"), CAFile: cfg.Path("acme.cacertfile")}
	if address := cfg.String("acme.listener"); address != "off" {
		s.Listener = address
	}
	s.KeyTypes, s.EABKeyID, s.EABKey = cfg.List("acme.key_types"), cfg.String("acme.eab_key_id"), cfg.Secret("acme.eab_hmac_key")
	s.Domains = parseDomains(cfg.List("acme.domains"))
	return s
}

// parseDomains returns the distinct names of a list, or none if the list is "off".
func parseDomains(items []string) (names []string) {
	for _, name := range items {
		if name = normalizeDomain(name); !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	if slices.Equal(names, []string{"off"}) {
		return nil
	}
	return names
}

// subject identifies what is ordered, and from which CA.
func (s Settings) subject() string {
	return s.Directory + " " + strings.Join(slices.Sorted(slices.Values(s.Domains)), ",")
}

// method identifies the other settings that an order can fail on. The listener's host differs between nodes.
func (s Settings) method() string {
	method := s.Email + " " + s.CAFile + " " + s.Listener[strings.LastIndexByte(s.Listener, ':')+1:]
	if s.EABKeyID != "" {
		method += fmt.Sprintf(" %s %.8x", s.EABKeyID, sha256.Sum256([]byte(s.EABKey.Reveal())))
	}
	return method
}

func normalizeDomain(name string) string {
	return strings.TrimSuffix(strings.ToLower(strings.TrimSpace(name)), ".")
}

// checkDomains returns an error that continues a sentence which begins with the quoted list.
func checkDomains(list string) error {
	items := slices.DeleteFunc(strings.Split(list, ","), func(item string) bool { return strings.TrimSpace(item) == "" })
	if len(parseDomains(items)) == 0 {
		return nil
	}
	for _, item := range items {
		err := checkDomain(normalizeDomain(item))
		if err != nil && len(items) > 1 {
			return fmt.Errorf("has %q, which %w", strings.TrimSpace(item), err)
		} else if err != nil {
			return err
		}
	}
	return nil
}

func checkDomain(name string) error {
	_, notIP := netip.ParseAddr(name)
	labels := strings.Split(name, ".")
	switch {
	case name == "off":
		return errors.New("disables automatic certificates, and cannot be combined with host names")
	case strings.Contains(name, "*"):
		return errors.New("is a wildcard; wildcards need a DNS challenge, which is not supported, so list each host name")
	case notIP == nil:
		return errors.New("is an IP address; list only host names")
	case strings.Contains(name, "_"):
		return errors.New("is not a host name: a certificate cannot have a name with an underscore; use a name with a hyphen instead")
	case strings.ContainsFunc(name, func(r rune) bool { return r > unicode.MaxASCII }):
		return errors.New("is not a host name in ASCII; write international names in Punycode (xn--)")
	case len(name) > 253 || slices.ContainsFunc(labels, isBadLabel):
		return errors.New("is not a host name; separate names such as mqtt.example.com with commas, and omit schemes and ports")
	case strings.Trim(labels[len(labels)-1], "0123456789") == "":
		return errors.New("is not a host name, because its last label is a number; use a name such as mqtt.example.com")
	}
	return nil
}

func isBadLabel(label string) bool {
	return label == "" || len(label) > 63 || strings.Trim(label, "-") != label || strings.Trim(label, "abcdefghijklmnopqrstuvwxyz0123456789-") != ""
}

func checkEmail(text string) error {
	if a, err := mail.ParseAddress(text); text != "" && (err != nil || a.Address != text) {
		return errors.New("must be one address such as ops@example.com")
	}
	return nil
}

func checkDirectory(text string) error {
	if u, err := url.Parse(text); err != nil || u.Scheme != "https" || u.Host == "" || u.User != nil {
		return errors.New("must be an https:// URL without a username")
	}
	return nil
}
