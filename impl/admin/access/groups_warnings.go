package access

import (
	"fmt"
	"slices"
	"time"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
	"github.com/lacewing-mqtt/lacewing/impl/accesslist"
	"github.com/lacewing-mqtt/lacewing/impl/internal/conv"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// maxGroupWarnings limits the warnings about one request, which can have many thousands of members.
const maxGroupWarnings = 10

// describeSurprises returns warnings about what the author of changes may not expect. after is the view with them. The result is never nil.
func (s Groups) describeSurprises(before accesslist.Chain, after raftstore.View, changes []raftstore.GroupChange) []string {
	if before.Disabled {
		return []string{ListsKey + " is off, so groups do not apply"}
	}
	warnings, chain := []string{}, before
	chain.View = after
	warn := func(text string) {
		if text != "" && len(warnings) < maxGroupWarnings {
			warnings = append(warnings, text)
		}
	}
	var unconfined []string // the new members that no rule has confined so far
	var unknown []string    // the new members that cannot log in
	moved, knowsAllUsers, file := movedRules(changes), s.hasOnlyBuiltInLogins(), s.enforcer.PasswordFile()
	for _, c := range changes {
		for _, warning := range topicWarnings(slices.Concat(c.Rules, c.AddRules)) {
			warn(accesslist.DescribeGroup(c.Name) + ": " + warning)
		}
		if len(moved[c.Name]) > 0 && len(warnings) < maxGroupWarnings {
			for _, warning := range chain.KeptAccess(c.Name, moved[c.Name]) {
				warn(warning)
			}
		}
		warn(describeKeptReplay(after.Group(c.Name), moved[c.Name]))
		for _, username := range c.RemoveMembers {
			if _, wasMember := findMembership(before, c.Name, username); !wasMember {
				warn(fmt.Sprintf("user %.100q was not a member of %s", username, accesslist.DescribeGroup(c.Name)))
			}
		}
		g := after.Group(c.Name)
		for _, m := range c.AddMembers {
			if g != nil && len(warnings) < maxGroupWarnings {
				warn(chain.Shadow(m.Username, g))
				warn(describeNewExpiry(before, c.Name, m))
			}
			if _, isUser := after.Credential(string(ByUsername), m.Username); knowsAllUsers && !isUser && !file.has(m.Username) {
				unknown = append(unknown, m.Username)
			}
			if !before.Confines(&engine.ClientInfo{Username: m.Username, HasUsername: true}) {
				unconfined = append(unconfined, m.Username)
			}
		}
	}
	if len(unknown) > 0 {
		warnings = append(warnings, "there is no device user for "+describeUsers(unknown)+", and no other login verifies a username; check the spelling, or add the user")
	}
	if len(unconfined) == 0 || deniesUnmatched(s.cluster, s.enforcer) || chain.Next.DecidesEverything() {
		return warnings
	}
	who := describeUsers(unconfined)
	if !keepsConfinement(s.cluster) {
		return append(warnings, fmt.Sprintf("%s is allow, so %s may use every topic that no rule denies, with or without a group", config.NoMatchKey, who))
	}
	return append(warnings, "joining confines "+who+": what no rule allows is denied from now on, also after the membership ends")
}

// describeKeptReplay describes a rule for the history of moved topics that stays in g, which may be nil. Otherwise it returns "". Such a
// rule does not move by itself, because it would give the buyer the seller's history.
func describeKeptReplay(g *raftstore.Group, moved []raftstore.AccessRule) string {
	if g == nil {
		return ""
	}
	for _, r := range g.Rules {
		_, filter, isReplay := topic.CutReplay(r.Topic)
		if isReplay && filter != "" && slices.ContainsFunc(moved, func(m raftstore.AccessRule) bool { return topic.Covers(m.Topic, filter) }) {
			return fmt.Sprintf("%s keeps the rule %.200q, with which a member of both groups can replay the moved topics; remove it", accesslist.DescribeGroup(g.Name), r)
		}
	}
	return ""
}

// describeUsers names the first of at least one username, and counts the others.
func describeUsers(usernames []string) string {
	usernames = slices.Compact(slices.Sorted(slices.Values(usernames)))
	if len(usernames) == 1 {
		return fmt.Sprintf("user %.100q", usernames[0])
	}
	return fmt.Sprintf("user %.100q and %d more", usernames[0], len(usernames)-1)
}

// findMembership returns a membership that has not expired.
func findMembership(chain accesslist.Chain, group, username string) (raftstore.Membership, bool) {
	for _, m := range chain.View.MembershipsOf(username) {
		if m.Group == group {
			return m, !m.HasExpired(chain.Now.Unix())
		}
	}
	return raftstore.Membership{}, false
}

// describeNewExpiry describes how joining again makes a permanent membership temporary, or the reverse. Otherwise it returns "".
func describeNewExpiry(before accesslist.Chain, group string, m raftstore.Membership) string {
	old, exists := findMembership(before, group, m.Username)
	if !exists || (old.Until == 0) == (m.Until == 0) {
		return ""
	}
	what := fmt.Sprintf("the membership of %.100q in %s", m.Username, accesslist.DescribeGroup(group))
	if old.Until == 0 {
		return what + " was permanent, and expires now at " + conv.OptionalTime(m.Until).Format(time.RFC3339)
	}
	return what + " was to expire at " + conv.OptionalTime(old.Until).Format(time.RFC3339) + ", and is permanent now"
}

// movedRules returns the rules that changes take from one group and add to another, by the group that loses them.
func movedRules(changes []raftstore.GroupChange) map[string][]raftstore.AccessRule {
	isAdded, moved := map[raftstore.AccessRule]bool{}, map[string][]raftstore.AccessRule{}
	for _, c := range changes {
		for _, r := range slices.Concat(c.Rules, c.AddRules) {
			isAdded[r] = true
		}
	}
	for _, c := range changes {
		for _, r := range c.RemoveRules {
			if isAdded[r] && !slices.Contains(c.AddRules, r) {
				moved[c.Name] = append(moved[c.Name], r)
			}
		}
	}
	return moved
}

// hasOnlyBuiltInLogins reports whether this node verifies no username other than that of a device user.
func (s Groups) hasOnlyBuiltInLogins() bool {
	isBuiltIn := false
	for _, p := range s.cluster.Plugins.List() {
		switch {
		case !p.Active || p.AuthOrder == 0 || p.Name == string(ByClientID):
		case p.Name == string(ByUsername):
			isBuiltIn = true
		default:
			return false
		}
	}
	return isBuiltIn && !LoginTrial{s.cluster}.hasCertificateLogins(nil)
}
