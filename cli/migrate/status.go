package migrate

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/lacewing-mqtt/lacewing/cli/migrate/emq"
	"github.com/lacewing-mqtt/lacewing/cli/migrate/inventory"
)

// migrationStatus is the progress of a migration across the whole cluster.
type migrationStatus struct {
	Awaited  int           `json:"awaited"`
	Names    []string      `json:"names"` // some of the awaited client IDs
	Adopts   bool          `json:"adopts"`
	Sessions int64         `json:"adopted_sessions"`
	Messages int64         `json:"adopted_messages"`
	Failures int64         `json:"adopt_failures"`
	Silent   []string      `json:"silent"` // nodes that did not respond, and are missing from the counts
	Links    []*link       `json:"links"`
	Source   *sourceStatus `json:"source,omitempty"`
}

// sourceStatus counts what remains on the old broker. A field is nil if the source does not report it.
type sourceStatus struct {
	Sessions    *int `json:"sessions"`
	Connections *int `json:"connections"`
	Dropped     *int `json:"dropped"` // messages that mosquitto has dropped from all queues
}

func (o *options) status(cmd *cobra.Command, names []string) error {
	_, state, err := o.connect(cmd.Context())
	if err != nil {
		return err
	}
	s := migrationStatus{Names: []string{}, Silent: state.Silent, Links: linksOf(state, nil)}
	for _, n := range state.Nodes {
		s.Awaited, s.Names, s.Adopts = s.Awaited+n.Awaited, append(s.Names, n.Names...), s.Adopts || n.Adopts
		s.Sessions, s.Messages, s.Failures = s.Sessions+n.AdoptedSessions, s.Messages+n.AdoptedMessages, s.Failures+n.AdoptFailures
	}
	if len(names) > 0 {
		from, err := readSources(cmd.Context(), names, emq.Options{SessionsOnly: true})
		if err != nil {
			return err
		}
		inv := merge(from.read)
		s.Source, s.Links = &sourceStatus{Connections: inv.Connected}, linksOf(state, inv.Queues)
		for _, u := range from.brokers {
			if s.Source.Dropped, err = droppedByMosquitto(cmd.Context(), u); err != nil {
				return fmt.Errorf("source %s://%s: %w", u.Scheme, u.Host, err)
			}
		}
		if isCompleteFor(inv, inventory.Sessions) {
			devices := slices.DeleteFunc(inv.Sessions, func(s inventory.Session) bool { return isBridge(state, s.ClientID) })
			s.Source.Sessions = new(len(devices))
		}
	}
	if o.json {
		err = printJSON(cmd.OutOrStdout(), s)
	} else {
		err = s.page().print(cmd.OutOrStdout())
	}
	if err == nil && len(s.Silent) > 0 {
		err = fmt.Errorf("the counts are incomplete: no response from %s", strings.Join(s.Silent, ", "))
	}
	return err
}

func (s migrationStatus) page() *page {
	p := new(page)
	p.line("imported sessions whose device has not connected yet: %d", s.Awaited)
	if s.Awaited > 0 {
		p.wrap(" ", "for example "+strings.Join(s.Names, ", "))
	}
	if s.Adopts || s.Sessions > 0 {
		p.line("adopted since startup: %d sessions with %d messages; failures: %d", s.Sessions, s.Messages, s.Failures)
	} else {
		p.line("session adoption (adopt.from) is off")
	}
	if s.Source != nil {
		known := func(n *int) any {
			if n == nil {
				return "not reported by this source"
			}
			return *n
		}
		p.line("sessions at the old broker: %v", known(s.Source.Sessions))
		p.line("connections at the old broker, including bridges: %v", known(s.Source.Connections))
		if s.Source.Dropped != nil {
			p.line("messages that the old broker has dropped from full queues, including the bridge's: %d", *s.Source.Dropped)
		}
	}
	p.links(s.Links)
	return p
}

// droppedByMosquitto reads the only count of dropped messages that mosquitto has. It returns nil if the broker does not
// publish that count to this login.
func droppedByMosquitto(ctx context.Context, u *url.URL) (*int, error) {
	const name = "$SYS/broker/publish/messages/dropped"
	got, err := subscribe(ctx, u, subscription{filter: name})
	if m := got.retained[name]; m != nil {
		if n, err := strconv.Atoi(string(m.Payload)); err == nil {
			return &n, nil
		}
	}
	if errors.Is(err, errSubscriptionRefused) {
		return nil, nil
	}
	return nil, err
}
