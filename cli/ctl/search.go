package ctl

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/lacewing-mqtt/lacewing/cli/ctl/apiclient"
	"github.com/lacewing-mqtt/lacewing/gen/lacewing"
)

// searchPage is the number of rows that a search requests at a time.
const searchPage = 1000

// printCursorPages prints up to limit rows of a list that is paged by cursor. A limit of 0 prints all rows.
func printCursorPages[Row any](p *printer, limit int, get func(cursor *string, size int) (rows []Row, next *string, err error), show func(Row) error) error {
	var cursor *string
	for shown := 0; ; {
		size := searchPage
		if limit > 0 {
			size = min(size, limit-shown)
		}
		rows, next, err := get(cursor, size)
		if err != nil {
			return err
		}
		for _, r := range rows {
			if err := show(r); err != nil {
				return err
			}
		}
		if shown += len(rows); next == nil || shown == limit {
			return p.end()
		}
		cursor = next
	}
}

func (s *session) clientsSearch() *cobra.Command {
	var state, sort, node, user, address string
	var limit int
	c := leaf("search [text]", "Search connected and offline clients",
		func(cmd *cobra.Command, args []string) error {
			in := &lacewing.SearchClientsParams{Node: optional[string](node), Username: optional[string](user), IpAddress: optional[string](address)}
			var err error
			if in.State, err = choose[lacewing.ClientState]("state", state, "online or offline"); err != nil {
				return err
			}
			if in.Sort, err = choose[lacewing.ClientOrder]("metric", sort, clientMetrics); err != nil {
				return err
			}
			if len(args) > 0 {
				in.Q = &args[0]
			}
			p := s.table(cmd, "no clients match", "CLIENT", "USER", "ADDRESS", "ONLINE", "SINCE", "SUBSCRIPTIONS", "QUEUE", "DROPPED", "NODE")
			return printCursorPages(p, limit, func(cursor *string, size int) ([]lacewing.Client, *string, error) {
				in.Cursor, in.Limit = cursor, &size
				a, err := apiclient.Fetch[lacewing.Clients](s.Lacewing.SearchClients(cmd.Context(), in))
				return a.Value.Items, a.Value.Next, err
			}, func(r lacewing.Client) error {
				since := "-"
				if r.Since != nil {
					since = r.Since.Local().Format(time.DateTime)
				}
				return p.row(r, r.ClientId, orDash(r.Username), orDash(r.Address), r.Connected, since, r.Subscriptions, r.Queue, r.Dropped, r.Node)
			})
		})
	c.Flags().StringVar(&state, "state", "", "show only clients in this `STATE`: online or offline")
	c.Flags().StringVar(&sort, "sort", "", "sort by this `METRIC`, highest first: "+clientMetrics)
	c.Flags().StringVar(&node, "node", "", "search only the node with this `NAME`")
	c.Flags().StringVar(&user, "username", "", "show only clients with exactly this `USERNAME`")
	c.Flags().StringVar(&address, "address", "", "show only connected clients with exactly this `IP` address")
	return limitFlag(c, &limit)
}

func (s *session) clientsAbout() *cobra.Command {
	return leaf("about <clientid>", "Show all details of a connected or offline client", func(cmd *cobra.Command, args []string) error {
		a, err := apiclient.Fetch[map[string]any](s.Lacewing.GetClient(cmd.Context(), apiclient.Segment(args[0])))
		return s.show(cmd, a.Raw, err, func() error { return s.printFields(cmd, a.Value) })
	})
}

func (s *session) clientsQueue() *cobra.Command {
	limit := 20
	c := leaf("queue <clientid>", "Show the first queued messages of a client", func(cmd *cobra.Command, args []string) error {
		a, err := apiclient.Fetch[lacewing.Queue](s.Lacewing.GetClientQueue(cmd.Context(), apiclient.Segment(args[0]), &lacewing.GetClientQueueParams{Limit: &limit}))
		if err != nil {
			return err
		}
		p := s.table(cmd, "no queued messages", "PUBLISHED", "TOPIC", "QOS", "PUBLISHER", "BYTES", "PAYLOAD")
		for _, m := range a.Value.Items {
			payload := string(m.Payload)
			if !utf8.ValidString(payload) {
				payload = fmt.Sprintf("%x", m.Payload[:min(len(m.Payload), 32)])
			}
			if err := p.row(m, m.At.Local().Format(time.DateTime), m.Topic, m.Qos, orDash(m.From), m.Size, payload); err != nil {
				return err
			}
		}
		return p.end()
	})
	c.Flags().IntVarP(&limit, "limit", "n", limit, "maximum `NUMBER` of rows, up to 1000")
	return c
}

// clientSelection holds the flags that apply a command to every client that a search finds.
type clientSelection struct {
	matching string
	expect   int
}

func (m *clientSelection) flags(c *cobra.Command) {
	c.Flags().StringVar(&m.matching, "matching", "", "apply to every client that a search for `TEXT` finds")
	c.Flags().IntVar(&m.expect, "expect", -1, "`NUMBER` of clients that --matching must find; skips the confirmation prompt")
	one := c.Args
	c.Args = func(cmd *cobra.Command, args []string) error {
		switch {
		case !cmd.Flags().Changed("matching"):
			return one(cmd, args)
		case len(args) > 0:
			return errors.New("give either a client ID or --matching, not both")
		}
		return nil
	}
}

// applyToClients applies an action to the client in args, or to all clients that m selects. done begins the result
// message: "disconnected".
func (s *session) applyToClients(cmd *cobra.Command, m *clientSelection, args []string, a lacewing.ClientAction, done string) error {
	if len(args) > 0 {
		a.ClientIds, a.Expected = &args, 1
	} else {
		a.Q, a.Expected = &m.matching, m.expect
		if m.expect < 0 {
			one := 1
			found, err := apiclient.Fetch[lacewing.Clients](s.Lacewing.SearchClients(cmd.Context(), &lacewing.SearchClientsParams{Q: a.Q, State: a.State, Limit: &one}))
			if err != nil {
				return err
			}
			a.Expected = found.Value.Total
			if err := confirm(cmd, a.Expected); err != nil {
				return err
			}
		}
	}
	out, err := apiclient.Fetch[lacewing.ClientActionDone](s.Lacewing.ActOnClients(cmd.Context(), a))
	return s.show(cmd, out.Raw, err, func() error {
		result := done + " " + count(out.Value.Done, "client")
		if out.Value.Failed > 0 {
			return fmt.Errorf("%s; %d more no longer existed or could not be reached", result, out.Value.Failed)
		}
		return s.report(cmd, "%s", result)
	})
}

// confirm asks the operator to type the number of matching clients. Without a terminal it fails, so that a script has
// to pass --expect.
func confirm(cmd *cobra.Command, found int) error {
	if found == 0 {
		return errors.New("no clients match")
	}
	unconfirmed := fmt.Errorf("found %s and changed nothing; to confirm, add --expect %d", count(found, "client"), found)
	in := cmd.InOrStdin()
	if _, ok := terminalOf(in); !ok {
		return unconfirmed
	}
	fmt.Fprintf(cmd.ErrOrStderr(), "Found %s. Type that number to confirm: ", count(found, "client"))
	line, err := bufio.NewReader(io.LimitReader(in, 100)).ReadString('\n')
	if err != nil || strings.TrimSpace(line) != fmt.Sprint(found) {
		return unconfirmed
	}
	return nil
}

func (s *session) clientsKick() *cobra.Command {
	var m clientSelection
	c := leaf("kick <clientid>", "Disconnect a client", func(cmd *cobra.Command, args []string) error {
		if len(args) > 0 {
			if err := apiclient.Do(s.V3.KickoutConnection(cmd.Context(), apiclient.Segment(args[0]))); err != nil {
				if r := apiclient.Refused(err); r != nil && r.NotFound() {
					return fmt.Errorf("client %q is not connected", args[0])
				}
				return fmt.Errorf("cannot disconnect client %q: %w", args[0], err)
			}
			return s.report(cmd, "disconnected client %s", args[0])
		}
		online := lacewing.Online
		return s.applyToClients(cmd, &m, args, lacewing.ClientAction{Action: lacewing.Kick, State: &online}, "disconnected")
	})
	m.flags(c)
	return c
}

func (s *session) clientsBan() *cobra.Command {
	var m clientSelection
	var reason string
	length := 10 * time.Minute
	c := leaf("ban <clientid>", "Disconnect a client and ban it temporarily", func(cmd *cobra.Command, args []string) error {
		seconds := int64(length / time.Second)
		return s.applyToClients(cmd, &m, args, lacewing.ClientAction{Action: lacewing.Ban, Seconds: &seconds, Reason: optional[string](reason)}, "banned")
	})
	m.flags(c)
	DurationVar(c.Flags(), &length, "for", "`DURATION` of the ban, such as 30m or 7d")
	c.Flags().StringVar(&reason, "reason", "", "reason to record with the ban (`TEXT`)")
	return c
}

func (s *session) sessionsDelete() *cobra.Command {
	var m clientSelection
	c := leaf("delete <clientid>", "Delete a session with its subscriptions and queued messages", func(cmd *cobra.Command, args []string) error {
		if len(args) > 0 {
			err := apiclient.Do(s.Control.DropSession(cmd.Context(), apiclient.Segment(args[0])))
			if r := apiclient.Refused(err); r != nil && r.Status == http.StatusNotFound { // another node may have it
				err = s.deleteRemoteSession(cmd.Context(), args[0])
			}
			if err != nil {
				return err
			}
			return s.report(cmd, "deleted the session of client %s", args[0])
		}
		return s.applyToClients(cmd, &m, args, lacewing.ClientAction{Action: lacewing.EndSession}, "deleted the sessions of")
	})
	m.flags(c)
	return withAliases(c, "del", "drop")
}

// deleteRemoteSession deletes a session on whichever node has it.
func (s *session) deleteRemoteSession(ctx context.Context, id string) error {
	ctx = apiclient.WithWarn(ctx, func(string) {}) // an omitted node matters only if no other has the session, and then the error names it
	action := lacewing.ClientAction{Action: lacewing.EndSession, ClientIds: &[]string{id}, Expected: 1}
	out, err := apiclient.Fetch[lacewing.ClientActionDone](s.Lacewing.ActOnClients(ctx, action))
	switch r := apiclient.Refused(err); {
	case r != nil && r.Reason == lacewing.CodeCountMismatch:
		if out.Omitted != "" {
			return fmt.Errorf("cannot delete the session of client %s: no response from %s, which may have it", id, out.Omitted)
		}
		return fmt.Errorf("no session for client %s on any node", id)
	case err != nil:
		return fmt.Errorf("cannot delete the session of client %s: %w", id, err)
	case out.Value.Done == 0:
		return fmt.Errorf("cannot delete the session of client %s: it has just moved or ended, or its node stopped responding; try again", id)
	}
	return nil
}

func (s *session) subscriptionsSearch() *cobra.Command {
	var topic, clientID, node string
	var limit int
	c := leaf("search [text]", "Search subscriptions", func(cmd *cobra.Command, args []string) error {
		in := &lacewing.SearchSubscriptionsParams{Topic: optional[string](topic), ClientId: optional[string](clientID), Node: optional[string](node)}
		if len(args) > 0 {
			in.Q = &args[0]
		}
		p := s.table(cmd, "no subscriptions match", "CLIENT", "FILTER", "QOS", "ONLINE", "NODE")
		return printCursorPages(p, limit, func(cursor *string, size int) ([]lacewing.Subscription, *string, error) {
			in.Cursor, in.Limit = cursor, &size
			a, err := apiclient.Fetch[lacewing.Subscriptions](s.Lacewing.SearchSubscriptions(cmd.Context(), in))
			return a.Value.Items, a.Value.Next, err
		}, func(r lacewing.Subscription) error { return p.row(r, r.ClientId, r.Filter, r.Qos, r.Connected, r.Node) })
	})
	c.Flags().StringVar(&topic, "topic", "", "show only subscriptions that would receive a message on this `TOPIC`")
	c.Flags().StringVar(&clientID, "client", "", "show only the subscriptions of the client with this `ID`")
	c.Flags().StringVar(&node, "node", "", "search only the node with this `NAME`")
	return limitFlag(c, &limit)
}

func (s *session) eventsCommand() *cobra.Command {
	const kinds = "connected, disconnected, taken_over, kicked, refused_login, refused_publish, refused_subscribe, subscription_resumed, dropped, slow or session_ended"
	var user, kind, connector, filter string
	limit := 50
	c := leaf("events [clientid]", "List recent events of clients and connectors, newest first", func(cmd *cobra.Command, args []string) error {
		only, err := choose[lacewing.EventKind]("kind of event", kind, kinds)
		if err != nil {
			return err
		}
		in := &lacewing.ListEventsParams{Username: optional[string](user), Kind: only, Limit: &limit, Connector: optional[string](connector), Topic: optional[string](filter)}
		if len(args) > 0 {
			in.ClientId = &args[0]
		}
		a, err := apiclient.Fetch[lacewing.Events](s.Lacewing.ListEvents(cmd.Context(), in))
		if err != nil {
			return err
		}
		p := s.table(cmd, "no events", "TIME", "CLIENT", "USER", "EVENT", "COUNT", "BY", "REASON", "TOPIC", "ADDRESS", "NODE")
		for _, e := range a.Value.Items {
			if err := p.row(e, e.At.Local().Format(time.DateTime), *cmp.Or(e.Connector, &e.ClientId), orDash(e.Username), e.Kind, e.Count, orDash(e.By), orDash(e.Reason), orDash(e.Topic), orDash(e.Address), e.Node); err != nil {
				return err
			}
		}
		return p.end()
	})
	c.Flags().StringVar(&user, "of-user", "", "show only the events of this `USERNAME`")
	c.Flags().StringVar(&connector, "connector", "", "show only the events of this `CONNECTOR`, such as bridge/hub, sink/db or web_hook")
	c.Flags().StringVar(&filter, "topic", "", "show only events whose topic matches this `FILTER`")
	c.Flags().StringVar(&kind, "kind", "", "show only events of this `KIND`: "+kinds)
	c.Flags().IntVarP(&limit, "limit", "n", limit, "maximum `NUMBER` of rows, up to 1000")
	return c
}
