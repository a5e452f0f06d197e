package audit

import (
	"bytes"
	"encoding/json"
	"strings"

	"github.com/lacewing-mqtt/lacewing/internal/lazyregexp"
)

// Stars replaces a secret.
const Stars = "******"

var (
	// secretName matches the names of fields and configuration keys whose values are or may contain secrets. A dotted
	// key that ends in password_hash names an algorithm, so only the plain field matches. A sink's path is part of
	// its URL.
	secretName = lazyregexp.New(`(?i)(passw(or)?d|pwd|passcode|passphrase|secret|token|cookie|authorization|(private|api|access|secret)[_-]?key|\.params)$` +
		`|^(password_)?hash$|(^|[._])headers$|\.headers?\.|^(sink\..+\.)?path$`)
	urlText = lazyregexp.New(`://[^\s"]*`)
	// settingMark is the text with which the metrics history marks a changed setting.
	settingMark = lazyregexp.New(`^(\S+) changed to `)
)

// IsSecret reports whether a field or configuration key with this name may hold a secret.
func IsSecret(name string) bool { return secretName().MatchString(name) }

// MaskText masks everything but the scheme, host and port of each URL in text. The path is masked too, because the
// URLs of many web hooks are secret by their path.
func MaskText(text string) string {
	if m := settingMark().FindStringSubmatch(text); m != nil && IsSecret(m[1]) {
		return m[0] + Stars
	}
	if !strings.Contains(text, "://") {
		return text
	}
	return urlText().ReplaceAllStringFunc(text, func(url string) string {
		host, rest := url[len("://"):], ""
		if i := strings.IndexAny(host, "/?#"); i >= 0 {
			host, rest = host[:i], host[i:]
		}
		if strings.Contains(rest, "@") { // what looks like the host may be the beginning of a password
			return "://" + Stars
		}
		if _, address, found := strings.CutLast(host, "@"); found {
			host = Stars + "@" + address
		}
		if len(rest) > 1 {
			rest = rest[:1] + Stars
		}
		return "://" + host + rest
	})
}

// MaskJSON masks the possible secrets in a JSON document: all strings in a field whose name matches [IsSecret], the
// values beside a field "key" that holds such a name, and the URLs in all other strings.
func MaskJSON(text []byte) ([]byte, error) {
	d := json.NewDecoder(bytes.NewReader(text))
	d.UseNumber()
	var value any
	if err := d.Decode(&value); err != nil {
		return nil, err
	}
	return json.Marshal(mask(value, false))
}

func mask(value any, secret bool) any {
	switch v := value.(type) {
	case string:
		if secret && v != "" {
			return Stars
		}
		return MaskText(v)
	case []any:
		for i := range v {
			v[i] = mask(v[i], secret)
		}
	case map[string]any:
		key, _ := v["key"].(string)
		secretKey := key != "" && IsSecret(key)
		for name, field := range v {
			v[name] = mask(field, secret || IsSecret(name) || secretKey && (strings.HasSuffix(name, "value") || name == "stated" || name == "overridden" || name == "pending"))
		}
	}
	return value
}
