package ctl

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/lacewing-mqtt/lacewing/ctl/ask"
	"github.com/lacewing-mqtt/lacewing/gen/lacewing"
)

// searchPage is how many rows a search asks for at once.
const searchPage = 1000

// whole prints all pages of a search, or so many rows.
func whole[Row any](p *printer, limit int, get func(cursor *string, size int) (rows []Row, next *string, err error), show func(Row) error) error {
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
	var state, sort, node string
	var limit int
	c := leaf("search [text]", "Find clients, connected or away, by the beginning of client id, user name or address; * is any text, id:, user: and address: look there alone",
		func(cmd *cobra.Command, args []string) error {
			in := &lacewing.SearchClientsParams{State: said[lacewing.ClientState](state), Sort: said[lacewing.ClientOrder](sort), Node: said[string](node)}
			if len(args) > 0 {
				in.Q = &args[0]
			}
			p := s.printer(cmd, "CLIENT", "USER", "ADDRESS", "ONLINE", "SINCE", "SUBSCRIPTIONS", "QUEUE", "DROPPED", "NODE")
			return whole(p, limit, func(cursor *string, size int) ([]lacewing.Client, *string, error) {
				in.Cursor, in.Limit = cursor, &size
				a, err := ask.Fetch[lacewing.Clients](s.Own.SearchClients(cmd.Context(), in))
				return a.Value.Items, a.Value.Next, err
			}, func(r lacewing.Client) error {
				since := "-"
				if r.Since != nil {
					since = r.Since.Local().Format(time.DateTime)
				}
				return p.row(r, r.ClientId, or(r.Username), or(r.Address), r.Connected, since, r.Subscriptions, r.Queue, r.Dropped, r.Node)
			})
		})
	c.Flags().StringVar(&state, "state", "", "online or offline alone (`STATE`)")
	c.Flags().StringVar(&sort, "sort", "", "highest first: queue, age, dropped, ack_time, in, out or reconnects (`FIGURE`)")
	c.Flags().StringVar(&node, "node", "", "of this node alone (`NAME`)")
	return limitFlag(c, &limit)
}

func (s *session) clientsAbout() *cobra.Command {
	return leaf("about <clientid>", "Show all about one client, connected or away", func(cmd *cobra.Command, args []string) error {
		a, err := ask.Fetch[map[string]any](s.Own.GetClient(cmd.Context(), args[0]))
		if err != nil {
			return err
		}
		if s.json {
			return printJSON(cmd.OutOrStdout(), a.Raw)
		}
		return s.members(cmd, a.Value)
	})
}

func (s *session) clientsQueue() *cobra.Command {
	limit := 20
	c := leaf("queue <clientid>", "Look at the first messages that wait for a client; they stay there", func(cmd *cobra.Command, args []string) error {
		a, err := ask.Fetch[lacewing.Queue](s.Own.GetClientQueue(cmd.Context(), args[0], &lacewing.GetClientQueueParams{Limit: &limit}))
		if err != nil {
			return err
		}
		p := s.printer(cmd, "PUBLISHED", "TOPIC", "QOS", "FROM", "BYTES", "PAYLOAD")
		for _, m := range a.Value.Items {
			payload := string(m.Payload)
			if !utf8.ValidString(payload) {
				payload = fmt.Sprintf("%x", m.Payload[:min(len(m.Payload), 32)])
			}
			if err := p.row(m, m.At.Local().Format(time.DateTime), m.Topic, m.Qos, or(m.From), m.Size, payload); err != nil {
				return err
			}
		}
		return p.end()
	})
	c.Flags().IntVarP(&limit, "limit", "n", limit, "most rows to print, up to 1000")
	return c
}

// many is an action on all clients that a search finds.
type many struct {
	matching string
	expect   int
}

func (m *many) flags(c *cobra.Command) {
	c.Flags().StringVar(&m.matching, "matching", "", "all clients that lacewing ctl clients search finds for this (`TEXT`)")
	c.Flags().IntVar(&m.expect, "expect", -1, "with --matching: how many these are; without it that is asked for (`NUMBER`)")
	one := c.Args
	c.Args = func(cmd *cobra.Command, args []string) error {
		switch {
		case !cmd.Flags().Changed("matching"):
			return one(cmd, args)
		case len(args) > 0:
			return errors.New("name a client id, or those with --matching, not both")
		}
		return nil
	}
}

// act does something to the client of that id, or to all that match.
func (s *session) act(cmd *cobra.Command, m *many, args []string, a lacewing.ClientAction, done string) error {
	if len(args) > 0 {
		a.ClientIds, a.Expected = &args, 1
	} else {
		a.Q, a.Expected = &m.matching, m.expect
		if m.expect < 0 {
			one := 1
			found, err := ask.Fetch[lacewing.Clients](s.Own.SearchClients(cmd.Context(), &lacewing.SearchClientsParams{Q: a.Q, State: a.State, Limit: &one}))
			if err != nil {
				return err
			}
			a.Expected = found.Value.Total
			if err := confirm(cmd, a.Expected); err != nil {
				return err
			}
		}
	}
	out, err := ask.Fetch[lacewing.ClientActionDone](s.Own.ActOnClients(cmd.Context(), a))
	if err != nil {
		return err
	}
	if s.json {
		return printJSON(cmd.OutOrStdout(), out.Raw)
	}
	whole := fmt.Sprintf("%d clients are %s", out.Value.Done, done)
	if out.Value.Done == 1 {
		whole = "1 client is " + done
	}
	if out.Value.Failed > 0 {
		return fmt.Errorf("%s; %d had gone or could not be reached", whole, out.Value.Failed)
	}
	return s.say(cmd, "%s", whole)
}

// confirm has people type the number of clients; programs have to know it.
func confirm(cmd *cobra.Command, found int) error {
	add := fmt.Errorf("%d clients match, and nothing was done; to go on add --expect %d", found, found)
	in, ok := cmd.InOrStdin().(*os.File)
	if found == 0 {
		return errors.New("no client matches")
	} else if !ok || !term.IsTerminal(int(in.Fd())) {
		return add
	}
	fmt.Fprintf(cmd.ErrOrStderr(), "%d clients match. To go on type their number: ", found)
	line, err := bufio.NewReader(io.LimitReader(in, 100)).ReadString('\n')
	if err != nil || strings.TrimSpace(line) != fmt.Sprint(found) {
		return add
	}
	return nil
}

func (s *session) clientsKick() *cobra.Command {
	var m many
	c := leaf("kick <clientid>", "Close the connection of a client, or of all that match", func(cmd *cobra.Command, args []string) error {
		if len(args) > 0 {
			if err := ask.Do(s.V3.KickoutConnection(cmd.Context(), args[0])); err != nil {
				return fmt.Errorf("client %s: %w", args[0], err)
			}
			return s.say(cmd, "client %s is disconnected", args[0])
		}
		online := lacewing.Online
		return s.act(cmd, &m, args, lacewing.ClientAction{Action: lacewing.Kick, State: &online}, "disconnected")
	})
	m.flags(c)
	return c
}

func (s *session) clientsBan() *cobra.Command {
	var m many
	var reason string
	length := 10 * time.Minute
	c := leaf("ban <clientid>", "Disconnect a client, or all that match, and keep them out for a time", func(cmd *cobra.Command, args []string) error {
		seconds := int64(length / time.Second)
		return s.act(cmd, &m, args, lacewing.ClientAction{Action: lacewing.Ban, Seconds: &seconds, Reason: said[string](reason)}, "banned")
	})
	m.flags(c)
	c.Flags().DurationVar(&length, "for", length, "how long (`TIME`)")
	c.Flags().StringVar(&reason, "reason", "", "why; it is kept with the ban (`TEXT`)")
	return c
}

func (s *session) sessionsDrop() *cobra.Command {
	var m many
	c := leaf("drop <clientid>", "End a session, with its subscriptions and queue, or those of all clients that match", func(cmd *cobra.Command, args []string) error {
		if len(args) > 0 {
			if err := ask.Do(s.Control.DropSession(cmd.Context(), args[0])); err != nil {
				return err
			}
			return s.say(cmd, "session %s is gone", args[0])
		}
		return s.act(cmd, &m, args, lacewing.ClientAction{Action: lacewing.EndSession}, "without a session now")
	})
	m.flags(c)
	return c
}

func (s *session) subscriptionsSearch() *cobra.Command {
	var topic, client, node string
	var limit int
	c := leaf("search [text]", "Find subscriptions by the beginning of the filter, or with *TEXT by a part of it", func(cmd *cobra.Command, args []string) error {
		in := &lacewing.SearchSubscriptionsParams{Topic: said[string](topic), ClientId: said[string](client), Node: said[string](node)}
		if len(args) > 0 {
			in.Q = &args[0]
		}
		p := s.printer(cmd, "CLIENT", "FILTER", "QOS", "ONLINE", "NODE")
		return whole(p, limit, func(cursor *string, size int) ([]lacewing.Subscription, *string, error) {
			in.Cursor, in.Limit = cursor, &size
			a, err := ask.Fetch[lacewing.Subscriptions](s.Own.SearchSubscriptions(cmd.Context(), in))
			return a.Value.Items, a.Value.Next, err
		}, func(r lacewing.Subscription) error { return p.row(r, r.ClientId, r.Filter, r.Qos, r.Connected, r.Node) })
	})
	c.Flags().StringVar(&topic, "topic", "", "those that get a message of this topic (`TOPIC`)")
	c.Flags().StringVar(&client, "client", "", "those of this client (`ID`)")
	c.Flags().StringVar(&node, "node", "", "of this node alone (`NAME`)")
	return limitFlag(c, &limit)
}

func (s *session) eventsCommand() *cobra.Command {
	var user, kind string
	limit := 50
	c := leaf("events [clientid]", "Tell what happened to clients, the latest first: who came, who left and why, what was refused or dropped", func(cmd *cobra.Command, args []string) error {
		in := &lacewing.ListEventsParams{Username: said[string](user), Kind: said[lacewing.EventKind](kind), Limit: &limit}
		if len(args) > 0 {
			in.ClientId = &args[0]
		}
		a, err := ask.Fetch[lacewing.Events](s.Own.ListEvents(cmd.Context(), in))
		if err != nil {
			return err
		}
		p := s.printer(cmd, "AT", "CLIENT", "USER", "EVENT", "COUNT", "BY", "REASON", "TOPIC", "ADDRESS", "NODE")
		for _, e := range a.Value.Items {
			if err := p.row(e, e.At.Local().Format(time.DateTime), e.ClientId, or(e.Username), e.Kind, e.Count, or(e.By), or(e.Reason), or(e.Topic), or(e.Address), e.Node); err != nil {
				return err
			}
		}
		return p.end()
	})
	c.Flags().StringVar(&user, "of-user", "", "those of this user (`NAME`)")
	c.Flags().StringVar(&kind, "kind", "", "connected, disconnected, taken_over, kicked, refused_login, refused_publish, refused_subscribe, dropped or session_ended (`KIND`)")
	c.Flags().IntVarP(&limit, "limit", "n", limit, "most rows to print, up to 1000")
	return c
}
