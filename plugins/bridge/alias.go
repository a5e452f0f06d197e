package bridge

import "github.com/lacewing-mqtt/lacewing/engine/packet"

const (
	aliasSize      = 3       // bytes of the property
	maxAliasedSize = 1 << 20 // bytes of the topics that have an alias on one connection
)

// aliases are the topic aliases of one connection. The first topics get them, and none is reassigned.
type aliases struct {
	limit   int // the remote broker's Topic Alias Maximum
	byTopic map[string]*alias
	size    int
}

type alias struct {
	number uint16
	// isAccepted means that the remote broker has accepted a packet that defined the alias. A broker need not record the alias of a
	// packet that it rejects, and would then end the connection.
	isAccepted bool
}

// find returns the alias for p, or nil. Only a packet that is acknowledged can define one. maxSize is the remote broker's limit for packets.
func (x *aliases) find(p *packet.Publish, maxSize int) *alias {
	if x.limit == 0 || len(p.Topic) <= aliasSize+2 {
		return nil
	}
	a := x.byTopic[string(p.Topic)]
	switch {
	case a != nil && a.isAccepted:
	case p.QoS == 0, p.Size(packet.V5)+aliasSize+2 > maxSize: // two lengths can grow by a byte
		return nil
	case a == nil && len(x.byTopic) < x.limit && x.size+len(p.Topic) <= maxAliasedSize:
		a = &alias{number: uint16(len(x.byTopic) + 1)}
		x.byTopic, x.size = with(x.byTopic, string(p.Topic), a), x.size+len(p.Topic)
	}
	return a
}

// sendPublish writes p, and returns the alias that an acceptance of it proves, or nil. p keeps its topic, because it may be sent again
// on another connection.
func (r *relay) sendPublish(p *packet.Publish) *alias {
	a, name := r.aliases.find(p, r.limits.size), p.Topic
	if a != nil {
		if p.TopicAlias = a.number; a.isAccepted {
			p.Topic = nil
		}
	}
	r.send(p)
	p.Topic, p.TopicAlias = name, 0
	if p.Dup { // a broker may acknowledge a duplicate without looking at it
		return nil
	}
	return a
}
