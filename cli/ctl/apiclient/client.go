// Package apiclient is the API client of the command-line tools. It locates a running node and calls its management APIs,
// either through the control socket in the node's data directory or over HTTP.
package apiclient

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"time"
	"unicode/utf8"

	"github.com/spf13/pflag"

	"github.com/lacewing-mqtt/lacewing/cli/migrate/emq"
	"github.com/lacewing-mqtt/lacewing/cli/migrate/mosquitto"
	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/gen/lacewing"
	nodeapi "github.com/lacewing-mqtt/lacewing/gen/node"
	v2 "github.com/lacewing-mqtt/lacewing/gen/v2"
	v3 "github.com/lacewing-mqtt/lacewing/gen/v3"
	own "github.com/lacewing-mqtt/lacewing/impl/lacewing"
	"github.com/lacewing-mqtt/lacewing/internal/controlsocket"
	"github.com/lacewing-mqtt/lacewing/node"
)

// PasswordVariable is the environment variable that supplies the password if Target.User has none.
const PasswordVariable = "LACEWING_PASSWORD"

// packageDataDir is the data directory of a node installed from a package. The systemd unit passes it as a flag, so it
// cannot be found in a configuration file.
var packageDataDir = "/var/lib/lacewing"

// Target selects a node. The zero value selects the local node, whose data directory is taken from the environment, or
// else is ./data or the directory that the packages use.
type Target struct {
	DataDir string
	File    string // configuration file that sets the data directory
	URL     string // URL of the dashboard or API listener; takes precedence over DataDir and File
	User    string // admin user or API key for URL, as name or name:password
	NoWait  bool   // fail immediately if the control socket is not open yet

	// Starting, if set, is told how far a local node is with a long start, while Connect waits for it.
	Starting func(progress string)

	// Warn, if set, receives the warnings that come with a response.
	Warn func(text string)

	// Dial, if set, opens the connections to the control socket in place of the operating system. It is meant for simulations.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
}

// IsSet reports whether a flag names the node or its user.
func (w Target) IsSet() bool { return w.DataDir != "" || w.File != "" || w.URL != "" || w.User != "" }

// Flags defines the command-line flags that set w.
func (w *Target) Flags(f *pflag.FlagSet) {
	f.StringVarP(&w.DataDir, "data-dir", "d", "", "data directory (`DIR`) of the node")
	f.StringVarP(&w.File, "config", "c", "", "configuration `FILE` that sets the node's data directory")
	f.StringVar(&w.URL, "url", "", "connect over HTTP to the node's dashboard or API listener at this `URL`")
	f.StringVar(&w.User, "user", "", "admin user or API key for --url, as `NAME[:PASSWORD]`")
}

// Node calls the APIs of one node.
type Node struct {
	V2       *v2.APIClient
	V3       *v3.APIClient
	Control  *nodeapi.APIClient
	Lacewing *lacewing.APIClient // the Lacewing API

	name        string
	invalidText error // see CheckText
}

// CheckText makes every later request with a JSON body fail if text is not valid UTF-8. JSON encoding would silently
// replace the invalid bytes. Requests that carry their arguments in the URL are not affected. what describes the text
// in the error, which does not include the text because it may be a password.
func (n *Node) CheckText(what, text string) {
	if n.invalidText == nil && !utf8.ValidString(text) {
		n.invalidText = fmt.Errorf("%s %w", what, errNotUTF8)
	}
}

var errNotUTF8 = errors.New("is not valid UTF-8, which the API requires; nothing was changed")

// dotStandIn passes through the generated clients in place of a dot. No valid name and no argument can contain it.
const dotStandIn, escapedDot = "\x00", "%00"

// Segment prepares a freely chosen name, such as a client ID, for use as a path parameter. The generated clients would
// resolve the names "." and ".." as in a file path, and so address something else.
func Segment(name string) string {
	if name == "." || name == ".." {
		return strings.Repeat(dotStandIn, len(name))
	}
	return name
}

// Name returns the node's name, which is cached after the first call.
func (n *Node) Name(ctx context.Context) (string, error) {
	if n.name == "" {
		st, err := n.Status(ctx)
		if err != nil {
			return "", err
		}
		n.name = st.Value.Node
	}
	return n.name, nil
}

// Connect locates the node and creates the API clients. It waits briefly for a local node that is starting. With a
// URL, no connection is made until the first request.
func (w Target) Connect() (*Node, error) {
	base, transport, err := w.locate()
	if err != nil {
		return nil, err
	}
	httpClient := &http.Client{Transport: &warningReader{next: retryWhileStarting{transport}, warn: w.Warn}}
	authorize := func(*http.Request) {}
	if w.URL != "" {
		name, password, given := strings.Cut(w.User, ":")
		if !given {
			password = os.Getenv(PasswordVariable)
		}
		if name == "" || password == "" {
			return nil, errors.New("--url needs --user NAME:PASSWORD, or --user NAME and the password in " + PasswordVariable)
		}
		authorize = func(r *http.Request) { r.SetBasicAuth(name, password) }
	}
	n := &Node{}
	edit := func(_ context.Context, r *http.Request) error {
		if n.invalidText != nil && r.Header.Get("Content-Type") == "application/json" {
			return n.invalidText
		}
		if path := r.URL.EscapedPath(); strings.Contains(path, escapedDot) {
			r.URL.Path, r.URL.RawPath = strings.ReplaceAll(r.URL.Path, dotStandIn, "."), strings.ReplaceAll(path, escapedDot, "%2E")
		}
		authorize(r)
		return nil
	}
	var err1, err2, err3, err4 error
	n.V3, err1 = v3.NewClient(base+"/api/v3", v3.WithHTTPClient(httpClient), v3.WithRequestEditorFn(edit))
	n.Control, err2 = nodeapi.NewClient(base+node.ControlPath, nodeapi.WithHTTPClient(httpClient), nodeapi.WithRequestEditorFn(edit))
	n.V2, err3 = v2.NewClient(base+"/api/v2", v2.WithHTTPClient(httpClient), v2.WithRequestEditorFn(edit))
	n.Lacewing, err4 = lacewing.NewClient(base+own.Path, lacewing.WithHTTPClient(httpClient), lacewing.WithRequestEditorFn(edit))
	return n, errors.Join(err1, err2, err3, err4)
}

// locate returns the node's base URL, and a transport that reaches it.
func (w Target) locate() (base string, transport *http.Transport, err error) {
	transport = &http.Transport{DialContext: w.Dial}
	if w.URL != "" {
		base = strings.TrimRight(w.URL, "/")
		if !strings.HasPrefix(base, "http://") && !strings.HasPrefix(base, "https://") {
			return "", nil, fmt.Errorf("--url %s must begin with http:// or https://", w.URL)
		}
		return base, transport, nil
	}
	if w.Dial == nil {
		path, err := w.socket()
		if err != nil {
			return "", nil, err
		}
		transport.DialContext = func(ctx context.Context, _, _ string) (net.Conn, error) { return controlsocket.Dial(ctx, path) }
	}
	return "http://node", transport, nil
}

// partialHeader lists the nodes that a result omits.
const partialHeader = "X-Cluster-Partial"

type warnKey struct{}

// WithWarn returns a context whose requests pass their warnings to warn instead of [Target.Warn].
func WithWarn(ctx context.Context, warn func(text string)) context.Context {
	return context.WithValue(ctx, warnKey{}, warn)
}

// warningReader passes the Warning headers of responses to warn, which may be nil. It also warns of a result that omits nodes
// or may be out of date.
type warningReader struct {
	next    http.RoundTripper
	warn    func(text string)
	omitted atomic.Value // the nodes that were last reported, so that a command with many requests names them once
	isStale atomic.Bool  // a stale result has been reported
}

// RoundTrip implements [http.RoundTripper].
func (w *warningReader) RoundTrip(r *http.Request) (*http.Response, error) {
	resp, err := w.next.RoundTrip(r)
	warn, isSet := r.Context().Value(warnKey{}).(func(string))
	if !isSet {
		warn = w.warn
	}
	if err != nil || warn == nil {
		return resp, err
	}
	for _, header := range resp.Header.Values("Warning") {
		if text, err := strconv.Unquote(strings.TrimPrefix(header, "299 lacewing ")); err == nil {
			warn(text)
		}
	}
	// The header does not say why a node is omitted. It may be down, slow, or run a release that lacks the query.
	if nodes := resp.Header.Get(partialHeader); nodes != "" && w.omitted.Swap(nodes) != nodes {
		warn("the result is incomplete: it omits " + nodes + "; see lacewing ctl cluster status")
	}
	isStale := resp.StatusCode/100 == 2 && resp.Header.Get("X-Cluster-Stale") != ""
	if isStale && !w.isStale.Swap(true) {
		warn("the result may be out of date: a node cannot reach the cluster's leader, or has not applied the latest change yet")
	}
	return resp, nil
}

// dirs returns the candidate data directories, most likely first.
func (w Target) dirs() ([]string, error) {
	if w.DataDir != "" {
		return []string{w.DataDir}, nil
	}
	cfg, err := w.Config()
	if isRunning := err == nil && controlsocket.IsLocked(cfg.String("node.data_dir")); !isRunning && w.File == "" {
		if dir := findNodeOfContainer(); dir != "" {
			return []string{dir}, nil
		}
	}
	if err != nil {
		return nil, err
	}
	dirs := []string{cfg.String("node.data_dir")}
	if origin, _ := cfg.Origin("node.data_dir"); origin == config.OriginDefault {
		dirs = append(dirs, packageDataDir)
	}
	return dirs, nil
}

// Config returns the configuration that a node started in this environment would have.
func (w Target) Config() (*config.Config, error) {
	table := node.Table()
	if file := w.mosquittoFile(); file != "" { // of its translation, the commands need only the data directory
		t := &config.Translation{Mosquitto: &config.Mosquitto{}}
		if dir := (&mosquitto.Deployment{File: file}).DataDir(); dir != "" {
			t.Settings = []config.Setting{{Key: "node.data_dir", Value: dir, Origin: config.OriginFile, Source: file}}
		}
		return config.Load(table, config.LoadOptions{Environ: os.Environ(), Translation: t})
	}
	load := func(set ...string) (*config.Config, error) {
		o, _ := emq.Prepare(table, config.LoadOptions{File: w.File, Environ: os.Environ(), Set: set})
		if o.Translation.Applies() {
			o.Translation.Faults = nil // they may depend on files and flags that only the node is given
		}
		return config.Load(table, o)
	}
	cfg, err := load()
	if err != nil { // a flag of the node may make it ignore the files of EMQX 5
		if cfg, offErr := load(config.EMQX5Key + "=off"); offErr == nil {
			return cfg, nil
		}
	}
	return cfg, err
}

// mosquittoFile returns the mosquitto.conf that the node runs, or "". In the image that replaces mosquitto's, the node has changed its
// user, so findNodeOfContainer cannot see its files.
func (w Target) mosquittoFile() string {
	if w.File == "" && mosquitto.IsInImage() {
		return mosquitto.ImageFile
	}
	if mosquitto.IsConf(w.File) {
		return w.File
	}
	return ""
}

// Dir returns the data directory, for commands that work on the files of a stopped node.
func (w Target) Dir() (string, error) {
	dirs, err := w.dirs()
	if err != nil {
		return "", err
	}
	for _, d := range dirs {
		if _, err := os.Stat(d); err == nil {
			return d, nil
		}
	}
	return dirs[0], nil
}

// socket returns the path of the control socket. It waits briefly for a node that is starting.
func (w Target) socket() (string, error) {
	dirs, err := w.dirs()
	if err != nil {
		return "", err
	}
	shown := ""
	for began := time.Now(); ; time.Sleep(pollInterval) {
		path, err := findSocket(dirs)
		if !errors.Is(err, errNoNode) || w.NoWait {
			return path, err
		}
		locked := slices.IndexFunc(dirs, controlsocket.IsLocked)
		if locked >= 0 {
			text, _ := os.ReadFile(filepath.Join(dirs[locked], node.LoadingFile)) // only a long start writes it
			if progress := strings.TrimSpace(string(text)); progress != "" && progress != shown {
				if shown = progress; w.Starting != nil {
					w.Starting(progress)
				}
			}
		}
		switch waited := time.Since(began); {
		case locked < 0 && waited >= launchGrace:
			return "", err
		case locked >= 0 && waited >= startTimeout && shown != "":
			return "", fmt.Errorf("the node in %s is still starting: %s; try again later", absolute(dirs[locked]), shown)
		case locked >= 0 && waited >= startTimeout:
			return "", fmt.Errorf("the node in %s is still starting or stopping after %v; check its log, or try again", absolute(dirs[locked]), startTimeout)
		}
	}
}

var errNoNode = errors.New("no node is running")

// findSocket returns the first control socket in dirs that accepts a connection.
func findSocket(dirs []string) (string, error) {
	var searched []string
	killed := ""
	for _, dir := range dirs {
		path, err := probeSocket(dir)
		if err == nil {
			return path, nil
		}
		dir = absolute(dir)
		switch {
		case errors.Is(err, fs.ErrPermission):
			return "", fmt.Errorf("permission denied: only the node's own user and root can open the control socket in %s; use sudo or --url", dir)
		case errors.Is(err, fs.ErrNotExist), errors.Is(err, syscall.ENOTDIR):
		case errors.Is(err, syscall.ECONNREFUSED): // a graceful shutdown removes the socket
			killed = "; the node that last used " + dir + " was killed or crashed"
		default:
			return "", fmt.Errorf("cannot connect to the control socket of %s: %w", dir, err)
		}
		searched = append(searched, dir)
	}
	return "", fmt.Errorf("%w in the data directory %s%s; select another with --data-dir, or use --url", errNoNode, strings.Join(searched, " or "), killed)
}

// probeSocket returns the path of a data directory's control socket, if it accepts a connection.
func probeSocket(dir string) (string, error) {
	path, err := controlsocket.Path(dir)
	if err != nil {
		return "", err
	}
	if _, err := os.Lstat(path); err != nil { // dial might report only that the path is too long
		return "", err
	}
	c, err := controlsocket.Dial(context.Background(), path)
	if err != nil {
		return "", err
	}
	return path, c.Close()
}

// absolute returns dir as an absolute path for messages, or unchanged if that fails.
func absolute(dir string) string {
	if full, err := filepath.Abs(dir); err == nil {
		return full
	}
	return dir
}
