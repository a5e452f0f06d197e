package load

import (
	"fmt"
	"strings"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/wire"
)

// AddSource makes p publish to a subtopic of parent that is named after the QoS. The result is valid until the next call.
func (p *Publisher) AddSource(parent string, qos byte, k Kind, weight int) *Source {
	topic := fmt.Sprint(parent, "/q", qos)
	stream := p.Ledger.Stream(strings.ReplaceAll(topic, "/", "-"), topic, qos, k)
	p.Sources = append(p.Sources, Source{Stream: stream, Weight: weight})
	return &p.Sources[len(p.Sources)-1]
}

// AddStandardSources adds ordinary messages under t/, messages for share groups under s/, and retained messages under r/.
func (p *Publisher) AddStandardSources(qos byte) {
	p.AddSource("t/"+p.ID+"/a", qos, Ordinary, 30)
	p.AddSource("t/"+p.ID+"/b", qos, Ordinary, 10)
	p.AddSource("s/"+p.ID, qos, Ordinary, 8)
	p.AddSource("r/"+p.ID+"/x", qos, Kept, 3)
}

// NewSubscriber returns a subscriber to the markers and, unless prefix is empty, to all topics under prefix.
func NewSubscriber(l *Ledger, id string, v wire.Version, qos byte, prefix string) *Subscriber {
	s := &Subscriber{ID: id, Version: v, Audience: NewAudience(id, false), Ledger: l}
	s.Filters = []*Filter{{Name: "m/#", Interest: &Interest{Prefix: "m/", QoS: qos}}}
	if prefix != "" {
		x := &Interest{Prefix: prefix, QoS: qos}
		s.Audience.Filters = []*Interest{x}
		s.Filters = append(s.Filters, &Filter{Name: prefix + "#", Interest: x})
	}
	s.Prepare()
	return s
}

// JoinGroup makes s a member of a share group, which receives the first interest of its audience.
func (s *Subscriber) JoinGroup(name string, group *Audience) {
	x := group.Filters[0]
	s.Audience = group
	s.Filters = append(s.Filters, &Filter{Name: "$share/" + name + "/" + x.Prefix + "#", Interest: x})
}
