package replica

import (
	"context"
	"errors"
	"net"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine/store"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// machines are nodes with real files and connections.
type machines struct {
	dirs  map[string]string
	nodes map[string]*Node
}

// startMachines starts the nodes a, b and c. prepare may fill the store directory of a.
func startMachines(t testing.TB, segmentSize int64, prepare func(dir string)) *machines {
	m := &machines{dirs: map[string]string{}, nodes: map[string]*Node{}}
	addresses := map[string]string{}
	var tasks sync.WaitGroup
	t.Cleanup(tasks.Wait)
	for _, id := range []string{"a", "b", "c"} {
		dir := t.TempDir()
		m.dirs[id] = dir
		if id == "a" && prepare != nil {
			prepare(filepath.Join(dir, "store"))
		}
		n, err := Open(Options{
			Node: id, Dir: filepath.Join(dir, "replicas"), Store: store.Options{Dir: filepath.Join(dir, "store"), SegmentSize: segmentSize},
			Dial: func(ctx context.Context, node string) (net.Conn, error) {
				conn, err := new(net.Dialer).DialContext(ctx, "tcp", addresses[node])
				if err == nil {
					_, err = conn.Write([]byte(id))
				}
				return conn, err
			},
		})
		wantErr(t, "open", err, nil)
		l, err := net.Listen("tcp", "127.0.0.1:0")
		wantErr(t, "listen", err, nil)
		m.nodes[id], addresses[id] = n, l.Addr().String()
		t.Cleanup(func() { _ = errors.Join(n.Close(), l.Close()) }) // tests that care close the node themselves
		tasks.Go(func() {
			for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
				tasks.Go(func() {
					from := make([]byte, 1)
					_, _ = conn.Read(from) // Accept fails too
					n.Accept(conn, string(from))
				})
			}
		})
	}
	return m
}

func (m *machines) replicate(t testing.TB, j *Journal) {
	wantErr(t, "set copies", j.SetCopies(testHome, []string{"b", "c"}), nil)
	testkit.Eventually(t, "three copies", func() bool { return m.nodes["a"].Status()[0].Settled })
}

// The files in testdata/format2 were written by commit beb7be9. They hold a queue with the messages 11 to 50.
func TestFormat2IsConvertedAndAdopted(t *testing.T) {
	m := startMachines(t, 4<<10, func(dir string) { wantErr(t, "copy", os.CopyFS(dir, os.DirFS("testdata/format2")), nil) })
	load := func(j *Journal, err error) *queue {
		t.Helper()
		wantErr(t, "open", err, nil)
		q, err := loadQueue(j, "new")
		wantErr(t, "load", err, nil)
		if q.first != 11 || len(q.items) != 40 || q.items[39].author != "beb7be9" {
			t.Fatalf("got %+v", q.items)
		}
		q.start()
		return q
	}
	m.replicate(t, load(m.nodes["a"].Own()).Journal)
	wantErr(t, "close", m.nodes["a"].Close(), nil)
	ctx, cancel := context.WithTimeout(t.Context(), testkit.Timeout)
	defer cancel()
	_ = load(m.nodes["b"].Adopt(ctx, testHome)).close() // on a busy machine it may not wait long enough

	dir := filepath.Join(m.dirs["a"], "store")
	report, err := store.Check(dir)
	if err != nil || !report.Replicated || len(report.Damage) > 0 || report.Deliveries != 40 {
		t.Fatalf("check: got %+v, %v", report, err)
	}
	d, err := store.Open(store.Options{Dir: dir})
	wantErr(t, "open", err, nil)
	_, err = d.Load()
	wantErr(t, "load as a plain journal", errors.Join(err, d.Close()), store.ErrReplicated)
	wantErr(t, "damage", os.Truncate(filepath.Join(dir, report.Files[len(report.Files)-1].Name), 70), nil)
	_, err = store.Repair(dir)
	wantErr(t, "repair", err, store.ErrReplicated)
}
