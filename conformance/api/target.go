package api

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"mime"
	"net/http"
	"net/http/httptest"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/openapi"
)

// Target is a server to replay against.
type Target struct {
	Document openapi.Document
	// API and Dashboard are the base URLs of the two listeners, such as "http://127.0.0.1:8080". Dashboard is empty if
	// the server has only one listener.
	API, Dashboard string
	// User is an admin user. If App is empty, it is used to create an API key for v3 on the dashboard listener.
	User, Password string
	App, Secret    string
	Node           string // name of the node that sets the examples up; Prepare fetches it
	// Peers are further nodes of the same cluster. They get the requests of the examples, so that the replay tests the replication.
	Peers []Peer
	// Spare names a server that the examples may drain and remove from the cluster. If it is empty, those examples are skipped.
	Spare string

	MQTT        string // host:port of MQTT over TCP or TLS
	MQTTOverTLS bool
	// MQTTUser is the login of all MQTT clients. If it is empty, they have the usernames of the examples.
	MQTTUser, MQTTPassword string
	// TLS applies to MQTT and HTTPS. It may be nil.
	TLS *tls.Config

	// Elsewhere is set for an external server that the suite did not start. Its counters and listeners are compared by
	// format only.
	Elsewhere bool
	// ChangeAccess permits the examples that change which clients an external server admits.
	ChangeAccess bool
	// Aggregates is the format of the v2 aggregates: "object", "array", or "" if unknown.
	Aggregates string
	// Slack is the allowed difference between the server's local time and ours.
	Slack time.Duration

	members []clusterMember
	turn    int // see chooseNodes

	client     *http.Client
	receiving  *httptest.Server // see receiver
	rejections chan struct{}    // holds a value while the receiver is to reject its next request
	prepareErr error            // the error from Prepare
	undoErr    error            // what the examples could not undo
	madeApp    bool
	done       map[string]func() // cleanup functions of the state that is kept, by name

	reserved     []fixture // the objects that an external server did not have at first
	secretSuffix string    // see private
}

// listener identifies one of a server's listeners.
type listener int

const (
	onAPI listener = iota
	onDashboard
)

// call is one HTTP request.
type call struct {
	peer   *Peer // nil for the node that sets the examples up
	on     listener
	method string
	path   string // with the query, without a leading slash
	body   []byte
	isFile bool // the body is not JSON
	noAuth bool
}

var errUnreachable = errors.New("the server did not respond")

// Prepare fetches what the replay needs to know about the server and creates an API key. Run calls it if necessary.
func (t *Target) Prepare(ctx context.Context) error {
	if t.client == nil {
		t.prepareErr = t.prepare(context.WithoutCancel(ctx)) // see Replay.Run
	}
	return t.prepareErr
}

// requestTimeout limits each HTTP request, and the dialing of each MQTT connection.
const requestTimeout = 15 * time.Second

// NewHTTPClient returns a client for the server's listeners.
func (t *Target) NewHTTPClient() *http.Client {
	return &http.Client{Timeout: requestTimeout, Transport: &http.Transport{MaxIdleConnsPerHost: 1, TLSClientConfig: t.TLS}}
}

func (t *Target) prepare(ctx context.Context) error {
	t.client = t.NewHTTPClient()
	t.done = make(map[string]func())
	if err := t.ensureApp(ctx); err != nil {
		return err
	}
	if err := t.findMembers(ctx); err != nil {
		return err
	}
	if t.Document == openapi.Lacewing {
		if err := t.checkUnused(ctx); err != nil {
			return err
		}
	}
	if t.Elsewhere {
		t.secretSuffix = rand.Text()
		if err := t.reserveFixtures(ctx); err != nil {
			return err
		}
		if err := t.checkLogin(ctx); err != nil {
			return err
		}
	}
	return nil
}

func (t *Target) v3() bool { return t.Document != openapi.V2 }

// path returns a path under the prefix of v2 or v3.
func (t *Target) path(format string, args ...any) string {
	prefix := "api/v2/"
	if t.v3() {
		prefix = "api/v3/"
	}
	return prefix + fmt.Sprintf(format, args...)
}

// The replay's own API key. Its description tells it from somebody else's key with that ID.
const (
	ownKeyID          = "contract-replay"
	ownKeyDescription = "replay of the documented examples"
	ownKeyLifetime    = time.Hour
)

// ensureApp creates the API key for v3 requests. It replaces the key of an earlier run that was killed.
func (t *Target) ensureApp(ctx context.Context) error {
	if !t.v3() || t.App != "" || t.Dashboard == "" {
		return nil
	}
	if err := t.dropEarlierApp(ctx); err != nil {
		return fmt.Errorf("create an API key: %w", err)
	}
	expiry := time.Now().Add(ownKeyLifetime).Unix()
	body := object("app_id", ownKeyID, "name", ownKeyID, "desc", ownKeyDescription, "status", true, "expired", expiry)
	data, err := t.data(ctx, call{on: onDashboard, method: http.MethodPost, path: "api/v3/apps/", body: body})
	if err != nil {
		return fmt.Errorf("create an API key: %w", err)
	}
	m, _ := data.(map[string]any)
	secret, _ := m["secret"].(string)
	if secret == "" {
		return fmt.Errorf("create an API key: no secret in %s", show(data))
	}
	t.App, t.Secret, t.madeApp = ownKeyID, secret, true
	return nil
}

func (t *Target) dropEarlierApp(ctx context.Context) error {
	keys, err := t.data(ctx, call{on: onDashboard, method: http.MethodGet, path: "api/v3/apps/"})
	rows(keys, func(key map[string]any) {
		switch {
		case key["app_id"] != ownKeyID:
		case key["desc"] != ownKeyDescription:
			err = fmt.Errorf("the server has a key %q that the replay did not create; delete it, or use an existing key", ownKeyID)
		default:
			_, err = t.data(ctx, call{on: onDashboard, method: http.MethodDelete, path: "api/v3/apps/" + ownKeyID})
		}
	})
	return err
}

// dropApp deletes the API key that ensureApp created.
func (t *Target) dropApp(ctx context.Context) error {
	if !t.madeApp {
		return nil
	}
	_, err := t.data(ctx, call{on: onDashboard, method: http.MethodDelete, path: "api/v3/apps/" + t.App})
	if err != nil {
		return fmt.Errorf("could not delete the API key %q, which expires within an hour: %w", t.App, err)
	}
	t.App, t.Secret, t.madeApp = "", "", false
	return nil
}

// Close undoes what the replay has left on the server, even if ctx has ended. Its error names everything that could not be undone.
func (t *Target) Close(ctx context.Context) error {
	ctx = context.WithoutCancel(ctx)
	for _, undo := range t.done {
		undo()
	}
	t.done, t.receiving = nil, nil
	if t.client == nil {
		return nil
	}
	err := errors.Join(t.undoErr, t.findLeftovers(ctx), t.dropApp(ctx))
	t.client.CloseIdleConnections()
	return err
}

// send sends a request and reads the response.
func (t *Target) send(ctx context.Context, c call) (Answer, error) {
	node := cmp.Or(c.peer, &Peer{API: t.API, Dashboard: t.Dashboard})
	base, user, password := node.API, t.App, t.Secret
	if !t.v3() {
		user, password = t.User, t.Password
	}
	if c.on == onDashboard {
		user, password = t.User, t.Password
		base = cmp.Or(node.Dashboard, base)
	}
	var body io.Reader
	if c.body != nil {
		body = bytes.NewReader(c.body)
	}
	req, err := http.NewRequestWithContext(ctx, c.method, strings.TrimSuffix(base, "/")+"/"+c.path, body)
	if err != nil {
		return Answer{}, err
	}
	if !c.noAuth {
		req.SetBasicAuth(user, password)
	}
	if c.isFile {
		req.Header.Set("Content-Type", "application/octet-stream")
	} else if c.body != nil {
		req.Header.Set("Content-Type", "application/json")
	}
	resp, err := t.client.Do(req)
	if err != nil {
		return Answer{}, fmt.Errorf("%w: %w", errUnreachable, err)
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(io.LimitReader(resp.Body, 16<<20))
	if err != nil {
		return Answer{}, fmt.Errorf("%w: %w", errUnreachable, err)
	}
	a := Answer{Status: resp.StatusCode, To: time.Now()}
	a.MediaType, _, _ = mime.ParseMediaType(resp.Header.Get("Content-Type"))
	switch {
	case len(text) == 0:
	case a.MediaType == "application/json":
		if err := json.Unmarshal(text, &a.Body); err != nil {
			a.MediaType, a.Body = "application/json (malformed)", string(text)
		}
	default:
		a.Body = string(text)
	}
	return a, nil
}

// data sends a request that must succeed and returns its data without the envelope.
func (t *Target) data(ctx context.Context, c call) (any, error) {
	a, err := t.send(ctx, c)
	if err != nil {
		return nil, err
	}
	refused := fmt.Errorf("%s /%s: %d %s", c.method, c.path, a.Status, show(a.Body))
	if a.Status >= 300 {
		return nil, refused
	}
	m, isObject := a.Body.(map[string]any)
	if !isObject {
		return a.Body, nil
	}
	if code, ok := m["code"].(float64); ok && code != 0 {
		return nil, refused
	}
	for _, key := range []string{"result", "data", "items"} {
		if v, ok := m[key]; ok {
			return v, nil
		}
	}
	return m, nil
}

// object encodes alternating names and values as a JSON object.
func object(pairs ...any) []byte {
	m := make(map[string]any, len(pairs)/2)
	for i := 0; i < len(pairs); i += 2 {
		m[pairs[i].(string)] = pairs[i+1]
	}
	text, err := json.Marshal(m)
	if err != nil {
		panic(err) // strings, numbers and booleans always encode
	}
	return text
}
