package emq

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/cli/migrate/emq/internal/hocon"
	"github.com/lacewing-mqtt/lacewing/cli/migrate/emq/internal/term"
	"github.com/lacewing-mqtt/lacewing/cli/migrate/inventory"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
)

// connect logs in to API v5 and lists the nodes. The credentials may be an API key, or an admin user, who needs a token.
func (v *reader5) connect(ctx context.Context, api *client) error {
	if v.api != nil {
		return errors.New("give the API of only one node; it covers the whole cluster")
	}
	nodes, _, err := api.array(ctx, "nodes")
	if errors.Is(err, status(http.StatusUnauthorized)) && api.user != nil {
		password, _ := api.user.Password()
		login, _ := json.Marshal(map[string]string{"username": api.user.Username(), "password": password}) // strings always encode
		var answer any
		if answer, err = decode(api.do(ctx, http.MethodPost, "login", login, maxResponse)); err == nil {
			api.token = asObject(answer).text("token")
			nodes, _, err = api.array(ctx, "nodes")
		}
	}
	if errors.Is(err, status(http.StatusUnauthorized)) {
		return errors.New("wrong credentials: use an API key and its secret, or an admin user and its password")
	} else if err != nil {
		return err
	}
	v.api, v.fetched = &fetcher{reader: v.reader, api: api}, true
	v.api.members(nodes)
	for _, n := range nodes {
		if version := n.text("version"); version != "" {
			return v.setVersion(version)
		}
	}
	return nil
}

// fetchExport has the broker write an export, reads it, and deletes it there. It replaces the data of other sources.
func (v *reader5) fetchExport(ctx context.Context) error {
	if v.api == nil {
		return errNoExport
	}
	api := v.api.api
	answer, err := decode(api.do(ctx, http.MethodPost, "data/export", []byte("{}"), maxResponse))
	if err != nil {
		return fmt.Errorf("have EMQX write an export, which needs release 5.1 and the role administrator: %w", err)
	}
	name := asObject(answer).text("filename")
	file := "data/files/" + url.PathEscape(name)
	if node := asObject(answer).text("node"); node != "" {
		file += "?node=" + url.QueryEscape(node)
	}
	archive, err := api.do(ctx, http.MethodGet, file, nil, maxExport)
	if _, err := api.do(context.WithoutCancel(ctx), http.MethodDelete, file, nil, maxResponse); err != nil {
		v.count(inventory.Other, name, 1, left("the export could not be deleted at the old broker: "+err.Error(), "delete it there, because it contains secrets"))
	}
	if err == nil {
		v.tables, v.layers[layerCluster] = map[string][]term.Tuple{}, nil
		err = v.readArchive(bytes.NewReader(archive))
	}
	if err != nil {
		return fmt.Errorf("read the export of EMQX: %w", err)
	}
	return nil
}

// fetchConfig replaces the configuration from the files with the one in effect, which includes environment variables.
func (v *reader5) fetchConfig(ctx context.Context) error {
	text, err := v.api.api.do(ctx, http.MethodGet, "configs", nil, maxResponse)
	running := object{}
	if err == nil {
		err = hocon.Parse(running, string(text), nil)
	}
	if err == nil && running["listeners"] == nil {
		err = errBadResponse
	}
	if !v.api.checkCall(inventory.Settings, "configs", err) {
		return ctx.Err()
	}
	if running["authentication"] == nil { // some releases omit it, and its absence would mean that everybody may connect
		chain, _, err := v.api.api.array(ctx, "authentication")
		if !v.api.checkCall(inventory.Settings, "authentication", err) {
			v.noteLostAuth("GET authentication")
		}
		all := make([]any, len(chain))
		for i, o := range chain {
			all[i] = map[string]any(o)
		}
		running["authentication"] = all
	}
	v.files, v.known = v.config, true
	v.config = asObject(restoreFrom(map[string]any(running), map[string]any(v.files)))
	return nil
}

// restoreFrom returns a value from the API, with its masked secrets and the paths of its certificates replaced by what
// the files have in the same place.
func restoreFrom(running, files any) any {
	switch running := running.(type) {
	case map[string]any:
		for name, value := range running {
			running[name] = restoreFrom(value, asObject(files)[name])
		}
	case []any:
		for i, value := range running {
			if old, _ := files.([]any); len(old) == len(running) {
				running[i] = restoreFrom(value, old[i])
			}
		}
	case string:
		if old, _ := files.(string); old != "" && (isMasked(running) || isPEM(old)) {
			return old
		}
	}
	return running
}

func isPEM(text string) bool { return strings.Contains(text, "-----BEGIN ") }

func (v *reader5) fetchSessions(ctx context.Context) {
	f, index, connected := v.api, map[string]int{}, 0
	if f.checkCall(inventory.Sessions, "clients", f.api.pages(ctx, "clients", func(o object) bool {
		if o.is("connected") {
			connected++
		}
		return f.addSession("GET clients", o, o.number("expiry_interval") > 0, index)
	})) {
		f.markComplete(inventory.Sessions, "GET clients")
		f.Connected = &connected
	}
	if f.checkCall(inventory.Subscriptions, "subscriptions", f.api.pages(ctx, "subscriptions", func(o object) bool { return f.addSubscription(o, index) })) {
		f.markComplete(inventory.Subscriptions, "GET subscriptions")
	}
}

var withoutProperties = changed("the API does not return MQTT 5 properties, so the messages lose them and their expiry", "")

// fetchQueues reads the messages that are in flight or queued for each session.
func (v *reader5) fetchQueues(ctx context.Context) {
	const source = "GET clients/ID/mqueue_messages"
	v.markComplete(inventory.Queued, source)
	for i := range v.Sessions {
		s := &v.Sessions[i]
		if v.Queues[s.ClientID].Length == 0 {
			continue
		}
		// A message moves from the queue to the inflight window, so reading in this order cannot miss it.
		queued, err1 := v.fetchQueue(ctx, s.ClientID, "mqueue_messages")
		inflight, err2 := v.fetchQueue(ctx, s.ClientID, "inflight_messages")
		switch err := errors.Join(err1, err2); {
		case errors.Is(err, status(http.StatusNotFound)) && v.hasEnded(ctx, s.ClientID):
		case err != nil: // durable sessions and releases before 5.6 do not have these calls
			v.api.countUnreadQueue(source, v.Queues[s.ClientID].Length)
		default:
			s.Queue = append(inflight, queued...)
			v.count(inventory.Queued, source, len(s.Queue), withoutProperties)
		}
	}
}

func (v *reader5) hasEnded(ctx context.Context, clientID string) bool {
	_, err := v.api.api.get(ctx, "clients/"+url.PathEscape(clientID))
	return errors.Is(err, status(http.StatusNotFound))
}

// queuePage is the number of messages requested at a time. EMQX cuts a page at max_payload_bytes without correcting its
// position, so that limit is set out of reach.
const queuePage = 40

func (v *reader5) fetchQueue(ctx context.Context, clientID, list string) (all []*engine.Message, err error) {
	first := fmt.Sprintf("clients/%s/%s?payload=base64&max_payload_bytes=100GB&limit=%d", url.PathEscape(clientID), list, queuePage)
	seen := map[string]bool{}
	for path := first; !seen[path]; {
		seen[path] = true
		rows, a, err := v.api.api.array(ctx, path)
		if err != nil {
			return nil, err
		}
		for _, o := range rows {
			m := o.message()
			if m == nil {
				return nil, errBadResponse
			}
			all = append(all, m)
		}
		position := a.meta.text("position")
		if len(rows) == 0 || position == "" || position == "none" || position == "end_of_data" {
			return all, nil
		}
		path = first + "&position=" + url.QueryEscape(position)
	}
	return nil, errors.New("the broker returned the same page twice")
}

// message parses a message of API v5. It returns nil if the message is invalid or lacks its payload.
func (o object) message() *engine.Message {
	text, hasPayload := o["payload"].(string)
	payload, err := base64.StdEncoding.DecodeString(text)
	m := &engine.Message{
		Topic: o.text("topic"), Payload: payload, QoS: packet.QoS(o.number("qos")), At: o.time("publish_at"),
		From: o.text("from_clientid"), Username: o.optional("from_username"),
	}
	m.HasUsername = m.Username != ""
	if !hasPayload || err != nil || !m.QoS.Valid() || !isName(m.Topic, topic.MaxLength) || !topic.ValidName(m.Topic) {
		return nil
	}
	return m
}

// time returns a field that is a Unix time or in RFC 3339, or the zero time.
func (o object) time(name string) time.Time {
	if t, err := time.Parse(time.RFC3339, o.text(name)); err == nil {
		return t
	}
	return parseTime(o.number(name))
}

// fetchMessage reads one message with its payload. If that fails, it adds a row and returns nil.
func (v *reader5) fetchMessage(ctx context.Context, kind inventory.Kind, source, path string) *engine.Message {
	a, err := v.api.api.get(ctx, path)
	m := asObject(a.data).message()
	switch {
	case errors.Is(err, status(http.StatusNotFound)):
		v.count(kind, source, 1, left("they were removed while the list was read", ""))
	case err != nil:
		v.count(kind, source, 1, missing("could not be read: "+err.Error(), "run the plan again"))
	case m == nil:
		v.count(kind, source, 1, missing("the API does not return a payload above 1 MB", withExport))
	}
	return m
}

// translateRetained takes the retained messages from the table. If the API is a source, it decides which messages exist
// now, and provides those that the table lacks.
func (v *reader5) translateRetained(ctx context.Context) {
	const table, list = "emqx_retainer_message", "mqtt/retainer/messages"
	var live []object
	if v.api != nil && v.config.at("retainer").isEnabled() {
		v.Live = v.api.checkCall(inventory.Retained, list, v.api.api.pages(ctx, list, func(o object) bool { live = append(live, o); return true }))
	}
	ids := map[string]string{}
	for _, o := range live {
		ids[o.text("topic")] = o.text("msgid")
	}
	found := v.take(table, inventory.Retained, 4, func(t term.Tuple) {
		name := field(t[2], 6)
		if v.Live && !strings.EqualFold(ids[name], fmt.Sprintf("%x", field(t[2], 1))) {
			v.count(inventory.Other, table, 1, left("retained messages that the running broker has since replaced or cleared", ""))
			return
		}
		delete(ids, name)
		v.retainedRecord(table, t)
	})
	if !v.Live {
		if !found && v.api == nil {
			v.count(inventory.Retained, "retained messages", 0, elsewhere("not in these sources", withAPI))
		}
		return
	}
	v.markComplete(inventory.Retained, "GET "+list)
	for _, name := range sorted(ids) {
		if topic.IsSys(name) {
			v.count(inventory.Retained, "GET "+list, 1, sysTopics)
		} else if m := v.fetchMessage(ctx, inventory.Retained, "GET "+list, "mqtt/retainer/message/"+url.PathEscape(name)); m != nil {
			m.Retain, v.Retained = true, append(v.Retained, m)
			v.count(inventory.Retained, "GET "+list, 1, withoutProperties)
		}
	}
}

func (v *reader5) fetchDelayed(ctx context.Context) {
	const list = "mqtt/delayed/messages"
	var rows []object
	if !v.config.at("delayed").isEnabled() ||
		!v.api.checkCall(inventory.Delayed, list, v.api.api.pages(ctx, list, func(o object) bool { rows = append(rows, o); return true })) {
		return
	}
	delete(v.tables, "emqx_delayed")
	v.markComplete(inventory.Delayed, "GET "+list)
	for _, o := range rows {
		path := list + "/" + url.PathEscape(o.text("node")) + "/" + url.PathEscape(o.text("msgid"))
		if due := o.time("expected_at"); due.IsZero() {
			v.count(inventory.Delayed, "GET "+list, 1, malformed)
		} else if m := v.fetchMessage(ctx, inventory.Delayed, "GET "+list, path); m != nil {
			v.Delayed = append(v.Delayed, inventory.DelayedMessage{Due: due, Message: m})
			v.count(inventory.Delayed, "GET "+list, 1, changed("they lose their MQTT 5 properties, and the old broker also publishes them while it runs", ""))
		}
	}
}
