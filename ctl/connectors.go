package ctl

import (
	"errors"
	"fmt"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/lacewing-mqtt/lacewing/ctl/ask"
	"github.com/lacewing-mqtt/lacewing/gen/lacewing"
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
				if a.Qos = &qos; err != nil || qos < 0 || qos > 2 {
					return errors.New("the QoS is 0, 1 or 2")
				}
			}
			if err := ask.Do(s.Own.ActOnConnector(cmd.Context(), lacewing.KindBridge, args[0], a)); err != nil {
				return err
			}
			return s.say(cmd, "bridge %s %s", args[0], done)
		})
	}
	return group("bridges", "Bridges to other MQTT brokers",
		s.connectorsList(lacewing.KindBridge),
		leaf("start <name>", "Start a bridge, and say whether it connects", s.startBridge),
		act("stop <name>", "Disconnect a bridge; its messages wait", lacewing.ActionStop, "is stopped; its messages wait"),
		act("purge <name>", "Drop the messages that wait, on all nodes", lacewing.ActionPurge, "has an empty queue"),
		act("reset <name>", "Take back all starts, stops and changes of topics", lacewing.ActionReset, "is as configured"),
		leaf("forwards <name>", "List the filters whose messages go out", s.bridgeForwards),
		act("add-forward <name> <filter>", "Have more messages go out", lacewing.ActionAddForward, "forwards it"),
		act("del-forward <name> <filter>", "Have them go out no more", lacewing.ActionDelForward, "forwards it no more"),
		leaf("subscriptions <name>", "List the filters whose messages come in", s.bridgeSubscriptions),
		act("add-subscription <name> <filter> [qos]", "Have more messages come in", lacewing.ActionAddSubscription, "subscribes to it"),
		act("del-subscription <name> <filter>", "Have them come in no more", lacewing.ActionDelSubscription, "unsubscribes from it"),
	)
}

func (s *session) webhookCommand() *cobra.Command {
	act := func(verb lacewing.ConnectorVerb, short, done string) *cobra.Command {
		return leaf(string(verb), short, func(cmd *cobra.Command, _ []string) error {
			err := ask.Do(s.Own.ActOnConnector(cmd.Context(), lacewing.KindWebHook, "web_hook", lacewing.ConnectorAction{Action: verb}))
			if err != nil {
				return needs("emqx_web_hook", err)
			}
			return s.say(cmd, "the web hook %s", done)
		})
	}
	return group("webhook", "The web hook and its queue",
		s.connectorsList(lacewing.KindWebHook),
		act(lacewing.ActionStop, "Post nothing; events wait", "is stopped; its events wait"),
		act(lacewing.ActionStart, "Post again", "is started"),
		act(lacewing.ActionPurge, "Drop the events that wait, on all nodes", "has an empty queue"),
	)
}

func (s *session) connectorsList(kind lacewing.ConnectorKind) *cobra.Command {
	return leaf("list", "Show state, queue, rates and the last error on each node", func(cmd *cobra.Command, _ []string) error {
		all, err := s.Connectors(cmd.Context(), kind)
		if err != nil {
			return err
		}
		p := s.printer(cmd, "NAME", "NODE", "STATE", "ADDRESS", "QUEUE", "OUT/S", "IN/S", "DROPPED", "LATE", "LAST ERROR")
		for _, c := range all {
			err := p.row(c, c.Name, c.Node, c.State, or(c.Address), c.Queue, decimal(&c.Out), decimal(&c.In), c.Dropped, c.Late, or(c.Error))
			if err != nil {
				return err
			}
		}
		return p.end()
	})
}

func (s *session) startBridge(cmd *cobra.Command, args []string) error {
	c, err := s.StartBridge(cmd.Context(), args[0])
	switch {
	case err != nil:
		return err
	case c.State == lacewing.ConnectorAway:
		return fmt.Errorf("bridge %s is started and goes on trying to connect: %s", c.Name, clean(or(c.Error)))
	}
	return s.say(cmd, "bridge %s is %s on %s", c.Name, c.State, c.Node)
}

func (s *session) bridgeForwards(cmd *cobra.Command, args []string) error {
	c, err := s.Bridge(cmd.Context(), args[0])
	if err != nil {
		return err
	}
	p := s.printer(cmd, "FILTER")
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
	p := s.printer(cmd, "FILTER", "QOS")
	for _, x := range c.Subscriptions {
		if err := p.row(x, x.Topic, x.Qos); err != nil {
			return err
		}
	}
	return p.end()
}
