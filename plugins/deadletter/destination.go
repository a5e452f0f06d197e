package deadletter

import (
	"fmt"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/plugins"
)

// A Destination is where a message was meant to go.
type Destination struct {
	Digest  string `json:"digest,omitempty"`  // of the settings that identify it; empty if it is not recorded
	Address string `json:"address,omitempty"` // for people, without secrets
}

// A Lineage records the destinations that the connector of a queue has had on this node. An edit extends it. It starts again when
// a connector is created under the name of a deleted one, with another destination. Dead letters from outside the lineage are sent only if an
// operator asks for that.
//
// It is stored as a note of the form "[unloaded ]DIGEST[ DELETION]\nADDRESS\n[replaced] EARLIER...". Release 0.13.0 stored only the first line.
type Lineage struct {
	Destination          // the latest one
	Deletion    string   // identifies the latest deletion of the connector that the cluster had recorded then
	Abandoned   bool     // no connector has the queue
	Earlier     []string // the digests before the edits, oldest first
	Replaced    bool     // it has started again at least once
}

const (
	abandonedMark = "unloaded "
	replacedMark  = "replaced"

	maxEarlier = 64
	maxAddress = 256 // bytes
)

// holderOf returns the outbox that has the lineage of a queue. A bridge needs the queue's own note for its session.
func holderOf(queue *engine.Outbox) *engine.Outbox {
	if strings.HasPrefix(queue.Name(), plugins.QueueName(plugins.KindBridge, "")) {
		return queue.Sibling(QueueOf(queue.Name()))
	}
	return queue
}

// ReadLineage returns the lineage of a queue.
func ReadLineage(queue *engine.Outbox) Lineage { return parseLineage(holderOf(queue).Note()) }

func parseLineage(note string) (l Lineage) {
	first, rest, _ := strings.Cut(note, "\n")
	first, l.Abandoned = strings.CutPrefix(first, abandonedMark)
	l.Digest, l.Deletion, _ = strings.Cut(first, " ")
	l.Address, rest, _ = strings.Cut(rest, "\n")
	rest, l.Replaced = strings.CutPrefix(rest, replacedMark)
	l.Earlier = strings.Fields(rest)
	return l
}

func (l Lineage) note() string {
	var abandoned, replaced string
	if l.Abandoned {
		abandoned = abandonedMark
	}
	if l.Replaced {
		replaced = replacedMark
	}
	address := strings.Join(strings.Fields(l.Address[:min(len(l.Address), maxAddress)]), " ")
	return abandoned + strings.TrimSpace(l.Digest+" "+l.Deletion) + "\n" + address + "\n" + replaced + " " + strings.Join(l.Earlier, " ")
}

// Save stores the lineage with a queue, unless that has it already.
func (l Lineage) Save(queue *engine.Outbox) {
	if holder, note := holderOf(queue), l.note(); holder.Note() != note {
		holder.SetNote(note)
	}
}

// Edited returns the lineage after the connector has been given a destination, which may be the one that it had.
func (l Lineage) Edited(to Destination, deletion string) Lineage {
	if l.Digest != "" && l.Digest != to.Digest {
		earlier := slices.DeleteFunc(slices.Clone(l.Earlier), func(digest string) bool { return digest == l.Digest })
		l.Earlier = append(earlier[max(len(earlier)+1-maxEarlier, 0):], l.Digest)
	}
	l.Destination, l.Deletion, l.Abandoned = to, deletion, false
	return l
}

// ReasonOtherDestination is the reason of a message that a deleted connector has left in its queue. It is also all that identifies such a dead letter
// of release 0.13.0, so it must not change.
const ReasonOtherDestination = "it was queued for another destination, before the connector was deleted or unloaded"

// excludes reports whether a dead letter was meant for another connector than the present one.
func (l Lineage) excludes(h *header) bool {
	if h.Digest == "" {
		return l.Replaced || h.Reason == ReasonOtherDestination
	}
	return h.Digest != l.Digest && !slices.Contains(l.Earlier, h.Digest)
}

// describeOther says where an excluded dead letter was meant to go.
func describeOther(h *header) string {
	if h.Address == "" {
		return "another destination"
	}
	return fmt.Sprintf("another destination (%s)", h.Address)
}

// adviceOnOther follows describeOther. The console recognizes the name of the field.
const adviceOnOther = "confirm the new destination with to_new_destination, or --to-new-destination in lacewing ctl"
