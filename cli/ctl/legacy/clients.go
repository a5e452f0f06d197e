package legacy

import (
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/cli/ctl/apiclient"
	v3 "github.com/lacewing-mqtt/lacewing/gen/v3"
)

// pageSize is the number of rows requested at a time.
const pageSize = 1000

// forEachRow calls show for each row of a paged list. get fetches one page.
func forEachRow[Row any](get func(page, size *int) (*http.Response, error), show func(Row)) error {
	for page, size, seen := 1, pageSize, 0; ; page++ {
		a, err := apiclient.Fetch[struct {
			Items []Row
			Meta  struct{ Count int }
		}](get(&page, &size))
		if err != nil {
			return err
		}
		for _, r := range a.Value.Items {
			show(r)
		}
		if seen += len(a.Value.Items); len(a.Value.Items) == 0 || seen >= a.Value.Meta.Count {
			return nil
		}
	}
}

// seconds converts a local time from the API to Unix seconds.
func seconds(local string) int64 {
	t, err := time.ParseInLocation("2006-01-02 15:04:05", local, time.Local)
	if err != nil {
		return 0
	}
	return t.Unix()
}

func (c *call) notFound() error {
	c.printf("Not Found.\n")
	return nil
}

func (c *call) printClient(r v3.ConnectionRow) {
	user := "undefined"
	if text, err := json.Marshal(r.Username); err == nil {
		_ = json.Unmarshal(text, &user) // a missing username is already "undefined"
	}
	format := "Connection(%s, clean_start=%t, username=%s, peername=%s, connected_at=%d)\n"
	if c.release == emq2 {
		format = "Client(%s, clean_sess=%t, username=%s, peername=%s, connected_at=%d)\n"
	}
	c.printf(format, sanitize(r.ClientId), r.CleanStart, sanitize(user), net.JoinHostPort(r.Ipaddress, strconv.Itoa(r.Port)), seconds(r.ConnectedAt))
}

func (c *call) clients([]string) error {
	return forEachRow(func(page, size *int) (*http.Response, error) {
		return c.V3.ListNodeConnections(c, c.self, &v3.ListNodeConnectionsParams{Page: page, Limit: size})
	}, c.printClient)
}

func (c *call) client(args []string) error {
	a, err := apiclient.Fetch[[]v3.ConnectionRow](c.V3.LookupNodeConnections(c, c.self, apiclient.Segment(args[0])))
	if err != nil || len(a.Value) == 0 {
		return c.notFoundUnlessFailed(err)
	}
	c.printClient(a.Value[0])
	return nil
}

// notFoundUnlessFailed prints the not-found message, unless the request did not reach the node.
func (c *call) notFoundUnlessFailed(err error) error {
	if _, err := refusalMessage(err); err != nil {
		return err
	}
	return c.notFound()
}

func (c *call) kick(args []string) error {
	if err := apiclient.Do(c.V3.KickoutConnection(c, apiclient.Segment(args[0]))); err != nil {
		return c.notFoundUnlessFailed(err)
	}
	return nil
}

func (c *call) printSession(r v3.SessionRow) {
	if c.release == emq2 {
		c.printf("Session(%s, clean_sess=%t, subscriptions=%d,", sanitize(r.ClientId), r.CleanStart, r.SubscriptionsCount)
	} else {
		c.printf("Session(%s, clean_start=%t, expiry_interval=%d, subscriptions_count=%d,", sanitize(r.ClientId), r.CleanStart, r.ExpiryInterval, r.SubscriptionsCount)
	}
	c.printf(" max_inflight=%d, inflight=%d, mqueue_len=%d, mqueue_dropped=%d, awaiting_rel=%d, deliver_msg=%d, enqueue_msg=%d, created_at=%d)\n",
		r.MaxInflight, r.InflightLen, r.MqueueLen, r.MqueueDropped, r.AwaitingRelLen, r.DeliverMsg, r.EnqueueMsg, seconds(r.CreatedAt))
}

func (c *call) eachSession(show func(v3.SessionRow)) error {
	return forEachRow(func(page, size *int) (*http.Response, error) {
		return c.V3.ListNodeSessions(c, c.self, &v3.ListNodeSessionsParams{Page: page, Limit: size})
	}, show)
}

func (c *call) sessions([]string) error { return c.eachSession(c.printSession) }

func (c *call) sessionsOf(clean bool) error {
	return c.eachSession(func(r v3.SessionRow) {
		if r.CleanStart == clean {
			c.printSession(r)
		}
	})
}

func (c *call) session(args []string) error {
	a, err := apiclient.Fetch[[]v3.SessionRow](c.V3.LookupNodeSession(c, c.self, apiclient.Segment(args[0])))
	if err != nil || len(a.Value) == 0 {
		return c.notFoundUnlessFailed(err)
	}
	c.printSession(a.Value[0])
	return nil
}

func (c *call) eachRoute(show func(v3.RouteRow)) error {
	return forEachRow(func(page, size *int) (*http.Response, error) {
		return c.V3.ListRoutes(c, &v3.ListRoutesParams{Page: page, Limit: size})
	}, show)
}

func (c *call) printRoute(r v3.RouteRow) { c.printf("%s -> %s\n", sanitize(r.Topic), r.Node) }

func (c *call) routes([]string) error { return c.eachRoute(c.printRoute) }

func (c *call) routesOf(filter string) ([]v3.RouteRow, error) {
	a, err := apiclient.Fetch[[]v3.RouteRow](c.V3.LookupRoutes(c, apiclient.Segment(filter)))
	_, err = refusalMessage(err)
	return a.Value, err
}

func (c *call) route(args []string) error {
	rows, err := c.routesOf(args[0])
	for _, r := range rows {
		c.printRoute(r)
	}
	return err
}

func (c *call) topics([]string) error {
	seen := map[string]bool{}
	return c.eachRoute(func(r v3.RouteRow) {
		if !seen[r.Topic] {
			seen[r.Topic] = true
			c.printf("%s\n", sanitize(r.Topic))
		}
	})
}

func (c *call) topic(args []string) error {
	rows, err := c.routesOf(args[0])
	var nodes []string
	for _, r := range rows {
		nodes = append(nodes, r.Node)
	}
	if len(nodes) > 0 {
		c.printf("%s -> %s\n", sanitize(args[0]), strings.Join(slices.Compact(nodes), ","))
	}
	return err
}

// printSubscription prints one subscription. The row number takes the place of the Erlang process ID that EMQ 2.3
// prints.
func (c *call) printSubscription(r v3.SubscriptionRow, rowNumber int) {
	process := ""
	if c.release == emq2 {
		process = fmt.Sprintf("<0.%d.0>", rowNumber)
	}
	c.printf("%s%s -> %s\n", sanitize(r.ClientId), process, sanitize(r.Topic))
}

func (c *call) subscriptions([]string) error {
	n := 0
	err := forEachRow(func(page, size *int) (*http.Response, error) {
		return c.V3.ListNodeSubscriptions(c, c.self, &v3.ListNodeSubscriptionsParams{Page: page, Limit: size})
	}, func(r v3.SubscriptionRow) {
		n++
		c.printSubscription(r, n)
	})
	return err
}

func (c *call) subscriptionsOf(args []string) error {
	a, err := apiclient.Fetch[[]v3.SubscriptionRow](c.V3.LookupClientSubscriptionsWithNode(c, c.self, apiclient.Segment(args[0])))
	if err != nil || len(a.Value) == 0 {
		return c.notFoundUnlessFailed(err)
	}
	for i, r := range a.Value {
		c.printSubscription(r, i+1)
		if c.release == emq2 {
			c.printf("  %-8.8s: %d\n", "qos", r.Qos)
		}
	}
	return nil
}

func (c *call) subscribe(args []string) error {
	qos, err := strconv.Atoi(args[2])
	if err != nil || qos < 0 || qos > 2 {
		c.printf("QoS should be 0, 1, 2\n")
		return nil
	}
	return c.printSessionResult(apiclient.Do(c.V3.MqttSubscribe(c, v3.SubscribeBody{ClientId: args[0], Topic: &args[1], Qos: &qos})))
}

func (c *call) unsubscribe(args []string) error {
	return c.printSessionResult(apiclient.Do(c.V3.MqttUnsubscribe(c, v3.UnsubscribeBody{ClientId: args[0], Topic: args[1]})))
}

// noSession is the API's error code for a session that does not exist.
const noSession = 112

// printSessionResult prints the result of a change to a session.
func (c *call) printSessionResult(err error) error {
	r := apiclient.Refused(err)
	switch {
	case err == nil:
		c.printf("ok\n")
	case r == nil:
		return err
	case r.Code == noSession:
		c.printf("Error: Session not found!") // EMQ prints no newline here
	default:
		c.printf("Error: %s\n", sanitize(r.Message))
	}
	return nil
}
