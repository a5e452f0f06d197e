package emq

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/lacewing-mqtt/lacewing/cli/migrate/inventory"
	"github.com/lacewing-mqtt/lacewing/internal/lazyregexp"
)

// fetch reads a running broker through its REST API. If that is EMQX 5, the API goes to five, which reads it later.
func (r *reader) fetch(ctx context.Context, address *url.URL, five *reader5) (err error) {
	f := fetcher{reader: r, api: newClient(address)}
	defer f.api.http.CloseIdleConnections()
	if r.fetched, err = true, f.detectAPI(ctx); errors.Is(err, errEMQX5) {
		r.major, err = 5, five.connect(ctx, f.api)
	} else if err == nil {
		f.settings(ctx)
		f.stats(ctx)
		f.sessions(ctx)
		f.accounts(ctx)
		r.mqtt = f.listener(ctx, address.Hostname())
	}
	if err = cmp.Or(ctx.Err(), err); err != nil {
		return fmt.Errorf("query %s: %w", address.Host, err)
	}
	return nil
}

// fetcher is a reader whose source is the REST API.
type fetcher struct {
	*reader
	api    *client
	nodes  []string // names of the running nodes, escaped for use in a path
	items  bool     // the v3 API uses the items dialect, which has no code field
	shares int      // number of shared subscriptions, or -1 if the API does not count them
}

// detectAPI detects the API version and lists the nodes.
func (f *fetcher) detectAPI(ctx context.Context) error {
	versions := []int{3, 4, 2} // a Lacewing node serves all of v3, but only a part of v4
	if f.api.version != 0 {
		versions = []int{f.api.version}
	}
	why := errors.New("no API of EMQ 2, EMQ X 3, EMQX 4 or EMQX 5 found at this address; the port is usually 18083, 8080 or 8081")
	for _, f.api.version = range versions {
		if f.api.version == 5 {
			break
		}
		nodes, a, err := f.api.array(ctx, f.pathFor("management/nodes", "nodes"))
		switch code, refused := errors.AsType[status](err); {
		case err == nil && len(nodes) > 0 && nodes[0].text("node", "name") != "":
			f.major, f.items = f.api.version, !a.coded
			f.members(nodes)
			return nil
		case code == http.StatusUnauthorized, code == http.StatusForbidden:
			why = errors.New("wrong credentials: use an admin user on the dashboard port, or an application ID and secret on the API v3 or v4 port")
		case refused && code/100 == 3:
			why = fmt.Errorf("%w: a redirect to another host is not followed", code)
		case code == http.StatusTooManyRequests, code > http.StatusNotImplemented:
			why = code
		case f.api.failures > 0:
			return fmt.Errorf("no response from the EMQ API: %w", err)
		}
	}
	f.api.version = 5
	body, err := f.api.body(ctx, "nodes")
	if _, word := asObject(body)["code"].(string); word && errors.Is(err, status(http.StatusUnauthorized)) ||
		err == nil && slices.ContainsFunc(objects(body), func(o object) bool { return o["node"] != nil }) {
		return errEMQX5
	}
	return why
}

// pathFor returns the path for the detected API version.
func (f *fetcher) pathFor(v2, later string) string {
	if f.api.version == 2 {
		return v2
	}
	return later
}

func (f *fetcher) members(nodes []object) {
	for _, n := range nodes {
		name := n.text("node", "name")
		if strings.EqualFold(n.text("node_status"), "stopped") || n["error"] != nil {
			f.list(inventory.Other, name, missing("nodes that are not running", "start them and run the plan again"))
			continue
		}
		f.nodes = append(f.nodes, url.PathEscape(name))
		if version := strings.TrimPrefix(n.text("version"), "v"); version != "" {
			f.Broker = brand(f.major) + " " + version
			f.FragileSessions = f.FragileSessions || len(nodes) > 1 && release30().MatchString(version)
			f.UnflaggedRetained = f.UnflaggedRetained || withoutRetainFlag().MatchString(version)
		}
	}
	f.Nodes = len(nodes)
	if f.FragileSessions {
		f.count(inventory.Other, "adopt.from", 0, changed("a cluster of EMQ X 3.0 loses a session that is resumed at another node, so adopt must log in at the node that has it",
			"together with adopt.from, set adopt.api and list every old node in adopt.node.N"))
	}
	if f.UnflaggedRetained {
		f.count(inventory.Other, "the bridge to the old broker", 0, changed("this release repeats its retained messages without the retain flag at each subscription, so they look like new messages",
			"set unflagged_retained = on for the bridge"))
	}
}

var (
	release30         = lazyregexp.New(`^3\.0\b`)
	withoutRetainFlag = lazyregexp.New(`^3\.2\.[3-8]\b`)
)

// checkCall reports whether an API call succeeded, and adds a row if it did not.
func (f *fetcher) checkCall(kind inventory.Kind, path string, err error) bool {
	if err != nil {
		result := left("could not be read completely: "+err.Error(), "run the plan again; an admin user on the dashboard port can read the most")
		result.missing = kind != inventory.Other
		f.list(kind, "GET "+path, result)
	}
	return err == nil
}

func (f *fetcher) array(ctx context.Context, kind inventory.Kind, path string) ([]object, bool) {
	rows, _, err := f.api.array(ctx, path)
	return rows, f.checkCall(kind, path, err)
}

func (f *fetcher) accounts(ctx context.Context) {
	if admins, _, err := f.api.array(ctx, "users"); err == nil { // on failure, addMissingKinds adds the row without a count
		f.count(inventory.Admins, "GET users", len(admins), elsewhere("the API does not return passwords", withData))
	}
	if f.major == 2 {
		return
	}
	if f.checkCall(inventory.Bans, "banned", f.api.pages(ctx, "banned", func(o object) bool { f.addBan("GET banned", o.ban()); return true })) {
		f.markComplete(inventory.Bans, "GET banned")
	}
	apps, _, err := f.api.array(ctx, "apps")
	if err != nil {
		f.count(inventory.Applications, "GET apps", 0, elsewhere(err.Error(), "use the dashboard port with an admin user, or "+withData))
		return
	}
	f.markComplete(inventory.Applications, "GET apps")
	for _, app := range apps {
		path := "apps/" + url.PathEscape(app.application().ID)
		a, err := f.api.get(ctx, path)
		switch secret := asObject(a.data).text("secret"); {
		case !f.checkCall(inventory.Applications, path, err):
		case secret == "" || isMasked(secret):
			f.count(inventory.Applications, "GET apps", 1, elsewhere("the API does not return the secret", withData))
		default:
			f.addApplication("GET apps", app.application(), secret)
		}
	}
}

// stats counts the connections and the retained messages. Every node has all retained messages, so their counts are not
// added up.
func (f *fetcher) stats(ctx context.Context) {
	retained, connected, all := 0, 0, len(f.nodes) > 0
	for _, node := range f.nodes {
		path := f.pathFor("monitoring/stats/"+node, "nodes/"+node+"/stats")
		a, err := f.api.get(ctx, path)
		f.checkCall(inventory.Other, path, err)
		stats := asObject(a.data)
		if n, err := strconv.Atoi(stats.text("subscriptions/shared/count", "subscriptions.shared.count")); err != nil {
			f.shares = -1
		} else if f.shares >= 0 {
			f.shares = max(f.shares, n) // each node counts those of the whole cluster
		}
		retained = max(retained, int(stats.number("retained/count", "retained.count")))
		n, err := strconv.Atoi(stats.text("live_connections.count", "connections/count", "connections.count", "clients/count"))
		connected, all = connected+n, all && err == nil
	}
	if all {
		f.Connected = &connected
	}
	f.count(inventory.Retained, "retained/count", retained, elsewhere("the API reports only their number", "read them from the old broker's MQTT port: --with mqtt://USER:PASSWORD@HOST:1883"))
}

// listener returns the address of the plain MQTT listener that devices use.
func (f *fetcher) listener(ctx context.Context, host string) (address string) {
	best := -1
	for _, node := range f.nodes {
		listeners, ok := f.array(ctx, inventory.Other, f.pathFor("monitoring/listeners/"+node, "nodes/"+node+"/listeners"))
		for _, l := range listeners {
			on := l.text("listen_on", "listen")
			port := on[strings.LastIndexByte(on, ':')+1:]
			if _, err := strconv.ParseUint(port, 10, 16); err != nil || l.text("protocol") != "mqtt:tcp" {
				continue
			}
			bound := strings.Trim(strings.TrimSuffix(strings.TrimSuffix(on, port), ":"), "[]")
			if isLoopback(bound) && !isLoopback(host) {
				continue
			}
			rank := 0
			for _, sign := range []bool{strings.HasSuffix(l.text("identifier"), ":external"), !isLoopback(bound), port == "1883", port != "11883"} {
				rank *= 2
				if sign {
					rank++
				}
			}
			if rank > best {
				best, address = rank, net.JoinHostPort(host, port)
			}
		}
		if ok {
			break
		}
	}
	return address
}

func isLoopback(host string) bool { return host == "localhost" || net.ParseIP(host).IsLoopback() }
