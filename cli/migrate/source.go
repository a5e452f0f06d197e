package migrate

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"os"
	"slices"
	"strings"
	"sync"

	"github.com/lacewing-mqtt/lacewing/cli/migrate/emq"
	"github.com/lacewing-mqtt/lacewing/cli/migrate/inventory"
	"github.com/lacewing-mqtt/lacewing/cli/migrate/mosquitto"
	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/node"
)

var table = sync.OnceValue(func() *config.Table { return node.Table() })

// sources holds the inputs that describe one broker.
type sources struct {
	read        []*inventory.Inventory // in command-line order
	brokers     map[int]*url.URL       // MQTT sources by index in read; readRetained fills those entries
	mqttAddress string                 // HOST:PORT of the MQTT listener that a REST API source reported
}

// readSources reads the file and REST API sources. MQTT sources are left for readRetained.
func readSources(ctx context.Context, names []string, o emq.Options) (*sources, error) {
	s := &sources{brokers: map[int]*url.URL{}, read: make([]*inventory.Inventory, len(names))}
	var ofEMQ []emq.Source // read together, because each may supply what another lacks
	var places []int
	for i, name := range names {
		u, err := parseSource(name)
		switch {
		case err != nil:
		case u == nil && mosquitto.Is(name) && slices.Contains(names[:i], name): // a second reading could report another age
			s.read[i] = &inventory.Inventory{}
		case u == nil && mosquitto.Is(name):
			s.read[i], err = mosquitto.Read(name, table())
		case u == nil:
			ofEMQ, places = append(ofEMQ, emq.Source{Path: name}), append(places, i)
		case strings.HasPrefix(u.Scheme, "http"):
			ofEMQ, places = append(ofEMQ, emq.Source{API: u}), append(places, i)
		default:
			s.brokers[i], s.read[i] = u, &inventory.Inventory{}
		}
		if err != nil {
			return nil, err
		}
	}
	read, mqttAddress, err := emq.ReadAll(ctx, ofEMQ, table(), o)
	if err != nil {
		return nil, err
	}
	for i, inv := range read {
		s.read[places[i]] = inv
	}
	s.mqttAddress = mqttAddress
	return s, nil
}

// parseSource returns the URL of a source, or nil if it is a file or directory.
func parseSource(name string) (*url.URL, error) {
	if !strings.Contains(name, "://") {
		if _, err := os.Stat(name); err != nil { // name may be a URL without its scheme, and contain a password
			return nil, fmt.Errorf("source %s: %w", hideLogin(name), errors.Unwrap(err))
		}
		return nil, nil
	}
	u, err := url.Parse(name)
	if err != nil || u.Hostname() == "" || strings.Contains(u.Path+u.RawQuery+u.Fragment, "@") { // err would reveal the password
		return nil, fmt.Errorf("source %s is not a valid URL; in a password, write / ? # %% as %%2F %%3F %%23 %%25", hideLogin(name))
	}
	if !slices.Contains([]string{"mqtt", "mqtts", "http", "https"}, u.Scheme) {
		return nil, fmt.Errorf("source %s: unsupported scheme %s; use http, https, mqtt or mqtts", u.Host, u.Scheme)
	}
	return u, nil
}

// hideLogin removes anything that could be a username and password from a source name that failed to parse.
func hideLogin(name string) string {
	if login, rest, found := strings.CutLast(name, "@"); found && strings.Contains(login, ":") {
		return "...@" + rest
	}
	return name
}

// readRetained reads retained messages from the MQTT sources. If no source provides retained messages, it tries an
// anonymous subscription at the listener that the REST API reported.
func (s *sources) readRetained(ctx context.Context) error {
	counted := retainedCount(s.read)
	unflagged := slices.ContainsFunc(s.read, func(inv *inventory.Inventory) bool { return inv.UnflaggedRetained })
	for i, u := range s.brokers {
		inv, err := retainedOf(ctx, u, counted.Count, unflagged)
		if err != nil {
			return fmt.Errorf("source %s://%s: %w", u.Scheme, u.Host, err)
		}
		if len(s.brokers) == len(s.read) {
			inv.Broker = u.Host
			for _, kind := range []inventory.Kind{inventory.Settings, inventory.Rules, inventory.Users, inventory.Sessions} {
				inv.Rows = append(inv.Rows, inventory.Row{
					Kind: kind, Name: u.Host, Result: inventory.Left, Elsewhere: true,
					Why: "these cannot be read over MQTT", Todo: "add the broker's files or its REST API with --with",
				})
			}
		}
		s.read[i] = inv
	}
	if s.mqttAddress == "" || slices.ContainsFunc(s.read, func(inv *inventory.Inventory) bool { return isCompleteFor(inv, inventory.Retained) }) {
		return nil
	}
	inv, err := retainedOf(ctx, &url.URL{Scheme: "mqtt", Host: s.mqttAddress}, counted.Count, unflagged)
	if err != nil {
		counted.Why = fmt.Sprintf("the API does not list them, and an anonymous subscription at %s failed: %v", s.mqttAddress, err)
		counted.Todo = "add --with mqtt://USER:PASSWORD@" + s.mqttAddress
		return ctx.Err()
	}
	s.read = append(s.read, inv)
	return nil
}
