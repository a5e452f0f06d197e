package mosquitto

import (
	"maps"
	"slices"

	"github.com/lacewing-mqtt/lacewing/cli/migrate/inventory"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
)

// unreleasedTopic lists the unreleased messages of one topic, by their position in the order of arrival.
type unreleasedTopic struct {
	topic     string
	positions []int
}

func (h *unreleasedTopic) Key() string { return h.topic }

// release routes the QoS 2 messages that mosquitto had acknowledged with PUBREC but not yet routed. mosquitto routes
// them on PUBREL, and their publishers will never resend them. It returns the messages that must be retained.
func (s *dbImporter) release() (retain []uint64) {
	ids := s.unreleased()
	if len(ids) == 0 {
		return nil
	}
	s.changed(inventory.Other, s.file, len(ids), "QoS 2 messages that were waiting for the publisher's PUBREL; they are queued for the migrated sessions only", "")
	var index topic.Names[unreleasedTopic, *unreleasedTopic]
	for i, id := range ids {
		m := s.db.messages[id]
		h := index.Get(m.Topic)
		if h == nil {
			h = &unreleasedTopic{topic: m.Topic}
			index.Set(m.Topic, h)
		}
		h.positions = append(h.positions, i)
		if m.Retain {
			retain = append(retain, id)
		}
	}
	for i := range s.inv.Sessions {
		s.route(&s.inv.Sessions[i], &index, ids)
	}
	return retain
}

func (s *dbImporter) unreleased() (ids []uint64) {
	for _, c := range s.db.clients {
		for _, d := range c.deliveries {
			switch {
			case d.out:
			case d.state == waitsInQueue:
				s.left(inventory.Queued, s.file, 1, "an incoming message that was not acknowledged; its publisher will resend it", "")
			case s.lookup(inventory.Queued, d.message) != nil:
				ids = append(ids, d.message)
			}
		}
	}
	return ids
}

// route appends to a session's queue each message that matches its subscriptions, at most once.
func (s *dbImporter) route(to *inventory.Session, index *topic.Names[unreleasedTopic, *unreleasedTopic], ids []uint64) {
	due := map[int]variant{}
	for _, sub := range to.Subscriptions {
		var found []*unreleasedTopic
		for c := (topic.Cursor{}); !c.Done(); {
			found, c = index.Match(sub.Filter, c, len(ids), found)
		}
		for _, h := range found {
			for _, i := range h.positions {
				if m := s.db.messages[ids[i]]; !sub.NoLocal || m.From != to.ClientID {
					due[i] = variant{ids[i], max(due[i].qos, sub.QoS), due[i].retain || m.Retain && sub.RetainAsPublished}
				}
			}
		}
	}
	for _, i := range slices.Sorted(maps.Keys(due)) {
		to.Queue = append(to.Queue, s.variantOf(due[i]))
		s.changed(inventory.Queued, s.file, 1, "released without the publisher's PUBREL; it may arrive twice if that PUBREL still reaches mosquitto", "")
	}
}
