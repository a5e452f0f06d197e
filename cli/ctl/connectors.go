package ctl

import (
	"cmp"
	"fmt"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/lacewing-mqtt/lacewing/cli/ctl/apiclient"
	"github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/internal/bytesize"
)

func (s *session) bridgesCommand() *cobra.Command {
	act := func(use, short string, verb lacewing.ConnectorVerb, done string) *cobra.Command {
		return leaf(use, short, func(cmd *cobra.Command, args []string) error {
			a := lacewing.ConnectorAction{Action: verb}
			if len(args) > 1 {
				a.Topic = &args[1]
			}
			if len(args) > 2 {
				qos, err := strconv.Atoi(args[2])
				a.Qos = &qos
				if err != nil || qos < 0 || qos > 2 {
					return fmt.Errorf("invalid QoS %q; use 0, 1 or 2", args[2])
				}
			}
			if err := apiclient.Do(s.Lacewing.ActOnConnector(cmd.Context(), lacewing.KindBridge, args[0], a)); err != nil {
				return err
			}
			return s.report(cmd, "bridge %s: %s", args[0], done)
		})
	}
	return group("bridges", "Manage bridges to other MQTT brokers",
		s.connectorsList(lacewing.KindBridge, "List bridges with their state and queue on each node", "no bridges are configured"),
		withSettings(leaf("add <name> <key=value>...", "Create a bridge on all nodes", s.addBridge), 2),
		withAliases(withSettings(leaf("set <name> <key=value>...", "Change the settings of a bridge", s.setBridge), 2), "update"),
		leaf("show <name>", "Show the settings of a bridge", s.showBridge),
		withSettings(leaf("test <name> [key=value]...", "Test the connection to a remote broker", s.testBridge), 1),
		s.deleteBridgeCommand(),
		s.deadLettersCommand(lacewing.KindBridge),
		leaf("skip <name>", "Move the messages that the remote broker rejects to the dead letters",
			s.skipQueued(lacewing.KindBridge, "a message is skipped only if the remote broker keeps rejecting it, or if it was unacknowledged when the bridge stopped")),
		leaf("start <name>", "Start a bridge", s.startBridge),
		act("stop <name>", "Stop a bridge and queue its messages", lacewing.ActionStop, "stopped; outgoing messages are queued"),
		withAliases(act("delete-queued <name>", "Delete a bridge's queued messages on all nodes", lacewing.ActionPurge, "deleted the queued messages"), "purge"),
		act("reset <name>", "Reset a bridge to its configuration", lacewing.ActionReset, "reset to its configuration"),
		act("detect-version <name>", "Make a bridge find its protocol version again", lacewing.ActionDetectVersion, "reconnecting; bridges list shows the version"),
		leaf("forwards <name>", "List the topic filters that a bridge forwards", s.bridgeForwards),
		act("add-forward <name> <filter>", "Start forwarding a topic filter to the remote broker", lacewing.ActionAddForward, "added the forward"),
		withAliases(act("delete-forward <name> <filter>", "Stop forwarding a topic filter", lacewing.ActionDelForward, "deleted the forward"), "del-forward"),
		leaf("subscriptions <name>", "List a bridge's subscriptions on the remote broker", s.bridgeSubscriptions),
		act("add-subscription <name> <filter> [qos]", "Subscribe to a topic filter on the remote broker", lacewing.ActionAddSubscription, "added the subscription"),
		withAliases(act("delete-subscription <name> <filter>", "Unsubscribe from a topic filter on the remote broker",
			lacewing.ActionDelSubscription, "deleted the subscription"), "del-subscription"),
	)
}

func (s *session) webhookCommand() *cobra.Command {
	act := func(use string, verb lacewing.ConnectorVerb, short, done string) *cobra.Command {
		return leaf(use, short, func(cmd *cobra.Command, _ []string) error {
			err := apiclient.Do(s.Lacewing.ActOnConnector(cmd.Context(), lacewing.KindWebHook, "web_hook", lacewing.ConnectorAction{Action: verb}))
			if err != nil {
				return requirePlugin("emqx_web_hook", err)
			}
			return s.report(cmd, "web hook: %s", done)
		})
	}
	return group("webhook", "Manage the web hook and its queue",
		s.connectorsList(lacewing.KindWebHook, "Show the web hook's state and queue on each node", "no web hook is loaded"),
		s.deadLettersCommand(lacewing.KindWebHook),
		act("stop", lacewing.ActionStop, "Stop posting events and queue them", "stopped; events are queued"),
		act("start", lacewing.ActionStart, "Resume posting events", "started"),
		withAliases(act("delete-queued", lacewing.ActionPurge, "Delete the queued events on all nodes", "deleted the queued events"), "purge"),
	)
}

func (s *session) connectorsList(kind lacewing.ConnectorKind, short, empty string) *cobra.Command {
	return leaf("list", short, func(cmd *cobra.Command, _ []string) error {
		all, err := s.Connectors(cmd.Context(), kind)
		if err != nil {
			return err
		}
		columns := []string{"NAME", "NODE", "STATE", "ADDRESS", "QUEUE", "OUT/S", "IN/S", "DROPPED", "DEAD", "LATE", "SIZE", "AGE"}
		if kind == lacewing.KindBridge {
			columns = append(columns, "VERSION")
		}
		p := s.table(cmd, empty, append(columns, "LAST ERROR")...)
		for _, c := range all {
			var age *float64
			if c.Oldest != nil {
				age = new(max(time.Since(*c.Oldest), 0).Seconds())
			}
			cells := []any{c.Name, c.Node, connectorState(c.State), orDash(c.Address), c.Queue, decimal(&c.Out), decimal(&c.In), c.Dropped, *cmp.Or(c.DeadLetters, new(0)), c.Late,
				bytesize.Format(c.QueueBytes), seconds(age)}
			if kind == lacewing.KindBridge {
				cells = append(cells, orDash(c.ProtoVer))
			}
			if err := p.row(c, append(cells, orDash(c.Error))...); err != nil {
				return err
			}
		}
		return p.end()
	})
}

// connectorState returns the display name of a state. The API's value for a failing connector is "away".
func connectorState(state lacewing.ConnectorState) string {
	if state == lacewing.ConnectorAway {
		return "failing"
	}
	return string(state)
}

func (s *session) startBridge(cmd *cobra.Command, args []string) error {
	c, err := s.StartBridge(cmd.Context(), args[0])
	switch {
	case err != nil:
		return err
	case c.State == lacewing.ConnectorAway:
		return fmt.Errorf("bridge %s was started but cannot connect, and will keep trying: %s", c.Name, clean(orDash(c.Error)))
	}
	return s.report(cmd, "bridge %s is %s on %s", c.Name, c.State, c.Node)
}

func (s *session) bridgeForwards(cmd *cobra.Command, args []string) error {
	c, err := s.Bridge(cmd.Context(), args[0])
	if err != nil {
		return err
	}
	p := s.table(cmd, "the bridge forwards no topics", "FILTER")
	for _, f := range c.Forwards {
		if err := p.row(f, f); err != nil {
			return err
		}
	}
	return p.end()
}

func (s *session) bridgeSubscriptions(cmd *cobra.Command, args []string) error {
	c, err := s.Bridge(cmd.Context(), args[0])
	if err != nil {
		return err
	}
	p := s.table(cmd, "the bridge has no subscriptions", "FILTER", "QOS")
	for _, x := range c.Subscriptions {
		if err := p.row(x, x.Topic, x.Qos); err != nil {
			return err
		}
	}
	return p.end()
}
