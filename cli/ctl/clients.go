package ctl

import (
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/spf13/cobra"

	"github.com/lacewing-mqtt/lacewing/cli/ctl/apiclient"
	"github.com/lacewing-mqtt/lacewing/gen/lacewing"
	v3 "github.com/lacewing-mqtt/lacewing/gen/v3"
)

// codeBadTopic is the error code of the v3 API for a topic that it does not accept.
const codeBadTopic = 115

func (s *session) clientsCommand() *cobra.Command {
	var limit int
	head := []string{"CLIENT", "USER", "ADDRESS", "PROTOCOL", "CLEAN", "KEEPALIVE", "CONNECTED", "NODE"}
	show := func(p *printer) func(v3.ConnectionRow) error {
		return func(r v3.ConnectionRow) error {
			return p.row(r, r.ClientId, text(r.Username), net.JoinHostPort(r.Ipaddress, strconv.Itoa(r.Port)),
				protocolName(r.ProtoName, int(r.ProtoVer)), r.CleanStart, r.Keepalive, r.ConnectedAt, r.Node)
		}
	}
	return group("clients", "Inspect, disconnect and ban clients",
		limitFlag(leaf("list", "List connected clients", func(cmd *cobra.Command, _ []string) error {
			p := s.table(cmd, "no clients are connected", head...)
			return printPages(p, limit, func(page, size int) ([]v3.ConnectionRow, int, error) {
				a, err := apiclient.Fetch[v3.ConnectionPage](s.V3.ListConnections(cmd.Context(), &v3.ListConnectionsParams{Page: &page, Limit: &size}))
				return a.Value.Items, a.Value.Meta.Count, err
			}, show(p))
		}), &limit),
		leaf("show <clientid>", "Show the connection of a client", func(cmd *cobra.Command, args []string) error {
			a, err := apiclient.Fetch[[]v3.ConnectionRow](s.V3.LookupConnections(cmd.Context(), apiclient.Segment(args[0])))
			return s.printSingleRow(cmd, a.Raw, len(a.Value), err, fmt.Sprintf("client %q is not connected", args[0]))
		}),
		s.clientsKick(), s.clientsSearch(), s.clientsAbout(), s.clientsQueue(), s.clientsWatch(), s.clientsBan(),
	)
}

// protocolName returns the usual name for the protocol name and level of a CONNECT packet. The level of a gateway's
// client has no meaning, so only its protocol is shown.
func protocolName(name string, level int) string {
	if name != "MQTT" && name != "MQIsdp" {
		return name
	}
	switch level {
	case 3:
		return "MQTT 3.1"
	case 4:
		return "MQTT 3.1.1"
	case 5:
		return "MQTT 5.0"
	}
	return fmt.Sprintf("MQTT level %d", level)
}

func (s *session) sessionsCommand() *cobra.Command {
	var limit int
	return group("sessions", "Inspect and delete the sessions of connected and offline clients",
		limitFlag(leaf("list [persistent|transient]", "List sessions", func(cmd *cobra.Command, args []string) error {
			if len(args) > 0 && args[0] != "persistent" && args[0] != "transient" {
				return fmt.Errorf("unknown argument %q; use persistent or transient", args[0])
			}
			p := s.table(cmd, "no sessions", "CLIENT", "CLEAN", "CREATED", "EXPIRY", "SUBSCRIPTIONS", "INFLIGHT", "QUEUE", "DROPPED", "DELIVERED", "NODE")
			limitOf := s.queueLimits(cmd)
			return printPages(p, limit, func(page, size int) ([]v3.SessionRow, int, error) {
				a, err := apiclient.Fetch[v3.SessionPage](s.V3.ListSessions(cmd.Context(), &v3.ListSessionsParams{Page: &page, Limit: &size}))
				return a.Value.Items, a.Value.Meta.Count, err
			}, func(r v3.SessionRow) error {
				if len(args) > 0 && r.CleanStart != (args[0] == "transient") {
					return errSkipRow
				}
				queue := fmt.Sprint(r.MqueueLen)
				if r.MaxMqueue = limitOf(r); r.MaxMqueue > 0 {
					queue += fmt.Sprint("/", r.MaxMqueue)
				}
				return p.row(r, r.ClientId, r.CleanStart, r.CreatedAt, r.ExpiryInterval, r.SubscriptionsCount,
					fmt.Sprintf("%d/%d", r.InflightLen, r.MaxInflight), queue, r.MqueueDropped, r.DeliverMsg, r.Node)
			})
		}), &limit),
		leaf("show <clientid>", "Show the session of a client", s.sessionsShow),
		s.sessionsDelete(),
	)
}

// emqQueueLimit is what the v3 API reports for a short queue without a stated limit.
const emqQueueLimit = 1000

// queueLimits returns a function that gives the stated limit of a session's queue, or 0. It asks for a single session only if a zone
// states the number that the v3 API also uses for no limit.
func (s *session) queueLimits(cmd *cobra.Command) func(v3.SessionRow) int64 {
	isAmbiguous := sync.OnceValue(func() bool {
		settings, err := s.fetchSettings(cmd)
		return err != nil || slices.ContainsFunc(settings, func(r setting) bool {
			return strings.HasSuffix(r.Key, ".max_mqueue_len") && !r.Auto && r.Value == fmt.Sprint(emqQueueLimit)
		})
	})
	return func(r v3.SessionRow) int64 {
		switch {
		case r.MaxMqueue != emqQueueLimit:
			return r.MaxMqueue
		case !isAmbiguous():
			return 0
		}
		client, err := apiclient.Fetch[lacewing.ClientDetail](s.Lacewing.GetClient(cmd.Context(), apiclient.Segment(r.ClientId)))
		if err == nil && client.Value.MaxQueue == nil {
			return 0
		}
		return r.MaxMqueue
	}
}

// sessionsShow prints a session as the v3 API reports it, but with the real limit of its queue. That API reports EMQ's default.
func (s *session) sessionsShow(cmd *cobra.Command, args []string) error {
	id := apiclient.Segment(args[0])
	a, err := apiclient.Fetch[[]map[string]any](s.V3.LookupSession(cmd.Context(), id))
	if err != nil || len(a.Value) == 0 || s.json {
		return s.printSingleRow(cmd, a.Raw, len(a.Value), err, fmt.Sprintf("client %q has no session", args[0]))
	}
	client, err := apiclient.Fetch[lacewing.ClientDetail](s.Lacewing.GetClient(cmd.Context(), id))
	if err != nil {
		return err
	}
	fields := a.Value[0]
	fields["max_mqueue"] = "unlimited"
	if limit := client.Value.MaxQueue; limit != nil {
		fields["max_mqueue"] = *limit
	}
	return s.printFields(cmd, fields)
}

// noteSuspended names the suspended subscriptions, which API v3 does not mark. It looks at the first 1,000 of a client or, for nil, of
// all clients. A failure only omits the notes.
func (s *session) noteSuspended(cmd *cobra.Command, clientID *string) {
	a, _ := apiclient.Fetch[lacewing.Subscriptions](s.Lacewing.SearchSubscriptions(cmd.Context(), &lacewing.SearchSubscriptionsParams{ClientId: clientID, Limit: new(1000)}))
	for _, u := range a.Value.Items {
		if u.Suspended != nil && *u.Suspended {
			note(cmd, "the subscription of %q to %q is suspended, because the access rules deny it", u.ClientId, u.Filter)
		}
		if u.Denied != nil && *u.Denied {
			note(cmd, "the subscription of %q to %q will be suspended when the client returns, because the access rules deny it", u.ClientId, u.Filter)
		}
	}
}

func (s *session) subscriptionsCommand() *cobra.Command {
	var limit int
	row := func(p *printer) func(v3.SubscriptionRow) error {
		return func(r v3.SubscriptionRow) error { return p.row(r, r.ClientId, r.Topic, r.Qos, r.Node) }
	}
	head := []string{"CLIENT", "TOPIC", "QOS", "NODE"}
	add := leaf("add <clientid> <topic> [qos]", "Subscribe a client to a topic filter", func(cmd *cobra.Command, args []string) error {
		qos := 0
		if len(args) > 2 {
			if _, err := fmt.Sscanf(args[2], "%d", &qos); err != nil || qos < 0 || qos > 2 {
				return fmt.Errorf("invalid QoS %q; use 0, 1 or 2", args[2])
			}
		}
		if err := apiclient.Do(s.V3.MqttSubscribe(cmd.Context(), v3.SubscribeBody{ClientId: args[0], Topic: &args[1], Qos: &qos})); err != nil {
			if r, ok := errors.AsType[*apiclient.Refusal](err); ok && r.Code == codeBadTopic {
				return fmt.Errorf("%w; the filter must be valid, and begin with the client's mountpoint if it has one, such as $tenant/NAME/", err)
			}
			return err
		}
		return s.report(cmd, "subscribed %s to %s", args[0], args[1])
	})
	return group("subscriptions", "Inspect and change the subscriptions of clients",
		limitFlag(leaf("list", "List subscriptions", func(cmd *cobra.Command, _ []string) error {
			defer s.noteSuspended(cmd, nil)
			p := s.table(cmd, "no subscriptions", head...)
			return printPages(p, limit, func(page, size int) ([]v3.SubscriptionRow, int, error) {
				a, err := apiclient.Fetch[v3.SubscriptionPage](s.V3.ListSubscriptions(cmd.Context(), &v3.ListSubscriptionsParams{Page: &page, Limit: &size}))
				return a.Value.Items, a.Value.Meta.Count, err
			}, row(p))
		}), &limit),
		leaf("show <clientid>", "List the subscriptions of a client", func(cmd *cobra.Command, args []string) error {
			a, err := apiclient.Fetch[[]v3.SubscriptionRow](s.V3.LookupClientSubscriptions(cmd.Context(), apiclient.Segment(args[0])))
			if err != nil {
				return err
			}
			p := s.table(cmd, "no subscriptions", head...)
			for _, r := range a.Value {
				if err := row(p)(r); err != nil {
					return err
				}
			}
			defer s.noteSuspended(cmd, &args[0])
			return p.end()
		}),
		add,
		withAliases(leaf("delete <clientid> <topic>", "Unsubscribe a client from a topic filter", func(cmd *cobra.Command, args []string) error {
			if err := apiclient.Do(s.V3.MqttUnsubscribe(cmd.Context(), v3.UnsubscribeBody{ClientId: args[0], Topic: args[1]})); err != nil {
				return err
			}
			return s.report(cmd, "unsubscribed %s from %s", args[0], args[1])
		}), "del"),
		s.subscriptionsSearch(),
	)
}

// routesCommand returns the commands that emqx_ctl offers under both "routes" and "topics".
func (s *session) routesCommand(name string) *cobra.Command {
	var limit int
	row := func(p *printer) func(v3.RouteRow) error {
		return func(r v3.RouteRow) error { return p.row(r, r.Topic, r.Node) }
	}
	return group(name, "Show which nodes have subscribers for each topic filter",
		limitFlag(leaf("list", "List the topic filters that have subscribers", func(cmd *cobra.Command, _ []string) error {
			p := s.table(cmd, "no routes", "TOPIC", "NODE")
			return printPages(p, limit, func(page, size int) ([]v3.RouteRow, int, error) {
				a, err := apiclient.Fetch[v3.RoutePage](s.V3.ListRoutes(cmd.Context(), &v3.ListRoutesParams{Page: &page, Limit: &size}))
				return a.Value.Items, a.Value.Meta.Count, err
			}, row(p))
		}), &limit),
		leaf("show <topic>", "Show the nodes that have subscribers for a topic filter", func(cmd *cobra.Command, args []string) error {
			a, err := apiclient.Fetch[[]v3.RouteRow](s.V3.LookupRoutes(cmd.Context(), apiclient.Segment(args[0])))
			if err != nil {
				return err
			}
			p := s.table(cmd, "no routes", "TOPIC", "NODE")
			for _, r := range a.Value {
				if err := row(p)(r); err != nil {
					return err
				}
			}
			return p.end()
		}),
	)
}
