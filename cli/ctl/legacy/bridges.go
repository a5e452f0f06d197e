package legacy

import (
	"strconv"

	"github.com/lacewing-mqtt/lacewing/cli/ctl/apiclient"
	"github.com/lacewing-mqtt/lacewing/gen/lacewing"
)

// nodeBridges handles the bridge commands of EMQ 2.3, whose bridges connected Erlang nodes.
var nodeBridges = printOnly("there are no bridges between nodes here; those to an MQTT broker are configured: bridge.NAME.address")

func (c *call) bridges([]string) error {
	all, err := c.Bridges(c)
	for _, b := range all {
		status := "Stopped" // also while it is connecting
		if b.State == lacewing.ConnectorRunning {
			status = "Running"
		}
		c.printf("name: %s     status: %s\n", b.Name, status)
	}
	return err
}

func (c *call) startBridge(args []string) error {
	b, err := c.Bridge(c, args[0])
	if err != nil {
		return err
	}
	if b.State == lacewing.ConnectorRunning {
		c.printf("bridge already started.\n")
	} else if b, err = c.StartBridge(c, args[0]); b.State == lacewing.ConnectorRunning {
		c.printf("start bridge successfully.\n")
	} else if err == nil {
		c.printf("connect to remote failed.\n")
	}
	return err
}

func (c *call) stopBridge(args []string) error {
	if b, err := c.Bridge(c, args[0]); err == nil && b.State == lacewing.ConnectorStopped {
		c.printf("bridge not started.\n")
		return nil
	}
	return changeBridge(lacewing.ActionStop, "stop bridge")(c, args)
}

func (c *call) forwards(args []string) error {
	b, err := c.Bridge(c, args[0])
	for _, f := range b.Forwards {
		c.printf("topic:   %s\n", sanitize(f))
	}
	return err
}

func (c *call) bridgeSubscriptions(args []string) error {
	b, err := c.Bridge(c, args[0])
	for _, s := range b.Subscriptions {
		c.printf("topic: %s, qos: %d\n", sanitize(s.Topic), s.Qos)
	}
	return err
}

// changeBridge returns a command whose arguments are the bridge's name and, depending on verb, a filter and a QoS.
func changeBridge(verb lacewing.ConnectorVerb, what string) func(*call, []string) error {
	return func(c *call, args []string) error {
		a := lacewing.ConnectorAction{Action: verb}
		if len(args) > 1 {
			a.Topic = &args[1]
		}
		if len(args) > 2 {
			qos, err := strconv.Atoi(args[2])
			a.Qos = &qos
			if err != nil {
				return err
			}
		}
		if err := apiclient.Do(c.Lacewing.ActOnConnector(c, lacewing.KindBridge, args[0], a)); err != nil {
			return err
		}
		c.printf("%s successfully.\n", what)
		return nil
	}
}
