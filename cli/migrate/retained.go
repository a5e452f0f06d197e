package migrate

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"net/url"
	"slices"

	"github.com/lacewing-mqtt/lacewing/cli/migrate/inventory"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
)

// allTopics matches the same topics as "#". EMQ's default access rules deny "#" to remote clients.
const allTopics = "+/#"

// minBrokerQueue is the smallest default subscriber queue among the supported brokers. Beyond that length a broker may
// drop QoS 1 and 2 messages, so retainedOf subscribes a second time with QoS 0.
const minBrokerQueue = 100

const (
	sysTopics = "$SYS topics are specific to each broker"
	// sysPerNode is the number of retained $SYS messages that EMQ's count is assumed to include for each node, if they
	// cannot be read.
	sysPerNode = 5
)

// retainedOf reads a broker's retained messages by subscribing. counted is the number that the broker reports, or 0 if
// that is unknown. unflagged says that the broker sends stored messages without the retain flag.
func retainedOf(ctx context.Context, u *url.URL, counted int, unflagged bool) (*inventory.Inventory, error) {
	request := subscription{filter: allTopics, qos: 2}
	if unflagged {
		request.maxUnflagged = 2*counted + minBrokerQueue
	}
	first, err := subscribe(ctx, u, request)
	if err != nil {
		return nil, err
	}
	inv, found := &inventory.Inventory{Live: true}, first.retained
	row := func(n int, result inventory.Result, why, todo string) {
		inv.Rows = append(inv.Rows, inventory.Row{
			Kind: inventory.Retained, Name: u.Scheme + "://" + u.Host, Count: n, Result: result, Why: why, Todo: todo,
		})
	}
	maps.DeleteFunc(found, isSys) // EMQX 4.4 sends them despite the leading wildcard
	row(len(found), inventory.Whole, "the messages that this login may read, except topics that start with $", "")
	request.qos = 0
	more, why := map[string]*engine.Message{}, "the broker delivered these only at QoS 0, so their original QoS is unknown; they are imported with QoS 1"
	switch {
	case unflagged:
		more, err = repeatedMessages(ctx, u, request)
		why = "this release sends stored messages without the retain flag, so these are the messages that it sent at once to two new subscriptions in a row"
	case len(found) >= minBrokerQueue:
		var second received
		second, err = subscribe(ctx, u, request)
		more = second.retained
	case len(found) == 0 && first.live > 0:
		row(0, inventory.Changed, "the broker sent messages, but none with the retain flag; EMQ X 3.2.3 to 3.2.8 sends its stored messages that way",
			"for these releases, add the REST API as a source, which reports the release")
	}
	if err != nil {
		return nil, err
	}
	whole := len(found)
	for name, m := range more {
		if found[name] == nil && !topic.IsSys(name) {
			m.QoS, found[name] = 1, m
			if first.unflagged[name] != nil {
				m.QoS = first.unflagged[name].QoS
			}
		}
	}
	if len(found) > whole {
		row(len(found)-whole, inventory.Changed, why, "")
	}
	for _, name := range slices.Sorted(maps.Keys(found)) {
		inv.Retained = append(inv.Retained, found[name])
	}
	if counted > len(found) { // the count includes the $SYS messages, which this login may be unable to read
		if sys, err := subscribe(ctx, u, subscription{filter: "$SYS/#"}); err == nil && len(sys.retained) > 0 {
			row(len(sys.retained), inventory.Left, sysTopics, "")
		}
	}
	return inv, ctx.Err()
}

func isSys(name string, _ *engine.Message) bool { return topic.IsSys(name) }

// repeatedMessages subscribes twice, and returns the messages that arrived both times without the retain flag. A stored
// message does that, and a live message only if it is published again at that moment with the same payload.
func repeatedMessages(ctx context.Context, u *url.URL, request subscription) (map[string]*engine.Message, error) {
	first, err := subscribe(ctx, u, request)
	if err != nil {
		return nil, err
	}
	second, err := subscribe(ctx, u, request)
	maps.DeleteFunc(second.unflagged, func(name string, m *engine.Message) bool {
		return first.unflagged[name] == nil || !bytes.Equal(first.unflagged[name].Payload, m.Payload)
	})
	return second.unflagged, err
}

// retainedCount returns the row with the broker's own count of its retained messages, or an empty row.
func retainedCount(read []*inventory.Inventory) *inventory.Row {
	counted := &inventory.Row{}
	for _, inv := range read {
		for i, r := range inv.Rows {
			if r.Kind == inventory.Retained && r.Elsewhere && r.Count >= counted.Count {
				counted = &inv.Rows[i]
			}
		}
	}
	return counted
}

// checkRetainedCount adds a row for the retained messages that the broker has counted, but that no source provides.
func checkRetainedCount(all *inventory.Inventory, counted int) {
	missing, unreadSys := counted-len(all.Retained), sysPerNode*max(all.Nodes, 1)
	for _, r := range all.Rows {
		if r.Kind == inventory.Retained && r.Result == inventory.Left && !r.Elsewhere {
			missing -= r.Count
			if r.Why == sysTopics {
				unreadSys = 0
			}
		}
	}
	if missing > unreadSys {
		all.Rows = append(all.Rows, inventory.Row{
			Kind: inventory.Retained, Name: "not found in any source", Count: missing, Result: inventory.Left, Missing: true,
			Why:  fmt.Sprintf("the broker reports %d retained messages, of which a few per node are its own $SYS messages", counted),
			Todo: "use an mqtt:// source whose login may read all topics; topics that start with $ can come only from the data directory",
		})
	}
}
