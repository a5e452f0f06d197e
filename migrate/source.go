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

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/migrate/emq"
	"github.com/lacewing-mqtt/lacewing/migrate/inventory"
	"github.com/lacewing-mqtt/lacewing/migrate/mosquitto"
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
func readSources(ctx context.Context, names []string) (*sources, error) {
	s := &sources{brokers: map[int]*url.URL{}}
	for _, name := range names {
		inv, err := s.readOne(ctx, name)
		if err != nil {
			return nil, err
		}
		s.read = append(s.read, inv)
	}
	return s, nil
}

func (s *sources) readOne(ctx context.Context, name string) (*inventory.Inventory, error) {
	if !strings.Contains(name, "://") {
		switch _, err := os.Stat(name); {
		case err != nil: // name may be a URL without its scheme, and contain a password
			return nil, fmt.Errorf("source %s: %w", hideLogin(name), errors.Unwrap(err))
		case mosquitto.Is(name):
			return mosquitto.Read(name, table())
		}
		return emq.Read(name, table())
	}
	u, err := url.Parse(name)
	if err != nil || u.Hostname() == "" || strings.Contains(u.Path+u.RawQuery+u.Fragment, "@") { // err would reveal the password
		return nil, fmt.Errorf("source %s is not a valid URL; in a password, write / ? # %% as %%2F %%3F %%23 %%25", hideLogin(name))
	}
	switch u.Scheme {
	case "mqtt", "mqtts":
		s.brokers[len(s.read)] = u
		return &inventory.Inventory{}, nil
	case "http", "https":
		inv, hint, err := emq.Fetch(ctx, u, table())
		if s.mqttAddress == "" {
			s.mqttAddress = hint
		}
		return inv, err
	}
	return nil, fmt.Errorf("source %s: unsupported scheme %s; use http, https, mqtt or mqtts", u.Host, u.Scheme)
}

// hideLogin removes anything that could be a username and password from a source name that failed to parse.
func hideLogin(name string) string {
	if at := strings.LastIndexByte(name, '@'); at >= 0 && strings.Contains(name[:at], ":") {
		return "..." + name[at:]
	}
	return name
}

// readRetained reads retained messages from the MQTT sources. If no source provides retained messages, it tries an
// anonymous subscription at the listener that the REST API reported.
func (s *sources) readRetained(ctx context.Context) error {
	counted := &inventory.Row{} // the row with the broker's own count of retained messages
	for _, inv := range s.read {
		for i, r := range inv.Rows {
			if r.Kind == inventory.Retained && r.Elsewhere && r.Count >= counted.Count {
				counted = &inv.Rows[i]
			}
		}
	}
	for i, u := range s.brokers {
		inv, err := retainedOf(ctx, u, counted.Count)
		if err != nil {
			return fmt.Errorf("source %s://%s: %w", u.Scheme, u.Host, err)
		}
		if len(s.brokers) == len(s.read) {
			inv.Broker = u.Host
			inv.Rows = append(inv.Rows, inventory.Row{
				Kind: inventory.Other, Name: "settings, rules, users, sessions", Result: inventory.Left,
				Why: "these cannot be read over MQTT", Todo: "add the broker's files or its REST API with --with",
			})
		}
		s.read[i] = inv
	}
	if s.mqttAddress == "" || slices.ContainsFunc(s.read, func(inv *inventory.Inventory) bool { return isCompleteFor(inv, inventory.Retained) }) {
		return nil
	}
	inv, err := retainedOf(ctx, &url.URL{Scheme: "mqtt", Host: s.mqttAddress}, counted.Count)
	if err != nil {
		counted.Why = fmt.Sprintf("the API does not list them, and an anonymous subscription at %s failed: %v", s.mqttAddress, err)
		counted.Todo = "add --with mqtt://USER:PASSWORD@" + s.mqttAddress
		return ctx.Err()
	}
	s.read = append(s.read, inv)
	return nil
}
