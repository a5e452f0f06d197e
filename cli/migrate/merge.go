package migrate

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"

	"github.com/lacewing-mqtt/lacewing/cli/migrate/inventory"
	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/plugins/rules"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

const countedOnce = "excluding duplicates from an earlier source"

// isCompleteFor reports whether a source lists all of its broker's items of one kind.
func isCompleteFor(inv *inventory.Inventory, kind inventory.Kind) bool {
	return slices.ContainsFunc(inv.Rows, func(r inventory.Row) bool { return r.Kind == kind && r.Result != inventory.Left }) &&
		!slices.ContainsFunc(inv.Rows, func(r inventory.Row) bool { return r.Kind == kind && r.Elsewhere })
}

// merge combines several inventories of the same broker. An item that appears in more than one is taken from the first,
// and counted there. The exception is a retained message, for which the running broker takes precedence over files.
func merge(read []*inventory.Inventory) *inventory.Inventory {
	all := &inventory.Inventory{Settings: map[string]string{}, Files: map[string][]byte{}, Paths: map[string]string{}, Queues: map[string]inventory.Queue{}}
	for _, inv := range read {
		all.Broker, all.Connected = cmp.Or(all.Broker, inv.Broker), cmp.Or(all.Connected, inv.Connected)
		all.Nodes, all.Complete = max(all.Nodes, inv.Nodes), all.Complete || inv.Complete
		all.FragileSessions = all.FragileSessions || inv.FragileSessions
		maps.Copy(all.Queues, inv.Queues)
		rows := slices.DeleteFunc(slices.Clone(inv.Rows), func(r inventory.Row) bool {
			return r.Elsewhere && slices.ContainsFunc(read, func(o *inventory.Inventory) bool { return isCompleteFor(o, r.Kind) })
		})
		duplicates := mergeItems(all, inv)
		for kind, n := range duplicates {
			discount(rows, kind, n, countedOnce)
		}
		rows = slices.DeleteFunc(rows, func(r inventory.Row) bool {
			_, counted := duplicates[r.Kind]
			return (!counted || r.Result == inventory.Left) && slices.Contains(all.Rows, r)
		})
		all.Rows = append(all.Rows, mergeSetup(all, inv, rows)...)
	}
	preferLive(all, read)
	return all
}

// preferLive replaces the retained messages from files with those of the running broker where they differ.
func preferLive(all *inventory.Inventory, read []*inventory.Inventory) {
	live, outdated := map[string]*engine.Message{}, map[string]bool{}
	for _, inv := range slices.Backward(read) {
		for _, m := range inv.Retained {
			if inv.Live {
				live[m.Topic] = m
			}
		}
	}
	for _, inv := range read {
		for _, m := range inv.Retained {
			if now := live[m.Topic]; !inv.Live && now != nil && !bytes.Equal(now.Payload, m.Payload) {
				outdated[m.Topic] = true
			}
		}
	}
	if len(outdated) == 0 {
		return
	}
	for i, m := range all.Retained {
		if outdated[m.Topic] {
			all.Retained[i] = live[m.Topic]
		}
	}
	all.Rows = append(all.Rows, inventory.Row{
		Kind: inventory.Other, Name: "retained messages that are out of date in the files", Count: len(outdated), Result: inventory.Changed,
		Why: "the running broker's messages are imported instead", Todo: "copy or export the files again, because users and rules may be out of date too",
	})
}

// discount subtracts n from the rows that count migrated items of a kind, and appends why to their explanation.
func discount(rows []inventory.Row, kind inventory.Kind, n int, why string) {
	for i := 0; i < len(rows) && n > 0; i++ {
		if r := &rows[i]; r.Kind == kind && r.Result != inventory.Left && r.Count > 0 {
			off := min(n, r.Count)
			r.Count, n, r.Why = r.Count-off, n-off, joinClauses(r.Why, why)
		}
	}
}

// mergeSetup adds the settings, files, rules and plugins of inv to all. It returns rows, updated for conflicts.
func mergeSetup(all, inv *inventory.Inventory, rows []inventory.Row) []inventory.Row {
	differs := func(kind inventory.Kind, name string) {
		rows = slices.DeleteFunc(rows, func(r inventory.Row) bool { return r.Kind == kind && r.Name == name })
		rows = append(rows, inventory.Row{
			Kind: kind, Name: name, Count: 1, Result: inventory.Left,
			Why: "the sources disagree, and the earlier source takes precedence", Todo: "list the source with the correct value first",
		})
	}
	same := 0
	for _, key := range slices.Sorted(maps.Keys(inv.Settings)) {
		if old, found := all.Settings[key]; !found {
			all.Settings[key] = inv.Settings[key]
		} else if !sameValue(key, old, inv.Settings[key]) {
			differs(inventory.Settings, key)
		} else {
			same++
		}
	}
	discount(rows, inventory.Settings, same, countedOnce)
	for _, key := range slices.Sorted(maps.Keys(inv.Files)) {
		if old, found := all.Files[key]; !found {
			all.Files[key] = inv.Files[key]
			if path := inv.Paths[key]; path != "" {
				all.Paths[key] = path
			}
		} else if !bytes.Equal(old, inv.Files[key]) {
			differs(inventory.Certificates, key)
		}
	}
	maps.DeleteFunc(all.Settings, func(key, _ string) bool { return all.Files[key] != nil })
	if all.Rules == "" {
		all.RulesAllowAll = inv.RulesAllowAll
	} else if all.RulesAllowAll && inv.Rules != "" && !inv.RulesAllowAll { // the ACL file was given as a separate source
		all.Rules, all.RulesAllowAll = inv.Rules, false
	}
	all.Rules, all.FirstRules = cmp.Or(all.Rules, inv.Rules), cmp.Or(all.FirstRules, inv.FirstRules)
	if inv.Rules != "" && inv.Rules != all.Rules || inv.FirstRules != "" && inv.FirstRules != all.FirstRules {
		differs(inventory.Rules, "rules of the later source")
		rows[len(rows)-1].Open = !inv.RulesAllowAll
	}
	discount(rows, inventory.Plugins, union(&all.Plugins, inv.Plugins, func(name string) string { return name }), countedOnce)
	return rows
}

// sameValue reports whether two texts are the same value of a key. For example, a file says 1MB where an API says
// 1048576.
func sameValue(key, a, b string) bool {
	if a == b {
		return true
	}
	x, errX := config.Load(table(), config.LoadOptions{Set: []string{key + "=" + a}})
	y, errY := config.Load(table(), config.LoadOptions{Set: []string{key + "=" + b}})
	return errX == nil && errY == nil && len(config.Diff(x, y)) == 0
}

// mergeItems adds the accounts, sessions and messages of inv to all, and returns the number of duplicates of each kind.
func mergeItems(all, inv *inventory.Inventory) map[inventory.Kind]int {
	preferHashes(all.Users, inv.Users)
	duplicates := map[inventory.Kind]int{
		inventory.Users:        union(&all.Users, inv.Users, userKey),
		inventory.UserRules:    union(&all.AccessLists, inv.AccessLists, func(l *raftstore.AccessList) string { return l.Username }),
		inventory.Admins:       union(&all.Admins, inv.Admins, func(a inventory.Admin) string { return a.Name }),
		inventory.Applications: union(&all.Applications, inv.Applications, func(a inventory.Application) string { return a.ID }),
		inventory.Bans:         union(&all.Bans, inv.Bans, func(b raftstore.Ban) string { return b.As + " " + b.Who }),
		inventory.Retained:     union(&all.Retained, inv.Retained, func(m *engine.Message) string { return m.Topic }),
		inventory.Delayed:      union(&all.Delayed, inv.Delayed, delayedKey),
		inventory.Sinks:        union(&all.Sinks, inv.Sinks, func(s rules.Sink) string { return s.Name }),
		inventory.SQLRules:     union(&all.SQLRules, inv.SQLRules, func(r rules.Rule) string { return r.Name }),
	}
	at := make(map[string]int, len(all.Sessions))
	for i, s := range all.Sessions {
		at[s.ClientID] = i
	}
	var sessions, subscriptions, queued int
	for _, s := range inv.Sessions {
		i, found := at[s.ClientID]
		if !found {
			all.Sessions = append(all.Sessions, s)
			continue
		}
		first := &all.Sessions[i]
		first.Username = cmp.Or(first.Username, s.Username)
		sessions++
		subscriptions += union(&first.Subscriptions, s.Subscriptions, engine.Subscription.Name)
		queued += union(&first.Queue, s.Queue, messageKey)
	}
	duplicates[inventory.Sessions], duplicates[inventory.Subscriptions], duplicates[inventory.Queued] = sessions, subscriptions, queued
	return duplicates
}

// union appends the items of more that list does not contain, and returns how many it skipped. Equal items within one
// source are all kept.
func union[T any](list *[]T, more []T, key func(T) string) (duplicates int) {
	found := make(map[string]int, len(*list))
	for _, v := range *list {
		found[key(v)]++
	}
	for _, v := range more {
		if k := key(v); found[k] > 0 {
			found[k]--
			duplicates++
		} else {
			*list = append(*list, v)
		}
	}
	return duplicates
}

func messageKey(m *engine.Message) string {
	return fmt.Sprintf("%x%s", sha256.Sum256(m.Payload), m.Topic)
}

func delayedKey(d inventory.DelayedMessage) string {
	return fmt.Sprint(d.Due.Unix(), " ", messageKey(d.Message))
}

func userKey(u inventory.User) string { return u.Plugin + " " + u.Name }

// preferHashes replaces plaintext passwords with the hashes from a later source. EMQ's configuration files contain a
// user's initial password, whereas its database has the current one.
func preferHashes(users, later []inventory.User) {
	plaintext := map[string]int{}
	for i, u := range users {
		if u.Password.Algo == "plain" {
			plaintext[userKey(u)] = i
		}
	}
	for _, u := range later {
		if i, found := plaintext[userKey(u)]; found && u.Password.Algo != "plain" {
			users[i] = u
		}
	}
}
