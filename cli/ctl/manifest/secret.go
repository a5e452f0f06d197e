package manifest

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"unicode/utf8"

	"github.com/getkin/kin-openapi/openapi3"
	"go.yaml.in/yaml/v3"

	"github.com/lacewing-mqtt/lacewing/config"
)

// maxSecret is the largest size of a referenced value in bytes.
const maxSecret = 64 << 10

// reference names the environment variable or the file that has the value of a setting.
type reference struct{ env, file string }

var referenceSchema = describe(openapi3.NewObjectSchema().WithMinProperties(1).WithMaxProperties(1).
	WithProperty("env", describe(openapi3.NewStringSchema(), "The environment variable that has the value.")).
	WithProperty("file", describe(openapi3.NewStringSchema(), "The file that has the value, relative to this file.")),
	"A value that is not in this file, such as a password.")

func (p *parser) reference(n *yaml.Node, path string) *reference {
	if len(n.Content) == 2 && n.Content[1].Kind == yaml.ScalarNode && n.Content[1].Value != "" {
		p.budget -= len(n.Content[1].Value)
		switch n.Content[0].Value {
		case "env":
			return &reference{env: n.Content[1].Value}
		case "file":
			return &reference{file: n.Content[1].Value}
		}
	}
	p.fail(n.Line, "%s must be text, {env: NAME} or {file: PATH}; write keys with dots instead of nesting them, and put text that begins with { in quotes", path)
	return nil
}

func (r *reference) String() string {
	if r.env != "" {
		return "{env: " + r.env + "}"
	}
	return "{file: " + r.file + "}"
}

// resolve returns the value. A relative path starts at dir.
func (r *reference) resolve(dir string) (text string, err error) {
	source := "the environment variable " + r.env
	if r.env != "" {
		text = os.Getenv(r.env)
	} else {
		path := r.file
		if !filepath.IsAbs(path) {
			path = filepath.Join(dir, path)
		}
		source = "the file " + path
		if text, err = readSecretFile(path); err != nil {
			return "", err
		}
	}
	switch {
	case text == "" && r.env != "":
		return "", errors.New(source + " is not set, or is empty")
	case text == "":
		return "", errors.New(source + " is empty")
	case !utf8.ValidString(text):
		return "", errors.New(source + " is not valid UTF-8")
	}
	return text, nil
}

// readSecretFile returns the text of a file without the line breaks at its end.
func readSecretFile(path string) (string, error) {
	f, err := os.Open(path)
	if err != nil {
		return "", err
	}
	defer f.Close() // opened for reading only
	data, err := io.ReadAll(io.LimitReader(f, maxSecret+1))
	if err != nil {
		return "", err
	}
	if len(data) > maxSecret {
		return "", fmt.Errorf("the file %s is larger than %d KB", path, maxSecret>>10)
	}
	text, err := config.Text(data)
	return strings.TrimRight(text, "\n"), err
}

// maskedQuery ends the address of a bridge from which the node has removed a secret.
const maskedQuery = "?" + config.Stars

// isMasked reports whether a value from the node is a secret, or has one inside.
func isMasked(text string) bool {
	return text == config.Stars || strings.HasSuffix(text, maskedQuery) || strings.Contains(text, config.Stars) && strings.Contains(text, "://") ||
		strings.Contains(text, `"`+config.Stars+`"`) || maskedOption.MatchString(text)
}

var maskedOption = regexp.MustCompile(`=\s*` + regexp.QuoteMeta(config.Stars))

// maskTokens masks the secrets inside the value of a key. The node does not mask parameters.
func maskTokens(key, text string) string {
	switch {
	case strings.HasSuffix(key, ".params"):
		return config.ParamTokens.Mask(text)
	case strings.Contains(text, "://"):
		return config.URLTokens.Mask(text)
	}
	return text
}

// urlPath matches an HTTP URL that has a path, and captures what precedes the path.
var urlPath = regexp.MustCompile(`(?i)^(\s*https?://[^/?#]*/)[^?#]+`)

// urlLogin matches an HTTP or WebSocket URL that has a username, and captures its scheme.
var urlLogin = regexp.MustCompile(`(?i)^(\s*(?:http|ws)s?://)[^/?#]+@`)

// maskURL masks the parts of a URL in which services put their token: the username, and for a sink or the web hook also the path. name is
// a configuration key, or a setting of a sink. The node shows these parts to an admin, so unlike other secrets they can be compared.
func maskURL(name, text string) string {
	text = urlLogin.ReplaceAllString(text, "${1}"+config.Stars+"@")
	if isSinkURL := name == "url" || name == sinkKeys+"url"; !isSinkURL && name != "web.hook.api.url" && name != "web.hook.url" {
		return text
	}
	return urlPath.ReplaceAllString(text, "${1}"+config.Stars)
}

// outcome is the result of comparing a setting with its stored value.
type outcome int

const (
	same    outcome = iota
	differs         // the file has another value
	hidden          // the values differ at most in a secret, which the node does not reveal
)

// setting is a value from the file, compared with the stored one.
type setting struct {
	outcome    outcome
	text       string // to send; masked if the stored secret is kept
	shown      string // to print
	unresolved bool   // the reference cannot be read, so there is no text
	isRef      bool
}

// details describes the change from the stored value. The old value of a reference may be a secret that no node recognizes.
func (s setting) details(name, stored string) []string {
	if s.isRef && stored != "" {
		stored = config.Stars
	}
	return diffLines(name, stored, s.shown)
}

// normalizer validates the text of a setting. It returns the text as the node would store it, and as it would show it.
type normalizer func(text string) (stored, shown string, err error)

// compare compares the setting v with its stored value, which is "" if there is none. name is its key in a configuration
// file, and what names it in errors.
func (p *planner) compare(what, name string, v *value, stored string, normalize normalizer) setting {
	key, _, _ := p.defaults.Table().Lookup(name)
	text, err := settingText(key, v)
	if err == nil && v.ref == nil {
		err = p.checkVariables(what, name, key, text)
	}
	if err != nil {
		p.fail(v.line, "%s: %v", what, err)
		return setting{unresolved: true}
	}
	hasVisibleToken := maskURL(name, stored) != stored
	if v.ref != nil && p.KeepSecrets && (isMasked(stored) || hasVisibleToken) {
		text = stored
	} else if v.ref != nil {
		text, err = v.ref.resolve(filepath.Dir(p.file))
		if err != nil && hasVisibleToken && !isMasked(stored) { // an export needs no variable for a token that is stored already
			p.warn("%s keeps its stored value, because %v", what, err)
			return setting{text: stored, shown: v.ref.String(), isRef: true}
		} else if err != nil {
			return p.unresolved(what, v, stored, err)
		}
		p.secrets = append(p.secrets, text)
	}
	if isMasked(text) {
		if text != stored {
			p.fail(v.line, "%s is masked, and the cluster has no such value; write {env: NAME} or {file: PATH} instead", what)
		}
		return setting{text: text, shown: text, unresolved: text != stored}
	}
	var shown string
	if text, err = p.defaults.Table().Canonical(name, text); err == nil {
		text, shown, err = normalize(text)
	}
	if err != nil {
		p.fail(v.line, "%s: %s", what, p.hideSecrets(err))
		return setting{unresolved: true}
	}
	s := setting{text: text, shown: shown}
	switch {
	case shown != stored && text != stored:
		s.outcome = differs
	case isMasked(stored) && p.KeepSecrets:
		s.text = stored
	case isMasked(stored):
		s.outcome = hidden
	}
	if v.ref != nil {
		s.shown, s.isRef = v.ref.String(), true
	}
	return s
}

// settingText returns the value of a setting as a configuration file would have it.
func settingText(key config.Key, v *value) (string, error) {
	if v.items == nil {
		if key.Type == config.List {
			return v.text(), v.checkListText()
		}
		return v.text(), nil
	}
	if key.Type != config.List {
		return "", errors.New("the value must not be a list; separate several parts with commas, and put text that begins with [ in quotes")
	}
	var items []string
	for _, item := range v.items {
		if strings.Contains(item.text(), ",") {
			return "", errors.New("an item of this list cannot contain a comma")
		}
		items = append(items, item.text())
	}
	return strings.Join(items, ","), nil
}

// unresolved handles a reference that cannot be read. A preview does not need a value that it could not compare anyway.
func (p *planner) unresolved(what string, v *value, stored string, err error) setting {
	switch {
	case p.Preview && isMasked(stored):
		return setting{outcome: hidden, text: stored, shown: v.ref.String(), isRef: true}
	case p.Preview && stored == "":
		return setting{outcome: differs, shown: v.ref.String(), unresolved: true}
	case isMasked(stored):
		p.fail(v.line, "%s: %v; to keep the stored secret, remove the line or use --keep-secrets", what, err)
	default:
		p.fail(v.line, "%s: %v", what, err)
	}
	return setting{unresolved: true}
}

// hideSecrets returns the message of an error that may quote a referenced value.
func (p *planner) hideSecrets(err error) string {
	text := strings.ReplaceAll(err.Error(), "\n", "; ")
	for _, secret := range p.secrets {
		text = strings.ReplaceAll(text, fmt.Sprintf("%q", secret), config.Stars)
		if len(secret) > 3 { // a shorter value would match parts of words
			text = strings.ReplaceAll(text, secret, config.Stars)
		}
	}
	return text
}
