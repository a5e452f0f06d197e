//go:build linux && integration

package cluster

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/load"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/wire"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// before is the release that clusters are upgraded from. Until there is a tag it is the last commit of feature level 1: its nodes know neither
// marks nor the registry of clients, so the others have to do without as long as one of them is a member.
const before = "d2a4df263886d61fe60ec280cf245b24fe097b17"

// beforeVersion is what its nodes say of themselves here.
const beforeVersion = "0.0.9"

// unpackBefore puts the files of that release into a folder, from the history of the repository.
func unpackBefore(dir string) error {
	archive := filepath.Join(dir, "before.tar")
	if out, err := exec.Command("git", "-C", "../..", "archive", "--output", archive, before).CombinedOutput(); err != nil {
		return fmt.Errorf("commit %.12s is not in the history here, which the test needs (git fetch --unshallow): %w %s", before, err, out)
	}
	if out, err := exec.Command("tar", "-C", dir, "-xf", archive).CombinedOutput(); err != nil {
		return fmt.Errorf("tar: %w\n%s", err, out)
	}
	return nil
}

// fetchModules downloads what both releases are built of. It is called before the tests enter their own network, from
// which nothing can be reached.
func fetchModules() error {
	dir, err := os.MkdirTemp("", "lacewing-before-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	trees := []string{"../.."}
	if unpackBefore(dir) == nil { // else TestUpgrade says why
		trees = append(trees, dir)
	}
	for _, tree := range trees {
		if out, err := exec.Command("go", "list", "-C", tree, "-deps", "-f", "{{if false}}{{end}}", ".").CombinedOutput(); err != nil {
			return fmt.Errorf("download modules: %w\n%s", err, out)
		}
	}
	return nil
}

// buildBefore builds that release.
func buildBefore(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	if _, err := os.Stat(filepath.Join(testkit.Root(), ".git")); errors.Is(err, os.ErrNotExist) {
		t.Skip("a source archive does not contain the earlier release")
	}
	if err := unpackBefore(dir); err != nil {
		testkit.Unavailable(t, err.Error())
	}
	if err := os.WriteFile(filepath.Join(dir, "VERSION"), []byte(beforeVersion+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	program := filepath.Join(programDir, "lacewing-before")
	testkit.Must(t, testkit.GoBuild(testkit.Target{Dir: dir, Package: ".", Static: true}, program))
	return program
}

// TestUpgrade replaces the nodes of the release before by this one, one after the other under load: nothing that was acknowledged is lost,
// metadata stay one copy, and what all members have to know for is not done before all of them do.
func TestUpgrade(t *testing.T) {
	if *rounds > 0 {
		t.Skip("part of the short set")
	}
	needNetwork(t)
	old := buildBefore(t)
	w := build(t, 3, old, pause(), map[string]string{
		"cluster.link.suback_wait": "20s", // a busy machine is not what is tried
	})
	w.stay()
	w.must(t, w.open())
	w.must(t, w.versions(beforeVersion, beforeVersion, beforeVersion))
	now := version(t)
	order := w.random.Perm(len(w.nodes))
	is := []string{beforeVersion, beforeVersion, beforeVersion}
	replace := func(i int, program, version string) {
		t.Helper()
		is[i] = version
		w.must(t, w.inject(fault{fmt.Sprintf("%s becomes %s", w.nodes[i].name, version), true, func(w *world, _ *faultRun) error {
			if err := w.nodes[i].stop(); err != nil {
				return err
			}
			w.nodes[i].program = program
			return w.nodes[i].start()
		}}, beat()))
		w.must(t, w.versions(is...))
		w.must(t, w.subscriptions(5)) // a SUBACK means the same across releases
	}
	replace(order[0], command(t), now)
	w.must(t, w.inject(fault{"somebody has doubts", true, func(w *world, _ *faultRun) error { return w.back(w.nodes[order[0]], old) }}, beat()))
	replace(order[1], command(t), now)
	// One of this release leads from now on, while a member does not know all that it does.
	w.must(t, w.inject(fault{"the last one of the release before restarts", true, func(w *world, _ *faultRun) error {
		return errors.Join(w.nodes[order[2]].stop(), w.nodes[order[2]].start())
	}}, beat()))
	if marked := w.nodes[order[0]].logged("node is marked up") + w.nodes[order[1]].logged("node is marked up"); marked > 0 {
		t.Errorf("marks were written %d times while a member did not know them", marked)
	}
	replace(order[2], command(t), now)
	w.must(t, w.baseline()) // the release before is smaller
	w.must(t, w.moves())
	w.finish(t, "an upgrade", 1000)
}

// back starts a node with the release before: what that cannot read it refuses, in one line, and changes nothing.
func (w *world) back(n *node, old string) error {
	if err := n.stop(); err != nil {
		return err
	}
	is := n.program
	n.program = old
	if err := n.begin(); err != nil {
		return err
	}
	if err := w.poll("the release before says that it cannot read this", load.Patience, func() (bool, string) {
		return n.logged("a newer release has written it") > 0, n.log.Tail(1000)
	}); err != nil {
		return err
	}
	<-n.running().Done()
	n.kill()
	n.program = is
	return n.start()
}

// stay has no client go from node to node, which the release before does not know.
func (w *world) stay() {
	for _, s := range w.roamers {
		w.audiences = slices.DeleteFunc(w.audiences, func(a *load.Audience) bool { return a == s.Audience })
	}
	w.roamers = nil
}

// version is that of this tree.
func version(t *testing.T) string {
	t.Helper()
	text, err := os.ReadFile("../../VERSION")
	if err != nil {
		t.Fatal(err)
	}
	return strings.TrimSpace(string(text))
}

// versions waits until every node names the release of every node in its status, and all of them as running in the lists of both APIs, whose
// own version is another thing.
func (w *world) versions(want ...string) error {
	return w.poll("every node names every release", agreeWithin, func() (bool, string) {
		for _, n := range w.nodes {
			s, err := n.status()
			if err != nil {
				return false, err.Error()
			}
			got := map[string]string{}
			for _, m := range s.Members {
				got[m.Name] = m.Version
			}
			var v2 struct {
				Result []struct {
					Name   string
					Status string `json:"node_status"`
				}
			}
			var v3 []struct {
				Node   string
				Status string `json:"node_status"`
			}
			if _, err := n.get("/api/v2/management/nodes", &v2); err != nil {
				return false, err.Error()
			}
			if _, err := n.get("/api/v3/brokers/", &v3); err != nil {
				return false, err.Error()
			}
			runs := map[string]int{}
			for _, x := range v2.Result {
				runs[x.Name+x.Status]++
			}
			for _, x := range v3 {
				runs[x.Node+x.Status]++
			}
			for i, o := range w.nodes {
				if got[o.name] != want[i] || runs[o.name+"Running"] != 2 {
					return false, fmt.Sprintf("%s: %s is %q, want %q, and the lists say %v", n.name, o.name, got[o.name], want[i], runs)
				}
			}
		}
		return true, ""
	})
}

// moves has a client go from node to node: all of them know the registry now, and its session goes with it.
func (w *world) moves() error {
	var first *load.Conn
	return w.poll("sessions follow their clients", agreeWithin, func() (bool, string) {
		for i, n := range w.nodes {
			c, session, err := load.Connect(n.mqtt(), 5, load.Hello{ID: "wanderer"})
			switch {
			case err != nil:
				return false, err.Error()
			case first == nil:
				err = c.Subscribe("wander/#", 1)
			case !session:
				return false, "no session at " + n.name
			case i > 0:
				err = w.awaits(c, "wander/x")
			}
			if err == nil {
				err = c.Drop()
			}
			if err != nil {
				return false, n.name + ": " + err.Error()
			}
			first = c
			if p, _, err := load.Connect(w.nodes[w.random.IntN(len(w.nodes))].mqtt(), 5, load.Hello{ID: "caller", Clean: true}); err != nil {
				return false, err.Error()
			} else if err := errors.Join(p.Publish("wander/x", n.name, false), p.Bye()); err != nil {
				return false, err.Error()
			}
		}
		return true, ""
	})
}

// awaits takes a message of a topic.
func (w *world) awaits(c *load.Conn, topic string) error {
	ctx, cancel := context.WithTimeout(w.ctx, agreeWithin/3)
	defer cancel()
	p, err := c.Await(ctx)
	if err != nil {
		return err
	}
	if p.Type != wire.TypePublish || p.Topic != topic {
		return fmt.Errorf("packet of type %d on %s", p.Type, p.Topic)
	}
	return c.Acknowledge(p)
}
