package migrate

import (
	"time"

	"github.com/lacewing-mqtt/lacewing/cli/migrate/inventory"
	"github.com/lacewing-mqtt/lacewing/engine"
	api "github.com/lacewing-mqtt/lacewing/gen/node"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// A batch ends at batchItems items or batchBytes bytes, whichever comes first. A session is never split.
const (
	batchItems = 2000
	batchBytes = 4 << 20
	itemBytes  = 128 // approximate size of an item without its strings
)

// part holds the items of one kind. add appends item i to a batch and returns its size.
type part struct {
	kind  inventory.Kind
	count int
	add   func(b *api.ImportBatch, i int) (bytes int)
}

// fill adds one batch of items to b, beginning with item i, and returns the index of the next one.
func (p part) fill(b *api.ImportBatch, i int) (next int) {
	for end, size := min(i+batchItems, p.count), 0; i < end && size < batchBytes; i++ {
		size += p.add(b, i)
	}
	return i
}

func partOf[T any](kind inventory.Kind, items []T, add func(*api.ImportBatch, T) int) part {
	return part{kind, len(items), func(b *api.ImportBatch, i int) int { return itemBytes + add(b, items[i]) }}
}

// loginParts returns the parts that must be imported before the settings start to reject anonymous clients.
func loginParts(inv *inventory.Inventory) []part {
	return []part{
		partOf(inventory.Bans, inv.Bans, func(b *api.ImportBatch, x raftstore.Ban) int {
			b.Bans = append(b.Bans, api.ImportBan{As: x.As, Who: x.Who, Reason: x.Reason, By: x.By, Desc: x.Desc, Until: x.Until})
			return len(x.Who) + len(x.Reason) + len(x.Desc)
		}),
		partOf(inventory.UserRules, inv.AccessLists, func(b *api.ImportBatch, l *raftstore.AccessList) (bytes int) {
			out := api.ImportAccessList{Username: l.Username, Rules: []api.ImportAccessRule{}}
			for _, r := range l.Rules {
				out.Rules = append(out.Rules, api.ImportAccessRule{Permission: r.Permission, Action: r.Action, Topic: r.Topic})
				bytes += itemBytes + len(r.Topic)
			}
			b.AccessLists = append(b.AccessLists, out)
			return bytes + len(l.Username)
		}),
		partOf(inventory.Users, inv.Users, func(b *api.ImportBatch, u inventory.User) int {
			b.Users = append(b.Users, api.ImportUser{Plugin: u.Plugin, Name: u.Name, Password: wirePassword(u.Password), Superuser: u.Superuser})
			return len(u.Name) + len(u.Password.Hash)
		}),
		partOf(inventory.Applications, inv.Applications, func(b *api.ImportBatch, a inventory.Application) int {
			key := api.ImportApplication{
				Id: a.ID, Secret: a.Secret, Name: a.Name, Desc: a.Desc, Status: a.Status, Expired: a.Expired, Role: a.Role,
			}
			if a.SecretHash != nil {
				key.Hash = new(wirePassword(*a.SecretHash))
			}
			b.Applications = append(b.Applications, key)
			return len(a.Name) + len(a.Desc)
		}),
	}
}

// dataParts returns the parts that depend on the imported limits and plugins. Admin users come last and in one batch,
// because one of them may replace the password that this command uses.
func dataParts(inv *inventory.Inventory) []part {
	twins := map[string]int{}
	return []part{
		partOf(inventory.Retained, inv.Retained, func(b *api.ImportBatch, m *engine.Message) int {
			b.Retained = append(b.Retained, wireMessage(m))
			return sizeOf(m)
		}),
		partOf(inventory.Sessions, inv.Sessions, addSession),
		partOf(inventory.Delayed, inv.Delayed, func(b *api.ImportBatch, d inventory.DelayedMessage) int {
			key := delayedKey(d)
			b.Delayed = append(b.Delayed, api.ImportDelayed{Due: d.Due, Twin: twins[key], Message: wireMessage(d.Message)})
			twins[key]++
			return sizeOf(d.Message)
		}),
		partOf(inventory.Admins, inv.Admins, func(b *api.ImportBatch, a inventory.Admin) int {
			b.Admins = append(b.Admins, api.ImportAdmin{Name: a.Name, Tags: a.Tags, Role: a.Role, Password: wirePassword(a.Password)})
			return 0
		}),
	}
}

func addSession(b *api.ImportBatch, s inventory.Session) (bytes int) {
	out := api.ImportSession{ClientId: s.ClientID, Username: s.Username, Ends: wireTime(s.Ends)}
	for _, u := range s.Subscriptions {
		out.Subscriptions = append(out.Subscriptions, api.ImportSubscription{
			Filter: u.Filter, Share: u.Share, Qos: uint8(u.QoS), NoLocal: u.NoLocal,
			RetainAsPublished: u.RetainAsPublished, RetainHandling: u.RetainHandling, Id: u.ID, Parts: s.Parts[u.Name()].List(),
		})
		bytes += itemBytes + len(u.Filter)
	}
	for _, m := range s.Queue {
		out.Queue = append(out.Queue, wireMessage(m))
		bytes += itemBytes + sizeOf(m)
	}
	b.Sessions = append(b.Sessions, out)
	return bytes + len(s.ClientID) + len(s.Username)
}

func sizeOf(m *engine.Message) int {
	return len(m.Topic) + len(m.Payload) + len(m.Properties) + len(m.From) + len(m.Username)
}

func wireMessage(m *engine.Message) api.ImportMessage {
	out := api.ImportMessage{
		Topic: m.Topic, Payload: m.Payload, Qos: uint8(m.QoS), Retain: m.Retain, From: m.From, Properties: m.Properties, At: wireTime(m.At),
	}
	if m.HasExpiry {
		out.Expiry = &m.Expiry
	}
	if m.HasUsername {
		out.Username = &m.Username
	}
	return out
}

func wirePassword(p inventory.Password) api.ImportPassword {
	return api.ImportPassword{Algo: p.Algo, Salt: p.Salt, Hash: p.Hash, Iterations: p.Iterations}
}

// wireTime returns nil for the zero time, and for times that JSON cannot represent.
func wireTime(t time.Time) *time.Time {
	if t = t.UTC(); t.Year() <= 1 || t.Year() > 9999 {
		return nil
	}
	return &t
}
