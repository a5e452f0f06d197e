package webhook

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"golang.org/x/net/http/httpguts"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/backend"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/httpsender"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/outbox"
)

const (
	urlKey   = "web.hook.api.url"
	tlsKeys  = "web.hook.ssl"
	ruleKeys = "web.hook.rule."
)

// The names of the events in the keys of rules.
const (
	clientConnected     = "client.connected"
	clientDisconnected  = "client.disconnected"
	clientSubscribe     = "client.subscribe"
	clientUnsubscribe   = "client.unsubscribe"
	sessionCreated      = "session.created"
	sessionSubscribed   = "session.subscribed"
	sessionUnsubscribed = "session.unsubscribed"
	sessionTerminated   = "session.terminated"
	messagePublish      = "message.publish"
	messageDelivered    = "message.delivered"
	messageDeliver      = "message.deliver" // the name of messageDelivered since EMQ X 3.1
	messageAcked        = "message.acked"
)

var events = []string{
	clientConnected, clientDisconnected, clientSubscribe, clientUnsubscribe, sessionCreated, sessionSubscribed,
	sessionUnsubscribed, sessionTerminated, messagePublish, messageDelivered, messageDeliver, messageAcked,
}

// action returns the name of an event in its JSON body.
func action(event string) string { return strings.Replace(event, ".", "_", 1) }

func keys() []config.Key {
	all := []config.Key{
		{
			Name: urlKey, Aliases: []string{"web.hook.url"}, Type: config.String, Default: "http://127.0.0.1:8080",
			Compat: map[config.Release]string{config.Release2: "http://127.0.0.1"},
			Check:  func(text string) error { _, err := parseURL(text); return err },
			Doc:    "URL to which events are posted. It may include credentials: http://NAME:PASSWORD@HOST/PATH. The variables HTTP_PROXY, HTTPS_PROXY and NO_PROXY select a proxy.",
		},
		{
			Name: "web.hook.encode_payload", Type: config.Enum, Enum: []string{"plain", "base64", "base62"}, Default: "plain",
			Doc: "Encoding of message payloads in events. With plain, a payload that is not valid UTF-8 is in the additional field payload_base64, because JSON can only show it with U+FFFD in place of some bytes.",
		},
		{
			Name: "web.hook.format", Type: config.Enum, Enum: []string{"3", "4"}, Default: "3",
			Compat: map[config.Release]string{config.Release4: "4", config.Release5: "4"},
			Doc:    "Format of the events: 3 has the fields of EMQ 2 and 3, and 4 has those of EMQX 4, such as clientid and times in milliseconds.",
		},
		{Name: "web.hook.headers.$name", Type: config.SecretT, Doc: "A header to send with every request, such as Authorization."},
		{Name: "web.hook.secret", Type: config.SecretT, Doc: "Secret for signing requests. If it is set, the header X-Lacewing-Signature carries an HMAC-SHA256 signature."},
		{
			Name: "web.hook.batch_size", Type: config.Integer, Default: "1", Min: 1, Max: 1000,
			Doc: "Maximum number of events per request. Above 1, each body is a JSON array of the queued events, up to this number and about 1 MB. Requests are never delayed to fill a batch.",
		},
		{Name: "web.hook.pool_size", Type: config.Integer, Default: "8", Min: 1, Max: 256, Doc: "Maximum number of concurrent requests. The events of one client are never in two requests at once."},
		{Name: "web.hook.timeout", Type: config.Duration, Default: "5s", Min: 1, Doc: "Timeout of a request, including its response."},
		{
			Name: "web.hook.retry.max_pause", Type: config.Duration, Default: "30s", Min: 1,
			Doc: "Maximum backoff between retries. A failed request is retried after 100 ms, and the backoff then doubles up to this value. A Retry-After header can extend it.",
		},
		{Name: "web.hook.retry.max_tries", Type: config.Integer, Default: "1000", Min: 1, Doc: "Maximum number of attempts for a request. After that, its events become dead letters."},
		{Name: "web.hook.retry.max_time", Type: config.Duration, Default: "4h", Min: 1, Doc: "How long a request is retried after its first attempt. After that, its events become dead letters. Time spent in the queue does not count."},
	}
	for _, event := range events {
		all = append(all, config.Key{
			Name: ruleKeys + event + ".$name", Type: config.String,
			Check: func(text string) error { _, err := parseRule(event, text); return err },
			Doc: `Rule that posts the event in the key's name, such as {"action": "on_client_connected"} for client.connected. ` +
				`For an event that has a topic, the optional field "topic" limits the rule to a topic filter. ` +
				`If no rule is set for any event, all events are posted. The value off counts as a rule, and posts nothing.`,
		})
	}
	secure := backend.VerifiedTLSKeys(name, tlsKeys)
	secure[0].Aliases = []string{tlsKeys + ".cafile"}
	all = slices.Concat(all, outbox.Keys(name, "web.hook.queue"), outbox.DeadLetterKeys(name, "web.hook"), secure)
	for i := range all {
		all[i].Plugin = name
	}
	return all
}

func parseURL(text string) (*url.URL, error) {
	u, err := url.Parse(text)
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" {
		return nil, errors.New("is not an HTTP URL such as http://127.0.0.1:8080/events")
	}
	return u, nil
}

// rule selects events to post.
type rule struct {
	action string // the field "action" of the body
	filter string // "" for all topics
}

// noRule is the value of a rule that posts nothing. Unlike an empty value, it can be set at runtime.
const noRule = "off"

func parseRule(event, text string) (rule, error) {
	if text == noRule {
		return rule{}, nil
	}
	var r struct{ Action, Topic string }
	err := json.Unmarshal([]byte(text), &r)
	named := strings.TrimPrefix(r.Action, "on_")
	either := strings.HasPrefix(event, messageDeliver) && strings.TrimSuffix(named, "ed") == action(messageDeliver)
	switch {
	case err != nil || named != action(event) && !either:
		return rule{}, fmt.Errorf(`is not a rule such as {"action": "on_%s"}`, action(event))
	case r.Topic != "" && !topic.ValidFilter(r.Topic):
		return rule{}, fmt.Errorf("has the invalid topic filter %q", r.Topic)
	}
	return rule{named, r.Topic}, nil
}

// readRules returns the rules by event. If none is configured, the rules of EMQ's default file apply: one for each
// event. An EMQ environment variable overrides a single rule of that file and leaves the others in effect.
func readRules(cfg *config.Config) (map[string][]rule, error) {
	rules, replaced, shipped := map[string][]rule{}, map[string]bool{}, true
	for _, spelled := range events {
		event := spelled
		if event == messageDeliver {
			event = messageDelivered
		}
		for _, instance := range cfg.Instances(ruleKeys + spelled + ".$name") {
			key := ruleKeys + spelled + "." + instance
			origin, source := cfg.Origin(key)
			shipped = shipped && origin == config.OriginEnvironment && strings.HasPrefix(source, "EMQ")
			replaced[event] = replaced[event] || instance == "1"
			if text := cfg.String(key); text == "" || text == noRule {
				continue
			}
			r, err := parseRule(spelled, cfg.String(key))
			if err != nil {
				return nil, fmt.Errorf("%s %w", key, err)
			}
			rules[event] = append(rules[event], r)
		}
	}
	for _, event := range events {
		if shipped && !replaced[event] && event != messageDeliver {
			rules[event] = append(rules[event], rule{action: action(event)})
		}
	}
	return rules, nil
}

// settings holds the parsed configuration. It is immutable.
type settings struct {
	config   *config.Config
	rules    map[string][]rule // by event
	release2 bool              // use the body format of EMQ 2.3
	format4  bool              // use the body format of EMQX 4
	encoding string

	url    *url.URL
	header http.Header
	secret []byte

	sending httpsender.Options
}

func readSettings(cfg *config.Config) (s *settings, err error) {
	s = &settings{
		config: cfg, release2: cfg.String("compat.release") == string(config.Release2),
		format4:  cfg.String("web.hook.format") == "4",
		encoding: cfg.String("web.hook.encode_payload"), secret: []byte(cfg.Secret("web.hook.secret").Reveal()),
		header: http.Header{"Content-Type": {"application/json"}},
	}
	s.sending = httpsender.Options{
		Identify: identify, Request: s.request, Config: cfg,
		Batch: cfg.Int("web.hook.batch_size"), Pool: cfg.Int("web.hook.pool_size"), Timeout: cfg.Duration("web.hook.timeout"),
		MaxTries: cfg.Int("web.hook.retry.max_tries"), MaxPause: cfg.Duration("web.hook.retry.max_pause"),
		MaxTime: cfg.Duration("web.hook.retry.max_time"),
	}
	if s.url, err = parseURL(cfg.String(urlKey)); err != nil {
		return nil, fmt.Errorf("%s %w", urlKey, err)
	}
	for _, header := range cfg.Instances("web.hook.headers.$name") {
		value := cfg.Secret("web.hook.headers." + header).Reveal()
		if !httpguts.ValidHeaderFieldValue(value) {
			return nil, fmt.Errorf("web.hook.headers.%s contains a character that is not allowed in an HTTP header", header)
		}
		if value != "" {
			s.header.Set(header, value)
		}
	}
	if s.sending.TLS, err = backend.TLS(cfg, tlsKeys); err != nil {
		return nil, err
	}
	s.rules, err = readRules(cfg)
	return s, err
}
