package ctl

import (
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/lacewing-mqtt/lacewing/cli/ctl/apiclient"
	"github.com/lacewing-mqtt/lacewing/gen/lacewing"
)

// withSettings lets a command take any number of arguments from least on.
func withSettings(c *cobra.Command, least int) *cobra.Command {
	c.Args = func(cmd *cobra.Command, args []string) error {
		if len(args) < least {
			return fmt.Errorf("usage: %s", cmd.UseLine())
		}
		return nil
	}
	return c
}

// applyBridgeSettings adds the key=value arguments to the settings of the named bridge, which may be nil.
func applyBridgeSettings(settings lacewing.BridgeSettings, name string, args []string) (lacewing.BridgeSettings, error) {
	if settings == nil {
		settings = lacewing.BridgeSettings{}
	}
	for i, arg := range args {
		key, value, ok := strings.Cut(arg, "=")
		if !ok { // the argument is not quoted, because it may be a password
			return nil, fmt.Errorf("setting %d is not of the form key=value", i+1)
		}
		settings[strings.TrimPrefix(strings.TrimSpace(key), "bridge."+name+".")] = value
	}
	return settings, nil
}

func (s *session) addBridge(cmd *cobra.Command, args []string) error {
	settings, err := applyBridgeSettings(nil, args[0], args[1:])
	if err != nil {
		return err
	}
	if err := apiclient.Do(s.Lacewing.CreateBridge(cmd.Context(), lacewing.NewBridge{Name: args[0], Settings: settings})); err != nil {
		return err
	}
	return s.report(cmd, "created bridge %s", args[0])
}

func (s *session) bridgeDefinition(cmd *cobra.Command, name string) (lacewing.Bridge, error) {
	b, err := apiclient.Fetch[lacewing.Bridge](s.Lacewing.GetBridge(cmd.Context(), name))
	return b.Value, err
}

func (s *session) setBridge(cmd *cobra.Command, args []string) error {
	b, err := s.bridgeDefinition(cmd, args[0])
	if err == nil {
		b.Settings, err = applyBridgeSettings(b.Settings, args[0], args[1:])
	}
	if err == nil {
		err = apiclient.Do(s.Lacewing.UpdateBridge(cmd.Context(), args[0], lacewing.BridgeUpdate{Settings: b.Settings}, apiclient.IfMatch(b.Etag)))
	}
	if err != nil {
		return err
	}
	return s.report(cmd, "changed bridge %s", args[0])
}

func (s *session) showBridge(cmd *cobra.Command, args []string) error {
	b, err := s.bridgeDefinition(cmd, args[0])
	if err != nil {
		return err
	}
	p := s.table(cmd, "the bridge has no settings", "KEY", "VALUE", "SOURCE")
	for _, key := range slices.Sorted(maps.Keys(b.Settings)) {
		row := map[string]string{"key": key, "value": b.Settings[key], "source": string(b.Source)}
		if err := p.row(row, key, b.Settings[key], b.Source); err != nil {
			return err
		}
	}
	return p.end()
}

func (s *session) testBridge(cmd *cobra.Command, args []string) error {
	b, err := s.bridgeDefinition(cmd, args[0])
	if e, ok := errors.AsType[*apiclient.Refusal](err); err != nil && (!ok || e.Status != http.StatusNotFound || len(args) == 1) {
		return err
	}
	if b.Settings, err = applyBridgeSettings(b.Settings, args[0], args[1:]); err != nil {
		return err
	}
	r, err := apiclient.Fetch[lacewing.BridgeTestResult](s.Lacewing.TestBridge(cmd.Context(), lacewing.BridgeTest{Name: &args[0], Settings: b.Settings}))
	switch {
	case err != nil:
		return err
	case !r.Value.Ok:
		return fmt.Errorf("cannot connect: %s", clean(orDash(r.Value.Error)))
	}
	return s.report(cmd, "%s", strings.Join(append([]string{"The remote broker accepted the connection."}, r.Value.Notes...), " "))
}

func (s *session) deleteBridgeCommand() *cobra.Command {
	var endSession bool
	c := leaf("delete <name>", "Delete a bridge", func(cmd *cobra.Command, args []string) error { return s.deleteBridge(cmd, args[0], endSession) })
	c.Flags().BoolVar(&endSession, "end-session", false, "first end the bridge's session at the remote broker, with the messages that are queued there")
	return c
}

func (s *session) deleteBridge(cmd *cobra.Command, name string, endSession bool) error {
	b, err := s.bridgeDefinition(cmd, name)
	if err != nil {
		return err
	}
	text := "deleted bridge " + name
	switch {
	case b.Source == lacewing.BridgeFromFile: // the deletion is refused, so the session must not end either
	case endSession:
		action := lacewing.ConnectorAction{Action: lacewing.ActionEndSession}
		if err := apiclient.Do(s.Lacewing.ActOnConnector(cmd.Context(), lacewing.KindBridge, name, action)); err != nil {
			return fmt.Errorf("the bridge was not deleted: %w", err)
		}
		text += ", and ended its session at the remote broker"
	case !slices.Contains([]string{"true", "on"}, b.Settings["clean_start"]):
		text += "; its session at the remote broker remains, and a new bridge of that name gets the messages that are queued there (see --end-session)"
	}
	if err := apiclient.Do(s.Lacewing.DeleteBridge(cmd.Context(), name)); err != nil {
		return err
	}
	rows, _ := s.Connectors(cmd.Context(), lacewing.KindBridge) // only for the hint
	if slices.ContainsFunc(rows, func(c lacewing.Connector) bool { return c.Name == name }) {
		text += "; its queued messages and dead letters remain (see bridges delete-queued and bridges dead-letters)"
	}
	return s.report(cmd, "%s", text)
}
