package command

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node"
)

// process is a running command.
type process struct{ *testkit.Process }

func (p *process) output() string { return p.Stdout.String() }

// launch runs the command with arguments and variables of the environment.
func launch(t *testing.T, env []string, args ...string) *process {
	t.Helper()
	return launchWith(t, nil, env, args...)
}

// launchWith is launch with a standard input.
func launchWith(t *testing.T, stdin io.Reader, env []string, args ...string) *process {
	t.Helper()
	cmd := exec.Command(testkit.Lacewing(t), args...)
	cmd.Env, cmd.Stdin = append(os.Environ(), env...), stdin
	return &process{testkit.Start(t, cmd)}
}

// wait waits for the process to exit and returns its exit code.
func (p *process) wait(t *testing.T) int {
	t.Helper()
	code, err := p.Wait()
	testkit.Must(t, err)
	return code
}

// say waits until standard output matches, and returns the last group of the match.
func (p *process) say(t *testing.T, expr string) string {
	t.Helper()
	found, err := p.Match(&p.Stdout, expr)
	testkit.Must(t, err)
	return found
}

// loopback are flags of a node on free ports.
func loopback(data string, more ...string) []string {
	args := append([]string{"--data-dir", data}, testkit.SetFlags(testkit.NodeSettings())...)
	for _, set := range more {
		args = append(args, "--set", set)
	}
	return args
}

const dashboardAddress = `listener="http dashboard" address=(\S+)`

func request(t *testing.T, method, url, body string) (int, string, error) {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), method, url, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	req.SetBasicAuth("admin", "public")
	req.Close = true
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return 0, "", err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	return resp.StatusCode, string(text), err
}

func TestFirstRun(t *testing.T) {
	data := filepath.Join(t.TempDir(), "data")
	p := launch(t, nil, loopback(data, "listener.tcp.second=0.0.0.0:0")...)
	p.say(t, "default password")
	out := p.output()
	version, err := os.ReadFile("../../VERSION")
	testkit.Must(t, err)
	for _, want := range []string{
		`msg="Lacewing started" version=` + strings.TrimSpace(string(version)), "node=emqx@127.0.0.1", `listener="mqtt:tcp external"`, "descriptors=", "cores=", "memory=",
		"/api-docs/", "ctl --data-dir " + data + " apikeys add myapp", "username=admin password=public",
		`msg="console available" url=http://127.0.0.1:`, "REST API available", "/api/lacewing/v1", "no API keys yet", "no logins yet", "lacewing ctl users add NAME",
	} {
		if !strings.Contains(out, want) {
			t.Errorf("the log does not say %q:\n%s", want, out)
		}
	}
	// What it says works as it is written.
	c := launch(t, nil, "ctl", "--data-dir", data, "apikeys", "add", "myapp")
	if code := c.wait(t); code != 0 || !strings.HasPrefix(c.output(), "AppSecret: ") {
		t.Errorf("ctl apikeys add: got %d %s%s", code, c.output(), c.Stderr.String())
	}
	if err := p.Cmd.Process.Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	if code := p.wait(t); code != node.ExitOK {
		t.Errorf("SIGTERM: got exit code %d, want %d", code, node.ExitOK)
	}
	if !strings.Contains(p.output(), "msg=stopped") {
		t.Errorf("the log does not end with stopped:\n%s", p.output())
	}
	p = launch(t, nil, loopback(data)...)
	p.say(t, "default password")
	if strings.Contains(p.output(), "no API keys") {
		t.Error("the second start says that there are no API keys")
	}
}

func TestSignals(t *testing.T) {
	acl := filepath.Join(t.TempDir(), "acl.conf")
	rules := func(text string) {
		if err := os.WriteFile(acl, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	rules("{allow, all}.")
	p := launch(t, nil, loopback(filepath.Join(t.TempDir(), "data"), "mqtt.acl_file="+acl, "log.format=json")...)
	p.say(t, `"listener":"http dashboard"`)
	p.say(t, "default password")
	signal := func(s syscall.Signal) {
		if err := p.Cmd.Process.Signal(s); err != nil {
			t.Fatal(err)
		}
	}
	rules("{deny, all}.")
	signal(syscall.SIGHUP)
	p.say(t, `"msg":"reloaded","what":"acl, certificates"`)
	rules("{deny, al")
	signal(syscall.SIGHUP)
	p.say(t, "acl.conf:1: ")
	signal(syscall.SIGINT)
	if code := p.wait(t); code != node.ExitOK {
		t.Errorf("SIGINT: got exit code %d, want %d", code, node.ExitOK)
	}
}

func TestStopWithRequestsUnderWay(t *testing.T) {
	for _, c := range []struct {
		name    string
		signals int
		code    int
	}{{"one signal", 1, node.ExitOK}, {"two signals", 2, node.ExitForced}} {
		t.Run(c.name, func(t *testing.T) {
			data := filepath.Join(t.TempDir(), "data")
			p := launch(t, nil, loopback(data)...)
			p.say(t, "default password")
			trace := launch(t, nil, "ctl", "--data-dir", data, "trace", "topic", "#")
			profile := launch(t, nil, "ctl", "--data-dir", data, "vm", "profile", "cpu", "--seconds", "60", "--output", filepath.Join(data, "cpu"))
			testkit.Retry(t, func() error {
				look := launch(t, nil, "ctl", "--data-dir", data, "vm", "profile", "goroutine", "--debug", "1", "--output", "-")
				look.wait(t)
				if !strings.Contains(look.output(), "pprof.profileWriter") {
					return fmt.Errorf("no profile is being taken: %s", &profile.Stderr)
				}
				return nil
			})
			for i := range c.signals {
				if i > 0 {
					p.say(t, "msg=stopping")
					time.Sleep(time.Second) // time is the subject: closer signals count as one
				}
				if err := p.Cmd.Process.Signal(syscall.SIGTERM); err != nil {
					t.Fatal(err)
				}
			}
			if got := p.wait(t); got != c.code {
				t.Errorf("exit code: got %d, want %d; output:\n%s%s", got, c.code, p.output(), p.Stderr.String())
			}
			trace.wait(t)
			profile.wait(t)
		})
	}
}

func TestSupervisorIsTold(t *testing.T) {
	name := filepath.Join(testkit.SocketDir(t), "notify")
	conn, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: name, Net: "unixgram"})
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	hear := func(want string) {
		t.Helper()
		buf := make([]byte, 4096)
		for {
			if err := conn.SetReadDeadline(time.Now().Add(testkit.Timeout)); err != nil {
				t.Fatal(err)
			}
			n, err := conn.Read(buf)
			if err != nil {
				t.Fatalf("%s: %v", want, err)
			}
			if strings.Contains(string(buf[:n]), want) {
				return
			}
		}
	}
	p := launch(t, []string{"NOTIFY_SOCKET=" + name, "WATCHDOG_USEC=200000"}, loopback(filepath.Join(t.TempDir(), "data"))...)
	hear("EXTEND_TIMEOUT_USEC=")
	hear("READY=1")
	hear("WATCHDOG=1")
	hear("WATCHDOG=1")
	if err := p.Cmd.Process.Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	hear("STOPPING=1\nSTATUS=stopping\nEXTEND_TIMEOUT_USEC=")
	p.wait(t)
}

// TestKilled answers metadata writes, kills the node without warning at some moment
// of a stream of them, and looks whether everything that was answered is there.
func TestKilled(t *testing.T) {
	data := filepath.Join(t.TempDir(), "data")
	const rounds, least = 3, 5
	answered := 0
	for round := range rounds {
		p := launch(t, nil, loopback(data)...)
		base := "http://" + p.say(t, dashboardAddress)
		p.say(t, "default password")
		for i := range answered {
			if status, body, err := request(t, "GET", fmt.Sprintf("%s/api/v3/apps/app%d", base, i), ""); err != nil || status != 200 || !strings.Contains(body, `"secret"`) {
				t.Fatalf("round %d: application app%d was answered and is gone: %d %s %v", round, i, status, body, err)
			}
		}
		if round == 0 {
			if status, body, err := request(t, "PUT", base+"/api/v3/nodes/emqx@127.0.0.1/plugins/emqx_recon/unload", ""); err != nil || status != 200 {
				t.Fatalf("unload: %d %s %v", status, body, err)
			}
		}
		if _, body, err := request(t, "GET", base+"/api/v3/nodes/emqx@127.0.0.1/plugins", ""); err != nil || !regexp.MustCompile(`"active":false[^}]*"emqx_recon"`).MatchString(body) {
			t.Fatalf("round %d: the plugin is active again: %s %v", round, body, err)
		}
		before := answered
		for {
			if answered-before == least { // some more come until it happens
				time.AfterFunc(time.Duration(20+17*round)*time.Millisecond, func() { _ = p.Cmd.Process.Kill() })
			}
			status, _, err := request(t, "POST", base+"/api/v3/apps/", fmt.Sprintf(`{"app_id":"app%d","name":"n"}`, answered))
			if err != nil {
				break // killed
			}
			if status != 200 && status != 500 { // the last of a round may be there without an answer
				t.Fatalf("round %d: add_app: %d", round, status)
			}
			answered++
		}
		p.wait(t)
		if answered-before < least {
			t.Fatalf("round %d: only %d answers, too few to say anything", round, answered-before)
		}
	}
}

func TestRefusedStartsAreOneLine(t *testing.T) {
	data := filepath.Join(t.TempDir(), "data")
	p := launch(t, nil, loopback(data)...)
	address := p.say(t, `listener="mqtt:tcp external" address=(\S+)`)
	p.say(t, "default password")
	for _, c := range []struct {
		name string
		args []string
		code int
		want string
	}{
		{"second node", loopback(data), node.ExitData, "is in use by another node"},
		{"address", loopback(filepath.Join(t.TempDir(), "data"), "listener.tcp.external="+address), node.ExitListen, address + " is in use by another program"},
	} {
		t.Run(c.name, func(t *testing.T) {
			p := launch(t, nil, c.args...)
			if got := p.wait(t); got != c.code {
				t.Errorf("exit code: got %d, want %d", got, c.code)
			}
			if got := strings.TrimSpace(p.Stderr.String()); !strings.Contains(got, c.want) || strings.Contains(got, "\n") {
				t.Errorf("got %q, want one line with %q", got, c.want)
			}
		})
	}
	// The first is not disturbed.
	ctx, cancel := context.WithTimeout(t.Context(), testkit.Timeout)
	defer cancel()
	if conn, err := new(net.Dialer).DialContext(ctx, "tcp", address); err != nil {
		t.Errorf("the first node does not answer: %v", err)
	} else {
		conn.Close()
	}
}
