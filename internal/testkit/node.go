package testkit

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

// Node is a broker that runs as a child process, with the state that outlives each of its processes. It is not safe to
// start a node while another goroutine uses its Process.
type Node struct {
	Name, Dir  string
	MQTT, HTTP string // addresses of the TCP listener and the console; empty to leave them to Settings
	Program    string
	Settings   map[string]string // these take precedence over the fields above and NodeSettings; "" selects the default
	Args, Env  []string          // further arguments and environment variables
	Client     *http.Client      // nil for a default client

	Process *Process // the current or most recent process
	Log     Log      // the output of all processes
}

// NewNodes returns nodes with the names PREFIX1@127.0.0.1 and so on, with reserved ports and the broker of this tree.
// More than one are the seeds of a cluster. They are not started.
func NewNodes(t testing.TB, prefix string, size int, settings ...map[string]string) (nodes []*Node) {
	t.Helper()
	watchChildren(t)
	for i := range size {
		n := &Node{
			Name: fmt.Sprintf("%s%d@127.0.0.1", prefix, i+1), Dir: filepath.Join(t.TempDir(), "data"), Program: Lacewing(t),
			MQTT: Address(t), HTTP: Address(t), Settings: map[string]string{"node.cookie": "a cookie of this test", "cluster.listen": Address(t)},
		}
		for _, more := range settings {
			maps.Copy(n.Settings, more)
		}
		nodes = append(nodes, n)
	}
	if size > 1 {
		Seed(nodes, nodes)
	}
	return nodes
}

// Seed makes nodes discover the given seeds, unless their settings say otherwise. A seed without cluster.listen is
// expected at the default port of the host in its name.
func Seed(nodes, seeds []*Node) {
	var list []string
	for _, s := range seeds {
		name, host, _ := strings.Cut(s.Name, "@")
		list = append(list, name+"@"+cmp.Or(s.Settings["cluster.listen"], host))
	}
	for _, n := range nodes {
		all := map[string]string{"cluster.discovery": "static", "cluster.static.seeds": strings.Join(list, ",")}
		maps.Copy(all, n.Settings)
		n.Settings = all
	}
}

// AllSettings returns the settings of the next process.
func (n *Node) AllSettings() map[string]string {
	fields := map[string]string{"node.name": n.Name, "node.data_dir": n.Dir, "listener.tcp.external": n.MQTT, "dashboard.listener.http": n.HTTP}
	isEmpty := func(_, value string) bool { return value == "" }
	maps.DeleteFunc(fields, isEmpty)
	all := NodeSettings(fields, n.Settings)
	maps.DeleteFunc(all, isEmpty)
	return all
}

// Command returns the command that runs the node.
func (n *Node) Command() *exec.Cmd {
	cmd := exec.Command(n.Program, slices.Concat(SetFlags(n.AllSettings()), n.Args)...)
	cmd.Env = append(os.Environ(), n.Env...)
	return cmd
}

// Launch runs cmd, usually from [Node.Command], as the node's process. The caller must end the process.
func (n *Node) Launch(cmd *exec.Cmd) error {
	cmd.Stdout, cmd.Stderr = tee(&n.Log, cmd.Stdout), tee(&n.Log, cmd.Stderr)
	p, err := Launch(cmd)
	if err == nil {
		n.Process = p
	}
	return err
}

// Start starts a process that is killed when the test ends. It does not wait for the node.
func (n *Node) Start(t testing.TB) {
	t.Helper()
	Must(t, n.Launch(n.Command()))
	t.Cleanup(n.Process.Kill)
}

// Kill ends the node's process, if it has one, as a crash does.
func (n *Node) Kill() {
	if n.Process != nil {
		n.Process.Kill()
	}
}

// Ctl returns the command that runs "lacewing ctl" on the node's data directory.
func (n *Node) Ctl(args ...string) *exec.Cmd {
	return exec.Command(n.Program, append([]string{"ctl", "--data-dir", n.Dir}, args...)...)
}

// Response is an HTTP response with its whole body.
type Response struct {
	Status int
	Header http.Header
	Body   string
}

// Decode fails unless the status is 2xx. It decodes the JSON body, unless into is nil.
func (r Response) Decode(into any) error {
	switch {
	case r.Status/100 != 2:
		return fmt.Errorf("status %d: %.300s", r.Status, r.Body)
	case into == nil:
		return nil
	}
	return json.Unmarshal([]byte(r.Body), into)
}

var defaultClient = &http.Client{Timeout: 15 * time.Second}

// Call sends a request to the console's listener as the default admin. A body that is not nil is sent as JSON.
func (n *Node) Call(method, path string, body any) (Response, error) {
	request, err := NewRequest(method, "http://"+n.HTTP+path, body)
	if err != nil {
		return Response{}, err
	}
	request.SetBasicAuth("admin", cmp.Or(n.Settings["dashboard.default_user.password"], "public"))
	return Do(cmp.Or(n.Client, defaultClient), request)
}

// Get decodes a successful JSON response.
func (n *Node) Get(path string, into any) error { return n.Request("GET", path, nil, into) }

// Request is Call for a request that must succeed. It decodes the response, unless into is nil.
func (n *Node) Request(method, path string, body, into any) error {
	r, err := n.Call(method, path, body)
	if err == nil {
		err = r.Decode(into)
	}
	if err != nil {
		return fmt.Errorf("%s: %s %s: %w", n.Name, method, path, err)
	}
	return nil
}

// Metrics returns the node's Prometheus metrics.
func (n *Node) Metrics() (string, error) {
	r, err := n.Call("GET", "/metrics", nil)
	return r.Body, cmp.Or(err, r.Decode(nil))
}

// NewRequest returns a request with a JSON body, or with none if body is nil.
func NewRequest(method, url string, body any) (*http.Request, error) {
	var text []byte
	if body != nil {
		var err error
		if text, err = json.Marshal(body); err != nil {
			return nil, err
		}
	}
	request, err := http.NewRequest(method, url, bytes.NewReader(text))
	if err == nil {
		request.Header.Set("Content-Type", "application/json")
	}
	return request, err
}

// Do sends a request and reads the whole response.
func Do(client *http.Client, request *http.Request) (Response, error) {
	response, err := client.Do(request)
	if err != nil {
		return Response{}, err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	return Response{response.StatusCode, response.Header, string(body)}, err
}
