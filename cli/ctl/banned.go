package ctl

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/lacewing-mqtt/lacewing/cli/ctl/apiclient"
	"github.com/lacewing-mqtt/lacewing/gen/lacewing"
	v3 "github.com/lacewing-mqtt/lacewing/gen/v3"
	"github.com/lacewing-mqtt/lacewing/internal/ipaddr"
)

func (s *session) bannedCommand() *cobra.Command {
	var reason, by, desc, until string
	var keepConnections, disconnect bool
	add := leaf("add <client_id|username|ip_address> <value>", "Ban a client ID, username, IP address or address range", func(cmd *cobra.Command, args []string) error {
		as, who, err := parseBanTarget(args[0], args[1])
		if err != nil {
			return err
		}
		ban := lacewing.NewBan{Type: lacewing.NewBanType(as), Value: who, Reason: reason, By: by, Description: desc, Disconnect: new(disconnect && !keepConnections)}
		var expiry string
		if until != "" {
			at, err := parseExpiry(until)
			if err != nil {
				return err
			}
			if at > 0 && at <= time.Now().Unix() {
				return fmt.Errorf("--until %s is in the past, so the ban would have no effect", until)
			}
			if at > 0 {
				ban.Until = new(time.Unix(at, 0).UTC())
				expiry = "; the ban expires at " + ban.Until.Local().Format(time.DateTime)
			}
		}
		a, err := apiclient.Fetch[lacewing.BanApplied](s.Lacewing.CreateBan(cmd.Context(), ban))
		if err != nil {
			return err
		}
		notePending(cmd, a.Value.PendingNodes)
		if a.Value.KeptLonger {
			expiry = "; its longer ban stays in effect"
		}
		if !*ban.Disconnect {
			return s.report(cmd, "banned %s %s%s", as, who, expiry)
		}
		return s.report(cmd, "banned %s %s and disconnected any matching clients%s", as, who, expiry)
	})
	add.Flags().StringVar(&reason, "reason", "", "reason for the ban (`TEXT`)")
	add.Flags().StringVar(&by, "by", "", "`NAME` to record as the author of the ban, in place of the caller")
	add.Flags().StringVar(&desc, "desc", "", "description of the ban (`TEXT`)")
	add.Flags().StringVar(&until, "until", "", "`TIME` at which the ban expires: a duration such as 7d, a date, or Unix seconds")
	add.Flags().BoolVar(&keepConnections, "keep-connections", false, "leave the matching clients connected")
	add.Flags().BoolVar(&disconnect, "disconnect", true, "disconnect the matching clients on all nodes")
	add.MarkFlagsMutuallyExclusive("keep-connections", "disconnect")
	var limit int
	return group("banned", "Manage bans on client IDs, usernames and IP addresses",
		limitFlag(leaf("list", "List bans", func(cmd *cobra.Command, _ []string) error {
			p := s.table(cmd, "no bans", "TYPE", "VALUE", "EXPIRES", "BY", "REASON", "DESCRIPTION")
			return printPages(p, limit, func(page, size int) ([]v3.BannedRow, int, error) {
				a, err := apiclient.Fetch[v3.BannedPage](s.V3.ListBanned(cmd.Context(), &v3.ListBannedParams{Page: &page, Limit: &size}))
				return a.Value.Items, a.Value.Meta.Count, err
			}, func(r v3.BannedRow) error {
				return p.row(r, r.As, r.Who, formatExpiry(r.Until), text(r.By), text(r.Reason), text(r.Desc))
			})
		}), &limit),
		add,
		withAliases(leaf("delete <client_id|username|ip_address> <value>", "Delete a ban", func(cmd *cobra.Command, args []string) error {
			as, who, err := parseBanTarget(args[0], args[1])
			if err != nil {
				return err
			}
			was, err := s.findBan(cmd.Context(), as, who)
			if err != nil {
				return err
			}
			if err := apiclient.Do(s.V3.DeleteBanned(cmd.Context(), apiclient.Segment(who), &v3.DeleteBannedParams{As: &as}, v3.BanKindBody{})); err != nil {
				return err
			}
			if was == nil && as == "ip_address" {
				return s.report(cmd, "%s %s was not banned, except by any range that contains it; see lacewing ctl banned list", as, who)
			}
			if was == nil {
				return s.report(cmd, "%s %s was not banned", as, who)
			}
			return s.report(cmd, "deleted the ban on %s %s", as, who)
		}), "del"),
	)
}

// banKinds maps the names of the ban types, including those of EMQX 4 and 5, to the names in the API.
var banKinds = map[string]v3.BanKind{
	"client_id": v3.BanClientID, "username": v3.BanUsername,
	"ip_address": v3.BanIPAddress, "peerhost": v3.BanIPAddress, "peerhost_net": v3.BanIPAddress,
}

// parseBanTarget returns the type and the value of a ban as the node stores them.
func parseBanTarget(kind, value string) (v3.BanKind, string, error) {
	as, ok := banKinds[apiWord(kind)]
	if !ok {
		return "", "", fmt.Errorf("unknown ban type %q; use client_id, username or ip_address", kind)
	}
	if as == v3.BanIPAddress {
		value = ipaddr.Canonical(value)
	}
	return as, value, nil
}

// findBan returns a ban, or nil. The API has no lookup, and deleting a missing ban succeeds.
func (s *session) findBan(ctx context.Context, as v3.BanKind, who string) (*v3.BannedRow, error) {
	for page, size, seen := 1, pageSize, 0; ; page++ {
		a, err := apiclient.Fetch[v3.BannedPage](s.V3.ListBanned(ctx, &v3.ListBannedParams{Page: &page, Limit: &size}))
		if err != nil {
			return nil, err
		}
		for _, r := range a.Value.Items {
			if r.Who == who && string(r.As) == string(as) {
				return &r, nil
			}
		}
		if seen += len(a.Value.Items); len(a.Value.Items) == 0 || seen >= a.Value.Meta.Count {
			return nil, nil
		}
	}
}

// formatExpiry formats the expiry time of an API key or a ban.
func formatExpiry(d v3.Deadline) string {
	shown := text(d)
	if n, err := strconv.ParseInt(shown, 10, 64); err == nil {
		return time.Unix(n, 0).Format("2006-01-02 15:04:05")
	}
	return "never"
}
