package effects

import (
	"fmt"
	"maps"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/wire"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// program is the program itself, run as its users run it.
type program struct {
	*testkit.Process
	t       testing.TB
	address map[string]string // of listeners: "mqtt:tcp external", "http management"
}

// launch runs the program with these settings on top of the quiet ones, and with so many file descriptors; 0 leaves those
// of the test.
func launch(t *testing.T, descriptors int, settings map[string]string, flags ...string) *program {
	t.Helper()
	all := maps.Clone(quiet)
	maps.Copy(all, settings)
	all["node.data_dir"] = t.TempDir()
	args := []string{"-c", `[ "$0" = 0 ] || ulimit -n "$0"; exec "$@"`, strconv.Itoa(descriptors), testkit.Lacewing(t)}
	args = slices.Concat(args, flags, testkit.SetFlags(all))
	cmd := exec.Command("/bin/sh", args...)
	cmd.Env = append(os.Environ(), testkit.DefaultGC)
	p := &program{Process: testkit.Start(t, cmd), t: t, address: map[string]string{}}
	t.Cleanup(p.stop)
	// The node logs its limits after all of its listeners, however many the settings add.
	_, err := p.Match(&p.Output, `msg="resource limits"`)
	testkit.Must(t, err)
	for _, m := range regexp.MustCompile(`listener="([^"]+)" address=(\S+)\s`).FindAllStringSubmatch(p.Output.String(), -1) {
		p.address[m[1]] = strings.Replace(m[2], "[::]", "127.0.0.1", 1) // the default password needs a local host name
	}
	return p
}

// stop ends the program; it must end in order and must not have panicked.
func (p *program) stop() {
	if err := p.Stop(); err != nil {
		p.t.Error(err)
	}
	if s := p.Output.String(); strings.Contains(s, "panic") {
		p.t.Errorf("the log tells of a panic:\n%s", s)
	}
}

// rss is the memory of the program in bytes; 0 once it is gone.
func (p *program) rss() int64 {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", p.Cmd.Process.Pid))
	if err != nil {
		return 0 // stop tells
	}
	for line := range strings.Lines(string(text)) {
		if rest, ok := strings.CutPrefix(line, "VmRSS:"); ok {
			n, _ := strconv.ParseInt(strings.Fields(rest)[0], 10, 64) // the kernel writes numbers
			return n << 10
		}
	}
	return 0
}

// grownAtMost watches the memory until the returned function is called, which fails when it ever was more than limit above
// what it is now.
func (p *program) grownAtMost(limit int64) (check func()) {
	before, highest := p.rss(), int64(0)
	if before == 0 {
		p.t.Fatalf("no memory of the program is known:\n%s", &p.Output)
	}
	stop, done := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(done)
		for {
			highest = max(highest, p.rss())
			select {
			case <-stop:
				return
			case <-time.After(20 * time.Millisecond):
			}
		}
	}()
	return func() {
		p.t.Helper()
		close(stop)
		<-done
		p.t.Logf("memory: %d MB before, %d MB at most", before>>20, highest>>20)
		if highest-before > limit {
			p.t.Errorf("memory grew by %d MB, want at most %d", (highest-before)>>20, limit>>20)
		}
	}
}

// bystander is a pair of clients that nobody else may disturb: one sends, the other receives, all the time.
type bystander struct {
	stop    chan struct{}
	done    chan struct{}
	slowest time.Duration
	count   int
	err     error
}

// watch starts a bystander.
func (p *program) watch() *bystander {
	p.t.Helper()
	b := &bystander{stop: make(chan struct{}), done: make(chan struct{})}
	s, d := dial(p.t, p.address["mqtt:tcp external"], 4), dial(p.t, p.address["mqtt:tcp external"], 4)
	if s.hello(hello{id: "bystander-s"}) != 0 || d.hello(hello{id: "bystander-p"}) != 0 {
		p.t.Fatal("bystander not let in")
	}
	s.subscribe("bystander", 1)
	go func() {
		defer close(b.done)
		for {
			begin := time.Now()
			if b.err = b.exchange(s, d); b.err != nil {
				return
			}
			b.count++
			b.slowest = max(b.slowest, time.Since(begin))
			select {
			case <-b.stop:
				return
			case <-time.After(2 * time.Millisecond):
			}
		}
	}()
	return b
}

// exchange sends one message of QoS 1 and waits for it and for both acknowledgements.
func (b *bystander) exchange(s, d *device) error {
	d.Write(d.publishBytes(message{topic: "bystander", payload: "x", qos: 1, id: 1}))
	ack, err := d.TryRead(testkit.Timeout)
	if err != nil || ack.Type != wire.TypePuback {
		return fmt.Errorf("publisher: got %v, %v, want PUBACK", ack, err)
	}
	m, err := s.TryRead(testkit.Timeout)
	if err != nil || m.Type != wire.TypePublish {
		return fmt.Errorf("subscriber: got %v, %v, want PUBLISH", m, err)
	}
	s.Reply(wire.TypePuback, m.ID, 0)
	return nil
}

// undisturbed ends a bystander, which fails when it lost anything or was left without an answer.
func (b *bystander) undisturbed(t testing.TB) {
	t.Helper()
	close(b.stop)
	<-b.done
	t.Logf("bystander: %d messages, the slowest %v", b.count, b.slowest.Round(time.Millisecond))
	if b.err != nil {
		t.Errorf("bystander: %v", b.err)
	}
}

// manage makes a call that reads, and one that writes metadata through raft.
func (p *program) manage() {
	p.t.Helper()
	api := "http://" + p.address["http management"] + "/api/v3/"
	ask(p.t, "GET", api+"nodes/"+nodeName, appID, appSecret, nil).done()
	ask(p.t, "POST", api+"banned", appID, appSecret, body{"who": unique("nobody"), "as": "client_id"}).done()
}

// connections is how many clients the program has.
func (p *program) connections() int64 {
	p.t.Helper()
	api := "http://" + p.address["http management"] + "/api/v3/"
	return numbers(p.t, ask(p.t, "GET", api+"nodes/"+nodeName+"/stats/", appID, appSecret, nil).done().JSON)["connections/count"]
}
