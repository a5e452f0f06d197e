package ctl

import (
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/lacewing-mqtt/lacewing/cli/ctl/apiclient"
	"github.com/lacewing-mqtt/lacewing/gen/lacewing"
)

// This file has the commands that take a password, the superuser flag or the whole login from a device user.

// addKeepConnectionsFlag adds that flag. The result returns the field disconnect of the request, which is absent by default.
func addKeepConnectionsFlag(c *cobra.Command) func() *bool {
	keep := c.Flags().Bool("keep-connections", false, "leave the clients connected with their present rights")
	return func() *bool {
		if *keep {
			return new(false)
		}
		return nil
	}
}

func (s *session) updateCredential(api credentialAPI) *cobra.Command {
	var disconnect func() *bool
	c := leaf("update "+api.arg+" [password]", "Change the password of a "+api.kind, func(cmd *cobra.Command, args []string) error {
		password, err := passwordArg(cmd, args, api.kind)
		if err != nil {
			return err
		}
		user := lacewing.DeviceUserPassword{Name: args[0], Password: password, Disconnect: disconnect()}
		if err := apiclient.Do(s.Lacewing.SetDeviceUserPassword(cmd.Context(), &lacewing.SetDeviceUserPasswordParams{Kind: &api.stored}, user)); err != nil {
			return err
		}
		return s.report(cmd, "changed the password of %s %s", api.kind, args[0])
	})
	disconnect = addKeepConnectionsFlag(c)
	return c
}

func (s *session) setSuperuser(kind lacewing.DeviceUserKind, noun string) *cobra.Command {
	var disconnect func() *bool
	c := leaf("superuser <name> <on|off>", "Let a "+noun+" bypass all access rules, or stop that", func(cmd *cobra.Command, args []string) error {
		if args[1] != "on" && args[1] != "off" {
			return fmt.Errorf("expected on or off, not %q", args[1])
		}
		flag := lacewing.DeviceUserSuperuser{Name: args[0], Superuser: args[1] == "on", Disconnect: disconnect()}
		if err := apiclient.Do(s.Lacewing.SetDeviceUserSuperuser(cmd.Context(), &lacewing.SetDeviceUserSuperuserParams{Kind: &kind}, flag)); err != nil {
			return err
		}
		if !flag.Superuser && flag.Disconnect == nil {
			return s.report(cmd, "the superuser flag of %s %s is off", noun, args[0])
		}
		return s.report(cmd, "the superuser flag of %s %s is %s from its next login", noun, args[0], args[1])
	})
	disconnect = addKeepConnectionsFlag(c)
	return c
}

type deletion = apiclient.Response[lacewing.DeviceUsersDeleted]

func (s *session) deleteCredential(api credentialAPI) *cobra.Command {
	var keepSessions, dryRun, isConfirmed bool
	c := leaf("delete "+api.arg, "Delete a "+api.kind+" and end its sessions", func(cmd *cobra.Command, args []string) error {
		request := lacewing.DeviceUserNames{Names: args[:1], EndSessions: !keepSessions, DryRun: dryRun}
		send := func(r lacewing.DeviceUserNames) (deletion, error) {
			return apiclient.Fetch[lacewing.DeviceUsersDeleted](s.Lacewing.DeleteDeviceUsers(cmd.Context(), &lacewing.DeleteDeviceUsersParams{Kind: &api.stored}, r))
		}
		if _, canAsk := terminalOf(cmd.InOrStdin()); canAsk && request.EndSessions && !dryRun && !isConfirmed {
			trial, err := send(lacewing.DeviceUserNames{Names: request.Names, EndSessions: true, DryRun: true})
			if lost := describeSessions(trial.Value); lost != "" {
				request.EndSessions, err = askToEndSessions(cmd, fmt.Sprintf("Deleting %s %s ends %s.", api.kind, args[0], lost))
			}
			if err != nil {
				return err
			}
		}
		hadRules := api.plugin == "auth_username" && !dryRun && s.hasAccessList(cmd, args[0])
		a, err := send(request)
		if err != nil {
			return err
		}
		if hadRules && a.Value.Deleted > 0 && !s.hasAccessList(cmd, args[0]) {
			note(cmd, "the user's access rules were deleted too, so they do not restrict a new user with this name")
		}
		return s.reportDeletion(cmd, api.kind, request, a)
	})
	c.Flags().BoolVar(&keepSessions, "keep-sessions", false, "keep the persistent sessions, which any login can then resume")
	c.Flags().BoolVar(&dryRun, "dry-run", false, "only count the sessions and messages that would be lost")
	c.Flags().BoolVar(&isConfirmed, "yes", false, "end the sessions without asking")
	return c
}

// hasAccessList is only a hint, so it returns false after an error.
func (s *session) hasAccessList(cmd *cobra.Command, username string) bool {
	_, err := apiclient.Fetch[lacewing.UserAccess](s.Lacewing.GetUserAccess(cmd.Context(), &lacewing.GetUserAccessParams{Username: username}))
	return err == nil
}

// describeSessions returns "" if a deletion ends no persistent session.
func describeSessions(d lacewing.DeviceUsersDeleted) string {
	if d.Sessions == nil || d.Messages == nil || *d.Sessions == 0 {
		return ""
	}
	return count(*d.Sessions, "session") + " with " + count(*d.Messages, "queued message")
}

func askToEndSessions(cmd *cobra.Command, effect string) (end bool, _ error) {
	switch askLine(cmd, effect+" Type end to continue, or keep to delete only the login: ") {
	case "end":
		return true, nil
	case "keep":
		return false, nil
	}
	return false, errors.New("nothing was changed")
}

func (s *session) reportDeletion(cmd *cobra.Command, kind string, r lacewing.DeviceUserNames, a deletion) error {
	name, lost, pending := r.Names[0], describeSessions(a.Value), strings.Join(a.Value.PendingNodes, ", ")
	switch {
	case pending == "":
	case r.DryRun:
		note(cmd, "warning: the sessions on %s are not counted", pending)
	case r.EndSessions:
		note(cmd, "warning: not confirmed by %s, where sessions may remain; run the command again before you use this name for another device", pending)
	default:
		notePending(cmd, a.Value.PendingNodes)
	}
	deleted, ended := "deleted", "ended"
	if r.DryRun {
		deleted, ended = "dry run: would delete", "end"
	}
	switch {
	case a.Value.Deleted == 0 && lost == "":
		return fmt.Errorf("%s %q does not exist", kind, name)
	case lost == "":
		return s.report(cmd, "%s %s %s", deleted, kind, name)
	case a.Value.Deleted == 0 && !r.DryRun:
		return s.report(cmd, "%s %s was already deleted; ended %s", kind, name, lost)
	}
	return s.report(cmd, "%s %s %s, and %s %s", deleted, kind, name, ended, lost)
}
