package config

import (
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net/url"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/lacewing-mqtt/lacewing/internal/lazyregexp"
)

// Stars is the mask that is displayed in place of a secret.
const Stars = "******"

// Secret is a string that is masked however it is printed, logged or marshaled. Reveal returns its content.
type Secret string

// Reveal returns the text.
func (s Secret) Reveal() string { return string(s) }

// String returns [Stars].
func (s Secret) String() string { return Stars }

// GoString returns [Stars].
func (s Secret) GoString() string { return Stars }

// Format prints [Stars] for every verb.
func (s Secret) Format(f fmt.State, _ rune) { io.WriteString(f, Stars) } // fmt has nowhere to report an error to

// LogValue returns [Stars].
func (s Secret) LogValue() slog.Value { return slog.StringValue(Stars) }

// MarshalText returns [Stars]. encoding/json uses it too.
func (s Secret) MarshalText() ([]byte, error) { return []byte(Stars), nil }

var (
	_ fmt.Formatter  = Secret("")
	_ slog.LogValuer = Secret("")
)

// The parts of a URL that may contain a secret: the query and the user information.
var (
	queries = lazyregexp.New(`(://[^\s"'?]*\?)[^\s"']*`)
	logins  = lazyregexp.New(`(://)[^\s"']*@`)
)

// Hide masks secrets in text from an outside source, such as a database error. It masks every configured secret, and
// the user information and query of every URL.
func (c *Config) Hide(text string) string {
	text = queries().ReplaceAllString(text, "${1}"+Stars)
	text = logins().ReplaceAllString(text, "${1}"+Stars+"@")
	var secrets []string
	instances := instanceCache{}
	for _, k := range c.table.keys {
		if k.Type != SecretT {
			continue
		}
		for _, name := range c.concrete(k, instances) {
			if e, _ := c.lookup(name); e.value.raw != "" {
				secrets = append(secrets, e.value.raw, url.QueryEscape(e.value.raw))
			}
		}
	}
	slices.SortFunc(secrets, func(a, b string) int { return len(b) - len(a) }) // one secret may contain another
	for _, secret := range secrets {
		if secret != Stars {
			text = maskSecret(text, secret)
		}
	}
	return text
}

// shortSecret is the length in bytes below which a secret can be part of another word by chance.
const shortSecret = 8

// maskSecret replaces a secret in text with stars. It leaves a short one inside a longer word, number or address. That is no
// quotation of the secret, and a reader could tell which characters the stars have replaced.
func maskSecret(text, secret string) string {
	if len(secret) >= shortSecret {
		return strings.ReplaceAll(text, secret, Stars)
	}
	isAlphanumeric := func(i int) bool {
		return i >= 0 && i < len(text) && text[i] < utf8.RuneSelf && (unicode.IsLetter(rune(text[i])) || unicode.IsDigit(rune(text[i])))
	}
	// continues reports whether the word that has the byte at i goes on in the direction step.
	continues := func(i, step int) bool {
		isJoined := isAlphanumeric(i+2*step) && (text[i+step] == '.' || text[i+step] == '_')
		return isAlphanumeric(i) && (isAlphanumeric(i+step) || isJoined)
	}
	var out strings.Builder
	for i := 0; i < len(text); {
		if strings.HasPrefix(text[i:], secret) && !continues(i, -1) && !continues(i+len(secret)-1, 1) {
			out.WriteString(Stars)
			i += len(secret)
		} else {
			out.WriteByte(text[i])
			i++
		}
	}
	return out.String()
}

// Parts of a URL, for maskURL. The last two apply to the text after "://".
var (
	urlScheme = lazyregexp.New(`^["']?[a-zA-Z][a-zA-Z0-9+.-]*://`)
	// secretOptions include the passwords of a key file and of a proxy in a MongoDB connection string.
	secretOptions = lazyregexp.New(`(?i)([?&;](?:\w*password|authMechanismProperties)=)[^&;\s]+`)
	urlPassword   = lazyregexp.New(`^([^\s/:\[]*:).+@`)
	hostAndPort   = lazyregexp.New(`^[^\s/:]*:\d+[/?,]`)
)

// maskURL returns a value that is a URL, or a list of URLs, with stars in place of the passwords and tokens. The
// rest stays readable, because operators need to see which server is in use. Other values are returned unchanged.
func maskURL(text string) string {
	if !urlScheme().MatchString(text) {
		return text
	}
	parts := strings.SplitAfter(secretOptions().ReplaceAllString(text, "${1}"+Stars), "://")
	for i, part := range parts[1:] {
		if !hostAndPort().MatchString(part) {
			parts[i+1] = urlPassword().ReplaceAllString(part, "${1}"+Stars+"@")
		}
	}
	return URLTokens.Mask(strings.Join(parts, ""))
}

// PublicSecrets returns the keys of a plugin, or of the broker if plugin is "", that grant access with a publicly known value.
func (c *Config) PublicSecrets(plugin string) (names []string) {
	instances := instanceCache{}
	for _, k := range c.table.keys {
		if k.Plugin != plugin || k.Public == nil {
			continue
		}
		for _, name := range c.concrete(k, instances) {
			if slices.Contains(k.Public, c.Secret(name).Reveal()) {
				names = append(names, name)
			}
		}
	}
	return names
}

// WithoutDefaultSecrets returns the values of [Overrides.Plugin] without the copies of default secrets, which no operator has chosen.
// A value stays if the file, the environment or a flag has it too.
func (c *Config) WithoutDefaultSecrets(values map[string]string) map[string]string {
	values = maps.Clone(values)
	maps.DeleteFunc(values, func(name, text string) bool {
		tg, known := c.table.find(name)
		if !known || tg.key.Type != SecretT || c.base[tg.name].value.raw == text {
			return false
		}
		return text != "" && text == tg.key.Default || slices.Contains(tg.key.Retired, text)
	})
	return values
}
