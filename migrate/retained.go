package migrate

import (
	"context"
	"fmt"
	"maps"
	"net/url"
	"slices"

	"github.com/lacewing-mqtt/lacewing/migrate/inventory"
)

// allTopics matches the same topics as "#". EMQ's default access rules deny "#" to remote clients.
const allTopics = "+/#"

// minBrokerQueue is the smallest default subscriber queue among the supported brokers. Beyond that length a broker may
// drop QoS 1 and 2 messages, so retainedOf subscribes a second time with QoS 0.
const minBrokerQueue = 100

// retainedOf reads a broker's retained messages by subscribing. counted is the number that the broker reports, or 0 if
// that is unknown.
func retainedOf(ctx context.Context, u *url.URL, counted int) (*inventory.Inventory, error) {
	found, err := subscribe(ctx, u, allTopics, 2)
	if err != nil {
		return nil, err
	}
	inv := &inventory.Inventory{}
	row := func(n int, result inventory.Result, why, todo string) {
		inv.Rows = append(inv.Rows, inventory.Row{
			Kind: inventory.Retained, Name: u.Scheme + "://" + u.Host, Count: n, Result: result, Why: why, Todo: todo,
		})
	}
	whole := len(found)
	row(whole, inventory.Whole, "the messages that this login may read, except topics that start with $", "")
	if whole >= minBrokerQueue {
		more, err := subscribe(ctx, u, allTopics, 0)
		if err != nil {
			return nil, err
		}
		for name, m := range more {
			if found[name] == nil {
				m.QoS, found[name] = 1, m
			}
		}
	}
	if len(found) > whole {
		row(len(found)-whole, inventory.Changed, "the broker delivered these only at QoS 0, so their original QoS is unknown; they are imported with QoS 1", "")
	}
	for _, name := range slices.Sorted(maps.Keys(found)) {
		inv.Retained = append(inv.Retained, found[name])
	}
	if counted <= len(found) {
		return inv, nil
	}
	why := fmt.Sprintf("the broker reports %d retained messages, but did not deliver these", counted)
	sys, err := subscribe(ctx, u, "$SYS/#", 0)
	if err != nil || len(sys) == 0 {
		why += "; a few per node are the broker's own $SYS messages, which are not needed"
	}
	if missing := counted - len(found) - len(sys); missing > 0 {
		row(missing, inventory.Left, why, "add a copy of the data directory with --with, or use a login that may read all topics")
	}
	return inv, ctx.Err()
}
