package sn

import (
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
)

// maxTopicID is the highest topic id: 0 and 0xFFFF are reserved [5.3.11].
const maxTopicID = 0xFFFE

// topics are the topic ids of one connection [7.3]. None of them ever changes its meaning.
type topics struct {
	*settings
	byName map[string]*registration
	byID   map[uint16]*registration
	bytes  int    // of the names
	last   uint16 // id that was given
}

type registration struct {
	name  string
	id    uint16
	state topicState
}

// topicState is what a device thinks of a topic id.
type topicState byte

const (
	unknown topicState = iota
	known
	unwanted
)

// assign gives the id of a name, a new one if need be; 0 if there is no room.
func (t *topics) assign(name string) uint16 {
	if id := t.predefined.ids[name]; id != 0 {
		return id
	}
	if r := t.byName[name]; r != nil {
		return r.id
	}
	if len(t.byID) >= min(t.maxTopics, int(maxTopicID-t.predefined.highest)) || t.bytes+len(name) > t.maxTopicBytes {
		return 0
	}
	if t.byID == nil {
		t.byName, t.byID = map[string]*registration{}, map[uint16]*registration{}
	}
	t.last = max(t.last%maxTopicID, t.predefined.highest) + 1
	r := &registration{name: name, id: t.last}
	t.byName[name], t.byID[r.id] = r, r
	t.bytes += len(name)
	return r.id
}

// mark notes what the device thinks of an id, if that is a registered one.
func (t *topics) mark(id uint16, s topicState) {
	if r := t.byID[id]; r != nil {
		r.state = s
	}
}

// name is what an id from the device stands for; "" if nothing.
func (t *topics) name(typ topicType, id uint16) string {
	switch typ {
	case shortTopic:
		return string([]byte{byte(id >> 8), byte(id)})
	case predefinedTopic:
		return t.predefined.names[id]
	case normalTopic:
		if r := t.byID[id]; r != nil {
			return r.name
		}
		return t.predefined.names[id] // REGISTER gives these too
	}
	return ""
}

// find says how a name is sent to the device.
func (t *topics) find(name string) (topicType, uint16, topicState) {
	if id := t.predefined.ids[name]; id != 0 {
		return predefinedTopic, id, known
	}
	if r := t.byName[name]; r != nil {
		return normalTopic, r.id, r.state
	}
	if len(name) == 2 {
		return shortTopic, uint16(name[0])<<8 | uint16(name[1]), known
	}
	return normalTopic, 0, unknown
}

func validName(s string) bool { return packet.ValidText(s) && topic.ValidName(s) }

func validFilter(s string) bool { return packet.ValidText(s) && topic.ValidFilter(s) }
