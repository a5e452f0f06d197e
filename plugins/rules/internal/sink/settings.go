package sink

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/internal/lazyregexp"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/bridge"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/backend"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/outbox"
)

// Settings are the keys that follow "sink.NAME." in a configuration file, including "type". An HTTP header may also be
// given as the key "headers.NAME".
type Settings map[string]string

// FromConfig returns the sinks of a configuration, with the keys that are set.
func FromConfig(cfg *config.Config) map[string]Settings {
	all := map[string]Settings{}
	for _, v := range cfg.Values() {
		rest, ours := strings.CutPrefix(v.Key, "sink.")
		name, key, _ := strings.Cut(rest, ".")
		if !ours || v.Origin == config.OriginDefault || key == "description" { // the description belongs to the rule engine
			continue
		}
		if all[name] == nil {
			all[name] = Settings{}
		}
		switch v.Row.Type {
		case config.SecretT:
			all[name][key] = cfg.Secret(v.Key).Reveal()
		case config.String:
			all[name][key] = cfg.String(v.Key)
		default:
			all[name][key] = cfg.Raw(v.Key)
		}
	}
	return all
}

// A sink's keys are parsed under this name, because its own may contain characters that a key cannot.
const (
	instance = "sink.NAME"
	prefix   = instance + "."
)

// maxTemplate limits a template, in bytes.
const maxTemplate = 32 << 10

// settings is the immutable, validated form of Settings.
type settings struct {
	raw    Settings
	config *config.Config // has the keys that are not templates, under prefix
	kind   kind
	target target

	url                *url.URL // without credentials
	username, password string
	headers            []string // as "Name: value"
	timeout            time.Duration
	columns            []string // the first names of the placeholders
}

// A target is the part of a sink that depends on its type.
type target interface {
	// preview returns the request for a row, without secrets.
	preview(r *queuedRow) (string, error)
	// probe checks, as far as it can without writing a row, that the server would accept one. queued has the first rows of
	// the sink's queue.
	probe(ctx context.Context, env plugins.Env, queued []*queuedRow) error
	// start starts the consumer of a sink's queue.
	start(k *Sink) (consumer, error)
}

// standalone is the configuration against which settings are checked without a node.
var standalone = sync.OnceValue(func() *config.Config {
	table, err := config.NewTable(config.Core(), Keys("sinks"), bridge.Descriptor().Keys)
	if err != nil {
		panic(err) // the keys are constants
	}
	cfg, err := config.Load(table, config.LoadOptions{})
	if err != nil {
		panic(err)
	}
	return cfg
})

var numberedHeader = lazyregexp.New(`^header\.\d+$`)

// parse validates settings. Relative file names are resolved as in base.
func parse(base *config.Config, raw Settings) (*settings, error) {
	s := &settings{raw: raw}
	i := slices.IndexFunc(kinds(), func(k kind) bool { return k.name == raw["type"] })
	if i < 0 {
		return nil, fmt.Errorf("type must be one of %s", strings.Join(Keys("")[0].Enum, ", "))
	}
	s.kind = kinds()[i]
	values := map[string]string{}
	for _, key := range slices.Sorted(maps.Keys(raw)) {
		value, pattern := raw[key], key
		if name, ok := strings.CutPrefix(key, "headers."); ok {
			pattern, value = "header.$N", name+": "+value
		} else if numberedHeader().MatchString(key) {
			pattern = "header.$N"
		}
		switch {
		case strings.TrimSpace(raw[key]) == "":
		case !s.kind.has(pattern):
			return nil, fmt.Errorf("%s does not apply to a sink of type %s", key, s.kind.name)
		case len(value) > maxTemplate:
			return nil, fmt.Errorf("%s is longer than %d bytes", key, maxTemplate)
		case pattern == "header.$N":
			s.headers = append(s.headers, value)
		case key != "url" && !slices.Contains(templateKeys, key):
			values[prefix+key] = value
		}
	}
	for _, key := range append([]string{"url"}, s.kind.required...) {
		if strings.TrimSpace(raw[key]) == "" {
			return nil, fmt.Errorf("%s is required for a sink of type %s", key, s.kind.name)
		}
	}
	if err := s.parseURL(); err != nil {
		return nil, err
	}
	if s.password != "" { // so that Config.Hide knows a password from the URL
		values[prefix+"password"] = s.password
	}
	key, _, _ := base.Table().Lookup(prefix + "type")
	values, err := base.CheckPlugin(key.Plugin, values)
	if err == nil {
		s.config, err = base.With(config.Overrides{Plugin: values, Replaced: []string{key.Plugin}})
	}
	if err != nil {
		return nil, reword(err)
	}
	s.timeout = s.config.Duration(prefix + "timeout")
	for key := range values {
		if strings.HasPrefix(key, prefix+"ssl.") && !s.secure() {
			return nil, fmt.Errorf("%s has no effect without TLS: set ssl = on, or use a URL with a secure scheme", strings.TrimPrefix(key, prefix))
		}
	}
	s.columns = columnsOf(Placeholders(raw))
	s.target, err = s.kind.compile(s)
	return s, err
}

// reword removes the names under which the keys were parsed from an error.
func reword(err error) error {
	return errors.New(strings.NewReplacer(prefix, "", "\n", "; ").Replace(err.Error()))
}

func (s *settings) parseURL() error {
	text, hosts := strings.TrimSpace(s.raw["url"]), ""
	// A list of servers is not a valid host, so only its first entry is parsed.
	if m := hostList().FindStringSubmatch(text); m != nil && (s.kind.name == "kafka" || s.kind.name == "postgresql") {
		text, hosts = m[1]+m[2]+m[4], m[3]
	}
	u, err := url.Parse(text)
	// err is not shown, because it may quote a password.
	if err != nil || !slices.Contains(s.kind.schemes, u.Scheme) || u.Host == "" && s.kind.name != "postgresql" {
		return fmt.Errorf("url must have the form SCHEME://HOST:PORT, with one of the schemes %s", strings.Join(s.kind.schemes, ", "))
	}
	password, _ := u.User.Password()
	s.username, s.password = cmp.Or(s.raw["username"], u.User.Username()), cmp.Or(s.raw["password"], password)
	if s.password == config.Stars {
		return errors.New("the password is masked; enter it again")
	}
	u.User, u.Host, s.url = nil, u.Host+hosts, u
	return nil
}

var hostList = lazyregexp.New(`^(\w+://(?:[^/?]*@)?)([^/?,@]*)(,[^/?@]*)([/?].*)?$`)

// secure reports whether the keys under ssl apply.
func (s *settings) secure() bool {
	return s.config.Bool(prefix+"ssl") || slices.Contains([]string{"https", "mqtts", "wss", "kafkas"}, s.url.Scheme)
}

// tls reads the certificate files. It returns nil for a connection without TLS.
func (s *settings) tls() (*tls.Config, error) {
	if !s.secure() {
		return nil, nil
	}
	c, err := backend.TLS(s.config, prefix+"ssl")
	if err != nil {
		return nil, reword(err)
	}
	return c, nil
}

// server names the server in messages. The URL of a Unix socket has no host.
func (s *settings) server() string {
	return cmp.Or(s.url.Host, s.url.Query().Get("host"), "the default Unix socket")
}

// address identifies the server without secrets. The path of an HTTP URL is often one.
func (s *settings) address() string { return s.url.Scheme + "://" + s.url.Host }

// digest identifies where the rows go: the server, and the table, topic or path there.
func (s *settings) digest() string {
	return outbox.Digest(s.kind.name, s.url.String(), s.username, s.raw["sql"], s.raw["line"], s.raw["topic"], s.raw["path"])
}

// Check validates settings without any I/O. Its error contains no secret.
func Check(s Settings) error {
	_, err := parse(standalone(), s)
	return err
}

// CheckFiles reads the certificate files of a sink, and does not connect. Relative file names are resolved as in cfg. Its error contains no secret.
func CheckFiles(cfg *config.Config, raw Settings) error {
	s, err := parse(cfg, raw)
	if err == nil {
		_, err = s.tls()
	}
	return err
}

// The limits of a test.
const (
	probeTimeout = 10 * time.Second
	probeRows    = 16
)

// Probe checks that a sink could write a row, and writes none. If the node has queued rows under that name, they serve as
// samples. The warning is as for [Sink.Warning]. The error contains no secret.
func (set *Set) Probe(ctx context.Context, name string, raw Settings) (warning string, err error) {
	env := set.env
	s, err := parse(env.Config, raw)
	if err != nil {
		return "", err
	}
	ctx, cancel := context.WithTimeout(ctx, min(s.timeout, probeTimeout))
	defer cancel()
	if err := s.target.probe(ctx, env, firstRows(env.Engine.FindOutbox(plugins.QueueName(plugins.KindSink, name)), probeRows)); err != nil {
		return s.warning(), errors.New(oneLine(s.config.Hide(err.Error())))
	}
	if t, isSQL := s.target.(*sqlTarget); isSQL && !t.mayEndTransaction() { // the rows have been tried
		return s.warning(), nil
	}
	return s.warning(), set.checkRunning(name, raw)
}

// checkRunning returns the failure of a sink that runs with these settings, because some failures show only with a real row.
func (set *Set) checkRunning(name string, raw Settings) error {
	for _, k := range set.list() {
		if k.name != name || !maps.Equal(k.status.Load().raw, raw) {
			continue
		}
		if c := k.describe(); c.State == plugins.StateAway && c.Queue > 0 {
			return errors.New("the server is reachable, but the latest attempt to write the queued rows failed: " + c.Error)
		}
	}
	return nil
}

// Preview returns the request that a sink would send for a row. It contains no secret.
func Preview(raw Settings, r Row) (string, error) {
	s, err := parse(standalone(), redactTemplates(raw))
	if err != nil {
		return "", err
	}
	return s.target.preview(r.sample())
}

var urlPassword = lazyregexp.New(`^(\s*\w+://[^:/?@]*:).*@`)

// templateTokens has the templates that may have a secret inside.
var templateTokens = map[string]config.Tokens{"path": config.PathTokens, "body": config.BodyTokens, "payload": config.BodyTokens, "value": config.BodyTokens}

func redactURL(text string) string {
	if u, err := url.Parse(strings.TrimSpace(text)); err != nil || u.User != nil {
		text = urlPassword().ReplaceAllString(text, "${1}"+config.Stars+"@")
	}
	return config.URLTokens.Mask(text)
}

func isSecret(key string) bool {
	return key == "password" || key == "token" || strings.HasPrefix(key, "header")
}

// redactTemplates returns a copy of s with config.Stars in place of the secrets inside its templates.
func redactTemplates(s Settings) Settings {
	out := maps.Clone(s)
	for key, tokens := range templateTokens {
		if s[key] != "" {
			out[key] = tokens.Mask(s[key])
		}
	}
	return out
}

// Redact returns a copy of s with config.Stars in place of its secrets.
func Redact(s Settings) Settings {
	out := redactTemplates(s)
	for key, value := range s {
		if key == "url" {
			out[key] = redactURL(value)
		} else if isSecret(key) && value != "" {
			out[key] = config.Stars
		}
	}
	return out
}

// KeepSecrets returns a copy of s in which masked values are replaced by the stored ones. It fails if the URL has changed,
// because a secret must not be sent to another server. Flags and choices get their standard spelling.
func KeepSecrets(s, stored Settings) (Settings, error) {
	out := maps.Clone(s)
	same := stored["url"] != "" && (s["url"] == stored["url"] || s["url"] == redactURL(stored["url"]))
	if same {
		out["url"] = stored["url"]
	} else {
		stored = nil
	}
	for key, value := range s {
		known := true
		switch tokens, isTemplate := templateTokens[key]; {
		case isTemplate:
			out[key], known = tokens.Unmask(value, stored[key])
		case isSecret(key) && value == config.Stars:
			out[key], known = stored[key], stored[key] != ""
		case key == "url":
			known = same || !strings.Contains(value, config.Stars)
		case key != "type": // a value is stored in its canonical form
			if text, err := standalone().Table().Canonical(prefix+key, value); err == nil { // Check reports the error
				out[key] = text
			}
		}
		if !known {
			return nil, fmt.Errorf("%s is masked, and no value is stored for this url; enter it in place of %s", key, config.Stars)
		}
	}
	return out, nil
}
