package engine

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/engine/internal/retained"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
	"github.com/lacewing-mqtt/lacewing/internal/tenantname"
)

// TenantData describes one thing on this engine or its guests that has a prefix of the named tenant, which need not exist. It
// returns "" if there is no such session, retained message or delayed message.
func (e *Engine) TenantData(name string) string {
	for _, g := range e.cluster.guestEngines() { // first, because their data moves here
		if data := g.TenantData(name); data != "" {
			return data
		}
	}
	prefix, topics := name+tenantname.Separator, topic.TenantPrefix+name+"/"
	if some := e.sessionsWithPrefix(prefix, prefix); len(some) > 0 {
		return fmt.Sprintf("the session %.80q", some[0].clientID)
	}
	if found, _ := e.retainer.table.Range(topics, prefixEnd(topics), 0, 1, nil); len(found) > 0 {
		return fmt.Sprintf("the retained message %.80q", found[0].Msg.Topic)
	}
	if name := e.delayed.findTopic(topics); name != "" {
		return fmt.Sprintf("a delayed message for %.80q", name)
	}
	return ""
}

// findTopic returns the topic of a waiting message that begins with prefix, or "".
func (d *delayed) findTopic(prefix string) string {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, x := range d.waiting {
		if strings.HasPrefix(x.m.Topic, prefix) {
			return x.m.Topic
		}
	}
	return ""
}

// sessionsWithPrefix is sessionTable.chunkFrom for the client IDs that have the prefix.
func (e *Engine) sessionsWithPrefix(prefix, from string) []*Session {
	return slices.DeleteFunc(e.sessions.chunkFrom(from), func(s *Session) bool { return !strings.HasPrefix(s.clientID, prefix) })
}

// PurgeTenant disconnects the clients of a tenant that is being deleted, without their wills, and removes its sessions and its
// retained and delayed messages from this engine. It returns when that is persisted. Other nodes may still send a session or
// a message afterward, so check [Engine.TenantData] on all of them before the tenant is removed.
func (e *Engine) PurgeTenant(ctx context.Context, name string) error {
	t := e.tenants.all()[name]
	if t == nil || !t.isClosed() {
		return fmt.Errorf("purge tenant %.40q: %w among the tenants that are being deleted", name, ErrNotFound)
	}
	for from := t.prefix; ctx.Err() == nil; {
		some := e.sessionsWithPrefix(t.prefix, from)
		if len(some) == 0 {
			break
		}
		from = some[len(some)-1].clientID + "\x00"
		b := e.borrowBatch()
		for _, s := range some {
			e.purgeSession(b, s)
		}
		b.release()
	}
	e.delayed.deleteIf(func(x delayedMessage) bool { return strings.HasPrefix(x.m.Topic, t.topics) })
	for from := t.topics; ctx.Err() == nil; {
		var found []*retained.Entry
		if found, _ = e.retainer.table.Range(from, prefixEnd(t.topics), 0, feedChunk, nil); len(found) == 0 {
			break
		}
		from = found[len(found)-1].Msg.Topic + "\x00"
		for _, r := range found {
			e.CleanRetained(r.Msg.Topic)
		}
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	return e.Sync(ctx)
}

func (e *Engine) purgeSession(b *Batch, s *Session) {
	if c := s.conn.Load(); c != nil {
		c.end(b, ending{reason: ReasonSessionEnded, code: packet.AdministrativeAction, detail: "the tenant was deleted", noWill: true, endSession: true})
	}
	if e.sessions.killIf(b, s, func(r recordEdit) bool {
		r.dropWill()
		return isOffline(r)
	}) {
		s.terminate(b, ReasonSessionEnded)
	}
}
