package webhook

import (
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"golang.org/x/net/http/httpguts"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/backend"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/outbox"
)

const (
	urlKey   = "web.hook.api.url"
	tlsKeys  = "web.hook.ssl"
	ruleKeys = "web.hook.rule."
)

// The events, as the keys of rules name them.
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
	messageDeliver      = "message.deliver" // the same, from EMQ X 3.1 on
	messageAcked        = "message.acked"
)

var events = []string{
	clientConnected, clientDisconnected, clientSubscribe, clientUnsubscribe, sessionCreated, sessionSubscribed,
	sessionUnsubscribed, sessionTerminated, messagePublish, messageDelivered, messageDeliver, messageAcked,
}

// action is the name of an event in its body.
func action(event string) string { return strings.Replace(event, ".", "_", 1) }

func keys() []config.Key {
	all := []config.Key{
		{
			Name: urlKey, Aliases: []string{"web.hook.url"}, Type: config.String, Default: "http://127.0.0.1:8080",
			Compat: map[config.Release]string{config.Release2: "http://127.0.0.1"},
			Check:  func(text string) error { _, err := parseURL(text); return err },
			Doc:    "Where events are posted; it may have a name and a password: http://NAME:PASSWORD@HOST/PATH. The proxy is that of the environment: HTTP_PROXY, HTTPS_PROXY, NO_PROXY.",
		},
		{
			Name: "web.hook.encode_payload", Type: config.Enum, Enum: []string{"plain", "base64", "base62"}, Default: "plain",
			Doc: "How payloads stand in events. plain replaces bytes that are no UTF-8 by U+FFFD.",
		},
		{Name: "web.hook.headers.$name", Type: config.SecretT, Doc: "A header of all requests, such as Authorization."},
		{Name: "web.hook.secret", Type: config.SecretT, Doc: "With it requests are signed (HMAC-SHA256) in the header X-Lacewing-Signature."},
		{
			Name: "web.hook.batch_size", Type: config.Integer, Default: "1", Min: 1, Max: 1000,
			Doc: "Above 1 each request has a JSON array of as many events as wait, up to this number and about 1 MB. Nothing waits for a batch to fill.",
		},
		{Name: "web.hook.pool_size", Type: config.Integer, Default: "8", Min: 1, Max: 256, Doc: "Requests at a time. A client has events in one of them only."},
		{Name: "web.hook.timeout", Type: config.Duration, Default: "5s", Min: 1, Doc: "Longest time for a request with its answer."},
		{
			Name: "web.hook.retry.max_pause", Type: config.Duration, Default: "30s", Min: 1,
			Doc: "A request without an answer, or with 5xx or 429, is tried again after 100 ms, and then after twice the pause before, up to this one. Retry-After may ask for more.",
		},
		{Name: "web.hook.retry.max_tries", Type: config.Integer, Default: "1000", Min: 1, Doc: "A request is given up after so many tries."},
		{Name: "web.hook.retry.max_time", Type: config.Duration, Default: "4h", Min: 1, Doc: "A request is given up so long after its first try. The time in the queue does not count."},
	}
	for _, event := range events {
		all = append(all, config.Key{
			Name: ruleKeys + event + ".$name", Type: config.String,
			Check: func(text string) error { _, err := parseRule(event, text); return err },
			Doc:   `{"action": "on_` + action(event) + `"} has this event posted. "topic" may add a filter. Without any rule all events are.`,
		})
	}
	secure := backend.VerifiedTLSKeys(name, tlsKeys)
	secure[0].Aliases = []string{tlsKeys + ".cafile"}
	all = slices.Concat(all, outbox.Keys(name, "web.hook.queue"), secure)
	for i := range all {
		all[i].Plugin = name
	}
	return all
}

func parseURL(text string) (*url.URL, error) {
	u, err := url.Parse(text)
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" {
		return nil, errors.New("is no address such as http://127.0.0.1:8080/events")
	}
	return u, nil
}

// rule has an event posted.
type rule struct {
	action string // for the body
	filter string // "" for all topics
}

func parseRule(event, text string) (rule, error) {
	var r struct{ Action, Topic string }
	err := json.Unmarshal([]byte(text), &r)
	named := strings.TrimPrefix(r.Action, "on_")
	either := strings.HasPrefix(event, messageDeliver) && strings.TrimSuffix(named, "ed") == action(messageDeliver)
	switch {
	case err != nil || named != action(event) && !either:
		return rule{}, fmt.Errorf(`is no rule such as {"action": "on_%s"}`, action(event))
	case r.Topic != "" && !topic.ValidFilter(r.Topic):
		return rule{}, fmt.Errorf("has the topic %q, which is no filter", r.Topic)
	}
	return rule{named, r.Topic}, nil
}

// readRules gives the rules by event. Where nobody has written any, those of EMQ's file hold: one for each event.
// Variables of its images change single lines of that file, and leave the others.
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
			if cfg.String(key) == "" {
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

// settings are the keys as they are used. They never change.
type settings struct {
	config   *config.Config
	rules    map[string][]rule // by event
	release2 bool              // bodies are those of EMQ 2.3
	encoding string

	url    *url.URL
	header http.Header
	secret []byte
	tls    *tls.Config

	batch, pool, maxTries      int
	timeout, maxPause, maxTime time.Duration
}

func readSettings(cfg *config.Config) (s *settings, err error) {
	s = &settings{
		config: cfg, release2: cfg.String("compat.release") == string(config.Release2),
		encoding: cfg.String("web.hook.encode_payload"), secret: []byte(cfg.Secret("web.hook.secret").Reveal()),
		header: http.Header{"Content-Type": {"application/json"}},
		batch:  cfg.Int("web.hook.batch_size"), pool: cfg.Int("web.hook.pool_size"), timeout: cfg.Duration("web.hook.timeout"),
		maxTries: cfg.Int("web.hook.retry.max_tries"), maxPause: cfg.Duration("web.hook.retry.max_pause"),
		maxTime: cfg.Duration("web.hook.retry.max_time"),
	}
	if s.url, err = parseURL(cfg.String(urlKey)); err != nil {
		return nil, fmt.Errorf("%s %w", urlKey, err)
	}
	for _, header := range cfg.Instances("web.hook.headers.$name") {
		value := cfg.Secret("web.hook.headers." + header).Reveal()
		if !httpguts.ValidHeaderFieldValue(value) {
			return nil, fmt.Errorf("web.hook.headers.%s has a character that no header may have", header)
		}
		if value != "" {
			s.header.Set(header, value)
		}
	}
	if s.tls, err = backend.TLS(cfg, tlsKeys); err != nil {
		return nil, err
	}
	s.rules, err = readRules(cfg)
	return s, err
}
