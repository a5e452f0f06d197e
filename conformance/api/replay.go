package api

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/getkin/kin-openapi/openapi3"

	"github.com/lacewing-mqtt/lacewing/openapi"
)

// Needs are the requirements that a server must meet before an example is set up.
type Needs struct {
	Document openapi.Document
	// Fresh names a group of examples that need an unused server, because they show counters or high-water marks. It is
	// empty if any server will do.
	Fresh string
	// Settings is the configuration that the example assumes.
	Settings map[string]string
}

// NodeName returns the node name that a document's examples use.
func NodeName(doc openapi.Document) string {
	if doc == openapi.V2 {
		return "emq@127.0.0.1"
	}
	return "emqx@127.0.0.1"
}

const queueLimitKey = "zone.external.max_mqueue_len"

// NeedsOf returns the requirements of an example.
func NeedsOf(doc openapi.Document, ex openapi.Example) Needs {
	if statesItsNeeds(doc) {
		return statedNeeds(doc, ex)
	}
	n := Needs{Document: doc, Settings: map[string]string{}}
	if ex.Status >= 300 {
		return n
	}
	switch ex.Operation {
	case "list_metrics", "list_node_metrics", "list_all_metrics":
		n.Fresh = "metrics"
	case "list_stats", "list_node_stats", "lookup_node_stats":
		n.Fresh = "stats"
		if figure(ex.Response, "retained/count") == 0 { // not even $SYS messages
			n.Settings["broker.sys_interval"] = "0"
		}
	case "list_listeners", "list_node_listeners":
		n.Fresh = "listeners"
	case "list_node_alarms":
		if doc == openapi.V2 { // the example is the alarm of a queue with EMQ's default limit
			n.Fresh, n.Settings[queueLimitKey] = "alarms", "1000"
		}
	}
	if doc == openapi.V2 && strings.HasPrefix(ex.Operation, "list_") && isArray(member(ex.Response, "result")) && keyedByNode(member(ex.Response, "result")) {
		n.Fresh += "-array"
		n.Settings["management.v2_aggregates"] = "array"
	}
	return n
}

func member(v any, name string) any {
	m, _ := v.(map[string]any)
	return m[name]
}

func isArray(v any) bool { _, ok := v.([]any); return ok }

// keyedByNode reports whether v is a list of one object whose only key is a node name.
func keyedByNode(v any) bool {
	list, _ := v.([]any)
	if len(list) != 1 {
		return false
	}
	m, _ := list[0].(map[string]any)
	return len(m) == 1 && m[NodeName(openapi.V2)] != nil
}

func figure(v any, name string) (n float64) {
	rows(v, func(row map[string]any) {
		if f, ok := row[name].(float64); ok {
			n = f
		}
	})
	return n
}

// Result is the outcome of one example.
type Result struct {
	Document   openapi.Document `json:"document"`
	ID         string           `json:"id"`
	Section    string           `json:"section"`
	Documented bool             `json:"documented"`
	Request    string           `json:"request"`           // as sent
	SentTo     []string         `json:"sent_to,omitempty"` // the peers that got the request; after a failure, the last one has failed
	Expected   Answer           `json:"-"`
	Got        Answer           `json:"-"`
	Diffs      []Diff           `json:"diffs,omitempty"`
	Literal    int              `json:"literal"` // number of values compared literally
	Overruled  string           `json:"overruled,omitempty"`
	Skipped    string           `json:"skipped,omitempty"` // why it was not sent
	Err        error            `json:"-"`                 // the setup failed, or the server was unreachable

	// ChangesAccess is set if the example was skipped because [Target.ChangeAccess] is not.
	ChangesAccess bool `json:"changes_access,omitempty"`

	target *Target
}

// Failed reports whether the server's behavior differs from the example.
func (r *Result) Failed() bool { return r.Err != nil || len(r.Diffs) > 0 }

// Replay holds the examples of one document and the rules for replaying them.
type Replay struct {
	Rules    *Rules
	Document openapi.Document
	Examples []openapi.Example
	Offset   int64 // seconds added to the times in the examples

	operations map[string]*openapi3.Operation
	byID       map[string]openapi.Example
}

// day is the unit of the time offset, in seconds.
const day = 24 * 60 * 60

// sampleTime is the latest time that the examples treat as being in the future.
const sampleTime = 1536146187

// NewReplay loads a document. The examples' times are shifted relative to now.
func NewReplay(doc openapi.Document, now time.Time) (*Replay, error) {
	rules, err := Volatile()
	if err != nil {
		return nil, err
	}
	tree, err := doc.LoadExpanded()
	if err != nil {
		return nil, err
	}
	r := &Replay{Rules: rules, Document: doc, operations: map[string]*openapi3.Operation{}, byID: map[string]openapi.Example{}}
	if r.Examples, err = openapi.Examples(tree); err != nil {
		return nil, err
	}
	for _, item := range tree.Paths.Map() {
		for _, op := range item.Operations() {
			r.operations[op.OperationID] = op
		}
	}
	for _, ex := range r.Examples {
		r.byID[ex.ID] = ex
	}
	if i := slices.IndexFunc(r.Examples, removesSpare); i >= 0 { // all other examples need the whole cluster
		last := r.Examples[i]
		r.Examples = append(slices.Delete(r.Examples, i, i+1), last)
	}
	r.Offset = (now.Unix() - sampleTime + 30*day) / day * day
	return r, nil
}

// expected returns the response that the contract requires: the example's, unless a rule overrules it.
func (r *Replay) expected(ex openapi.Example) (want Answer, overruled string, err error) {
	name := string(r.Document) + "/" + ex.ID
	for _, o := range r.Rules.Overruled {
		if o.Example != name {
			continue
		}
		overruled = o.Reason
		if o.As != "" {
			as, ok := r.byID[o.As]
			if !ok {
				return want, "", fmt.Errorf("overruled %s: no example %s", name, o.As)
			}
			ex.Response, ex.Status, ex.MediaType, ex.HasResponse = as.Response, as.Status, as.MediaType, as.HasResponse
		}
		for at, v := range o.Set {
			if ex.Response, err = withValue(ex.Response, strings.Split(at, "/")[1:], v); err != nil {
				return want, "", fmt.Errorf("overruled %s: %s: %w", name, at, err)
			}
		}
	}
	want = Answer{Status: ex.Status}
	if ex.HasResponse {
		want.MediaType, want.Body = ex.MediaType, ex.Response
	}
	return want, overruled, nil
}

// withValue returns v with the value at a JSON pointer replaced.
func withValue(v any, at []string, value any) (any, error) {
	if len(at) == 0 {
		return normal(value)
	}
	m, ok := v.(map[string]any)
	if !ok || m[at[0]] == nil {
		return nil, errors.New("no such field")
	}
	inner, err := withValue(m[at[0]], at[1:], value)
	if err != nil {
		return nil, err
	}
	out := make(map[string]any, len(m))
	maps.Copy(out, m)
	out[at[0]] = inner
	return out, nil
}

// normal round-trips a value through JSON.
func normal(v any) (out any, err error) {
	text, err := json.Marshal(v)
	if err != nil {
		return nil, err
	}
	return out, json.Unmarshal(text, &out)
}

// shift moves the times of an example.
func (r *Replay) shift(ex openapi.Example) openapi.Example {
	move := func(v any) any {
		return transform(nil, v, func(at []string, v any) any {
			f, ok := v.(float64)
			for _, s := range r.Rules.Shifted {
				if ok && s.At.matches(at) && s.scoped(r.Document, ex.ID, false) {
					return f + float64(r.Offset)
				}
			}
			return v
		})
	}
	ex.Request, ex.Response = move(ex.Request), move(ex.Response)
	return ex
}

// transform copies a value and applies f to its leaves.
func transform(at []string, v any, f func(at []string, v any) any) any {
	switch v := v.(type) {
	case map[string]any:
		out := make(map[string]any, len(v))
		for k, e := range v {
			out[k] = transform(push(at, k), e, f)
		}
		return out
	case []any:
		out := make([]any, len(v))
		for i, e := range v {
			out[i] = transform(push(at, fmt.Sprint(i)), e, f)
		}
		return out
	}
	return f(at, v)
}

// named replaces the node name in an example with the server's.
func (r *Replay) named(ex openapi.Example, node string) openapi.Example {
	sample := NodeName(r.Document)
	ex.Path = strings.NewReplacer(
		"{node}", node, "${node}", node, "{node_name}", node, sample, node,
		":app", map[bool]string{true: "emqx", false: "emqttd"}[r.Document != openapi.V2],
		"{name}", "emq_"+idlePlugin,
		"${who}", url.PathEscape(exampleBan.who),
	).Replace(ex.Path)
	if len(ex.Query) > 0 {
		query := make(map[string]string, len(ex.Query))
		for k, v := range ex.Query {
			query[k] = strings.ReplaceAll(v, "${as}", exampleBan.as)
		}
		ex.Query = query
	}
	if node == sample {
		return ex
	}
	ex.Request, ex.Response = renamed(ex.Request, sample, node), renamed(ex.Response, sample, node)
	return ex
}

// renamed returns a copy of v with another name for a node.
func renamed(v any, from, to string) any {
	return renameKeys(transform(nil, v, func(_ []string, v any) any {
		if s, ok := v.(string); ok {
			return strings.ReplaceAll(s, from, to)
		}
		return v
	}), from, to)
}

func renameKeys(v any, from, to string) any {
	switch v := v.(type) {
	case map[string]any:
		out := make(map[string]any, len(v))
		for k, e := range v {
			if k == from {
				k = to
			}
			out[k] = renameKeys(e, from, to)
		}
		return out
	case []any:
		for i := range v {
			v[i] = renameKeys(v[i], from, to)
		}
	}
	return v
}

// call builds the request of an example.
func (r *Replay) call(ex openapi.Example) (call, error) {
	c := call{method: ex.Method, path: strings.TrimPrefix(ex.Path, "/")}
	if len(ex.Query) > 0 {
		q := url.Values{}
		for k, v := range ex.Query {
			q.Set(k, v)
		}
		c.path += "?" + q.Encode()
	}
	file, isText := ex.Request.(string)
	switch {
	case isText && r.Document == openapi.Lacewing:
		c.body, c.isFile = []byte(file), true
	case ex.RawBody != "":
		c.body = []byte(ex.RawBody)
	case ex.HasRequest:
		text, err := json.Marshal(ex.Request)
		if err != nil {
			return c, err
		}
		c.body = text
	}
	op := r.operations[ex.Operation]
	c.noAuth = ex.Status == http.StatusUnauthorized || op != nil && op.Security != nil && len(*op.Security) == 0
	if r.Document == openapi.Lacewing {
		if op != nil && needsAdminUser(op) {
			c.on = onDashboard
		}
		return c, nil
	}
	if r.Document == openapi.V5 || r.Document != openapi.V4 && op != nil && !slices.Contains(openapi.Listeners(op), "api") {
		c.on = onDashboard
	}
	// The v3 example shows one open connection, the requesting one, on the dashboard listener and none on the API
	// listener.
	if r.Document != openapi.V2 && strings.HasSuffix(ex.Operation, "listeners") {
		c.on = onDashboard
	}
	return c, nil
}

// Run replays one example and undoes it. It does both even if ctx ends, because the server could apply a canceled request after the
// request that undoes it. Every step has a timeout.
func (r *Replay) Run(ctx context.Context, t *Target, ex openapi.Example) *Result {
	ctx = context.WithoutCancel(ctx)
	res := &Result{Document: r.Document, ID: ex.ID, Section: ex.Section, Documented: ex.Documented, target: t}
	if res.Skipped = r.cannot(t, ex); res.Skipped != "" {
		return res
	}
	if res.Err = t.Prepare(ctx); res.Err != nil {
		return res
	}
	want, overruled, err := r.expected(ex)
	if err != nil {
		res.Err = err
		return res
	}
	if overruled == "" {
		if want, err = r.withoutPlugin(ctx, t, ex, want); err != nil {
			res.Err = err
			return res
		}
	}
	ex.Response, ex.Status = want.Body, want.Status
	ex = withLogin(t, withTarget(t, r.named(r.shift(ex), t.Node)))
	want.Body, res.Expected, res.Overruled = ex.Response, want, overruled
	res.Expected.Body = ex.Response
	c, err := r.call(ex)
	if err != nil {
		res.Err = err
		return res
	}
	res.Request = c.String()

	from := time.Now()
	var w *scene
	if statesItsNeeds(r.Document) {
		w, err = r.arrangeGiven(ctx, t, ex)
	} else {
		w, err = t.arrange(ctx, ex)
	}
	if err == nil {
		for _, c.peer = range r.chooseNodes(t, ex) {
			if c.peer != nil {
				res.SentTo = append(res.SentTo, cmp.Or(c.peer.name, c.peer.API))
			}
			if r.ask(ctx, t, w.withIDs(c), res, from); res.Failed() {
				break
			}
		}
		w.learnID(ex.Response, res.Got.Body)
		if needsSpare(ex) && !res.Failed() {
			err = w.checkSpare(ctx)
		}
	}
	if change, isSkipped := errors.AsType[accessChange](err); isSkipped {
		res.Skipped, res.ChangesAccess, err = change.Error(), true, nil
	} else if errors.Is(err, errHiddenOverrides) {
		res.Skipped, err = errHiddenOverrides.Error(), nil
	} else if t.Elsewhere && isOnALaterPage(res) {
		res.Skipped, res.Diffs = "the server has more rows than fit on the example's page", nil
	}
	undoErr := w.close(ctx)
	t.undoErr = errors.Join(t.undoErr, undoErr)
	res.Err = errors.Join(res.Err, err, undoErr)
	return res
}

// cannot returns the reason why an example cannot be replayed on a server, or "".
func (r *Replay) cannot(t *Target, ex openapi.Example) string {
	if needsSpare(ex) && t.Spare == "" {
		return "it needs a cluster, and a node that --drain-and-remove names"
	}
	if ex.Skip != "" || !t.Elsewhere {
		return ex.Skip
	}
	if statesItsNeeds(r.Document) {
		return cannotGive(t, ex)
	}
	if form, ok := NeedsOf(r.Document, ex).Settings["management.v2_aggregates"]; ok && t.Aggregates != form {
		return "the example needs v2 aggregates in the form of an " + form
	}
	if limit, ok := NeedsOf(r.Document, ex).Settings[queueLimitKey]; ok {
		return "the example needs " + queueLimitKey + " = " + limit
	}
	op := r.operations[ex.Operation]
	if r.Document != openapi.V2 && op != nil && !slices.Contains(openapi.Listeners(op), "api") && t.Dashboard == "" {
		return "the address of the dashboard listener is unknown"
	}
	if t.v3() && t.App == "" && t.Dashboard == "" {
		return "no API key to authenticate with"
	}
	return ""
}

// lag returns how far an operation's response may lag behind events. Metrics are computed once a second, and a closed
// connection is noticed after a short delay.
func (r *Replay) lag(operation string) time.Duration {
	if r.Document == openapi.Lacewing { // its reads wait for imports, backfills and deliveries
		return 5 * settle
	}
	for _, what := range []string{"stats", "metrics", "alarms", "listeners", "nodes", "node"} {
		if strings.HasSuffix(operation, what) {
			return settle
		}
	}
	return 500 * time.Millisecond
}

// ask sends the request and compares the response. A read is retried while the response differs, for up to the
// operation's lag, unless the API promises that another node agrees as soon as the setup has returned.
func (r *Replay) ask(ctx context.Context, t *Target, c call, res *Result, from time.Time) {
	deadline := time.Now().Add(r.lag(r.byID[res.ID].Operation))
	isRepeatable := c.method == http.MethodGet && !c.noAuth && (c.peer == nil || !r.isIn(r.Rules.Immediate, res.ID))
	for {
		got, err := t.send(ctx, c)
		if err != nil {
			res.Err = err
			return
		}
		got.From = from
		res.Got = got
		res.Diffs, res.Literal = r.Compare(res, got)
		if len(res.Diffs) == 0 || !isRepeatable || time.Now().After(deadline) {
			break
		}
		time.Sleep(50 * time.Millisecond)
	}
	res.Diffs = append(res.Diffs, r.described(res)...)
}

// Compare compares a response with a result's example. It returns the differences and the number of values compared
// literally.
func (r *Replay) Compare(res *Result, got Answer) ([]Diff, int) {
	c := r.comparison(res)
	diffs := c.answer(res.Expected, got)
	return diffs, c.literal
}

func (r *Replay) comparison(res *Result) *comparison {
	c := &comparison{rules: r.Rules, doc: r.Document, id: res.ID, varies: r.byID[res.ID].Varies}
	if res.target != nil {
		c.elsewhere, c.slack = res.target.Elsewhere, res.target.Slack
		c.members, c.node = res.target.members, res.target.Node
	}
	return c
}

// described validates a response against the schema of its operation.
func (r *Replay) described(res *Result) []Diff {
	op := r.operations[r.byID[res.ID].Operation]
	if op == nil || res.Got.Body == nil {
		return nil
	}
	answer := op.Responses.Status(res.Got.Status)
	if answer == nil || answer.Value == nil {
		return []Diff{{What: fmt.Sprintf("the document describes no status %d", res.Got.Status)}}
	}
	media := answer.Value.Content.Get(res.Got.MediaType)
	if media == nil || media.Schema == nil {
		return []Diff{{What: fmt.Sprintf("the document describes no %s for status %d", res.Got.MediaType, res.Got.Status)}}
	}
	body := res.Got.Body
	if text, ok := body.(string); ok && res.Got.MediaType == "application/x-ndjson" { // its schema is an array of the lines
		if err := json.Unmarshal([]byte("["+strings.ReplaceAll(strings.TrimSpace(text), "\n", ",")+"]"), &body); err != nil {
			return []Diff{{What: "a line of the response is not JSON: " + err.Error()}}
		}
	}
	if err := media.Schema.Value.VisitJSON(body); err != nil {
		return []Diff{{What: "the response does not match its schema: " + firstLine(err.Error())}}
	}
	return nil
}

func firstLine(s string) string { line, _, _ := strings.Cut(s, "\n"); return line }

// withoutPlugin returns the expected response for an example about a plugin that the server does not have.
func (r *Replay) withoutPlugin(ctx context.Context, t *Target, ex openapi.Example, want Answer) (Answer, error) {
	for _, a := range r.Rules.Absent {
		if !a.scoped(r.Document, ex.ID, t.Elsewhere) {
			continue
		}
		_, there, err := t.pluginState(ctx, t.Node, a.Plugin)
		if err != nil || there {
			return want, err
		}
		body, err := normal(a.Answer)
		return Answer{Status: a.Status, MediaType: "application/json", Body: body}, err
	}
	return want, nil
}

// String formats the request on one line.
func (c call) String() string {
	line := c.method + " /" + c.path
	if c.body != nil {
		line += " " + string(c.body)
	}
	return line
}
