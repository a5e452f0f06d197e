package node

import (
	"context"
	"os"
	"runtime"
	"runtime/debug"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/node/internal/datadir"
)

// LoadingFile is the file in the data directory that says how far a long start is with loading the store. The control socket is not
// open yet at that time.
const LoadingFile = datadir.LoadingFile

const (
	loadingFileInterval = time.Second
	loadingLogInterval  = 3 * time.Second
)

// While the engine restores its state, nearly all that it allocates stays in use, so the runtime's collections would find nothing. They
// are therefore paused for a large store. The only garbage is the store's own form of what has been restored. The node collects that
// twice, so that the rest of the restore reuses its memory. The runtime still collects whenever it reaches its memory limit.
const manyItems = 50_000

var collectAtPercent = [...]int64{40, 80}

// storeLoad follows the loading of the node's own store.
type storeLoad struct {
	n                   *Node
	stop                <-chan struct{} // nil once the request to stop has been logged
	writtenAt, loggedAt time.Time
	resumeCollections   func() // nil unless they are paused
	collections         int
}

// beginLoad returns the watcher for the node's engine. The caller calls end when the engine has been created.
func (n *Node) beginLoad(ctx context.Context) *storeLoad {
	return &storeLoad{n: n, stop: ctx.Done(), writtenAt: time.Now(), loggedAt: time.Now()}
}

// NoteLoad implements [engine.LoadWatcher].
func (l *storeLoad) NoteLoad(p engine.LoadProgress) {
	l.report(p)
	if !p.Restoring || p.Total < manyItems {
		return
	}
	if l.resumeCollections == nil {
		l.resumeCollections = pauseCollections()
	}
	if l.collections < len(collectAtPercent) && 100*p.Done >= collectAtPercent[l.collections]*p.Total {
		l.collections++
		runtime.GC()
	}
}

func (l *storeLoad) report(p engine.LoadProgress) {
	n, now := l.n, time.Now()
	if n.cluster != nil {
		n.cluster.NoteLoad(n.homeID(), p)
	}
	select {
	case <-l.stop:
		l.stop = nil
		n.logging.Always.Info("stopping once the store is loaded; a second signal exits immediately", "node", n.name)
	default:
	}
	if now.Sub(l.writtenAt) >= loadingFileInterval {
		l.writtenAt = now
		_ = os.WriteFile(n.data.File(LoadingFile), []byte(p.String()+"\n"), 0o600) // the log has the progress too
	}
	if now.Sub(l.loggedAt) >= loadingLogInterval {
		l.loggedAt = now
		n.logging.Always.Info("node is starting", "node", n.name, "progress", p.String())
	}
}

func (l *storeLoad) end() {
	if l.resumeCollections != nil {
		l.resumeCollections()
	}
	if l.n.cluster != nil {
		l.n.cluster.EndLoad(l.n.homeID())
	}
	_ = os.Remove(l.n.data.File(LoadingFile)) // a short start has not written it
}

// paused counts the nodes of this process that have paused the collections, because they share one GOGC value.
var paused struct {
	sync.Mutex
	nodes  int
	before int // the value to restore
}

// pauseCollections turns GOGC off until each caller has called resume.
func pauseCollections() (resume func()) {
	paused.Lock()
	defer paused.Unlock()
	if paused.nodes++; paused.nodes == 1 {
		paused.before = debug.SetGCPercent(-1)
	}
	return func() {
		paused.Lock()
		defer paused.Unlock()
		if paused.nodes--; paused.nodes == 0 {
			debug.SetGCPercent(paused.before)
		}
	}
}
