package rules

import (
	"fmt"
	"strings"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/rulesql"
	"github.com/lacewing-mqtt/lacewing/plugins"
)

// A source is a bridge whose incoming messages are not published, and go only to the rules that name it in their FROM clause. They
// pass through the queue of each rule, so that the bridge can acknowledge a message once it is persisted there.

const (
	sourceTopic = "$SYS/source" // of a source's message in a rule's queue

	maxSourceBacklog = 64 << 20 // in bytes, for each rule
)

// sourceFields are the fields of a message from a source, as in EMQX.
var sourceFields = strings.Fields("event timestamp node metadata id server topic qos payload dup retain pub_props message_received_at")

// SourceOf returns the TYPE:NAME of the source that an item of a FROM clause names, if it names one.
func SourceOf(filter string) (id string, ok bool) {
	kind, id, _ := strings.Cut(filter, "/")
	return id, (kind == "$bridges" || kind == "$sources") && strings.Contains(id, ":") && !strings.Contains(id, "/")
}

// ReceiveFromSource implements plugins.SourceReceiver.
func (e *Engine) ReceiveFromSource(s plugins.SourceMessage) error {
	rules, m := e.current.Load().bySource[s.Source], *s.Message
	if len(rules) == 0 {
		return fmt.Errorf("no enabled rule selects %s%s", plugins.SourcePrefix, s.Source)
	}
	for _, r := range rules { // the remote broker sends a rejected message again, so no rule may have it yet
		if r.queue.Info().Bytes >= maxSourceBacklog {
			r.stats.refused.Add(1)
			return fmt.Errorf("the queue of rule %s is full: %w", r.Name, packet.QuotaExceeded)
		}
	}
	m.Topic = s.Topic
	in := input{e: e, event: rulesql.MessagePublish, m: &m, at: m.At, fromSource: true, extra: []rulesql.Member{
		field("event", str(plugins.SourcePrefix+s.Source)), field("server", str(s.Server)), field("message_received_at", number(m.At.UnixMilli())),
		field("retain", rulesql.BoolValue(m.Retain)), field("dup", rulesql.BoolValue(m.Dup)),
	}}
	for _, r := range rules {
		stored := in.stored(r)
		stored.Topic = sourceTopic
		if err := r.queue.Put(&stored, s.Message); err != nil {
			return fmt.Errorf("queue a message for rule %s: %w: %w", r.Name, err, packet.QuotaExceeded)
		}
		e.deferred.add(r.queue, &stored)
	}
	return nil
}
