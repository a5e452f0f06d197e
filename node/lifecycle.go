package node

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/internal/longlock"
	"github.com/lacewing-mqtt/lacewing/node/internal/host"
)

var (
	errStarting    = errors.New("the node is starting")
	errStopping    = errors.New("the node is stopping")
	errAboutToStop = errors.New("the node is about to stop") // the configurations of load balancers match this text
	errDraining    = errors.New("the node is draining and does not accept clients")
)

// lifecycle tracks which phase a node is in, and owns its background goroutines.
type lifecycle struct {
	started    time.Time
	supervisor *host.Notifier // valid only during the start

	configured chan struct{} // closed when the plugins have started
	serving    chan struct{} // closed when the listeners accept clients
	closing    chan struct{} // closed when Close begins
	failed     chan error    // capacity 1; the first fatal error

	inheriting    longlock.Mutex        // held during tryInherit
	restarting    atomic.Bool           // the engine has been halted; see ErrRestart
	isAboutToStop atomic.Bool           // see delayStop
	unsafeStart   atomic.Pointer[error] // what pollSafeStart is waiting for, or nil

	areListenersReviewed atomic.Bool // no request has come since the last call of reviewListeners

	background     sync.WaitGroup
	backgroundCtx  context.Context // ends when stopBackground is called
	stopBackground context.CancelFunc

	closeOnce sync.Once
	closeErr  error
}

// begin initializes l.
func (l *lifecycle) begin(ctx context.Context) {
	l.started = time.Now()
	l.configured, l.serving, l.closing = make(chan struct{}), make(chan struct{}), make(chan struct{})
	l.failed = make(chan error, 1)
	l.backgroundCtx, l.stopBackground = context.WithCancel(context.WithoutCancel(ctx))
}

// goBackground runs each job on a goroutine of its own. The shutdown ends their context, and waits for them.
func (l *lifecycle) goBackground(jobs ...func(context.Context)) {
	for _, job := range jobs {
		l.background.Go(func() { job(l.backgroundCtx) })
	}
}

// isStopping reports whether a shutdown has begun. That of a restart begins before Close, when the engine is halted.
func (l *lifecycle) isStopping() bool { return isClosed(l.closing) || l.restarting.Load() }

// checkServing returns an error while the node is starting or stopping.
func (l *lifecycle) checkServing() error {
	switch {
	case l.isStopping():
		return errStopping
	case !isClosed(l.serving):
		return errStarting
	}
	return nil
}

// fail reports a fatal error, which makes Run shut the node down.
func (l *lifecycle) fail(err error) {
	select {
	case l.failed <- err:
	default: // an earlier error is pending
	}
}

// Failed returns a channel that receives an error if the node fails and must be closed.
func (n *Node) Failed() <-chan error { return n.failed }

// startWait is how long an HTTP request waits for a node that is starting.
const startWait = 10 * time.Second

// holdUntilServing delays requests until the node has started. The control socket and the HTTP listeners open before
// the MQTT listeners do, and a script that has just launched the node must not be rejected in between.
//
// Health probes are answered at once. If the start takes longer than startWait, requests go through, so that an
// operator can examine the node, but /status fails instead of reporting "running".
func (l *lifecycle) holdUntilServing(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		path := r.URL.Path
		isProbe := isProbe(r)
		if !isClosed(l.serving) && !isProbe {
			select {
			case <-l.serving:
			case <-l.closing:
			case <-r.Context().Done():
				return
			case <-time.After(startWait):
			}
		}
		hasOwnFormat := strings.HasPrefix(path, "/api/") && !strings.HasPrefix(path, ControlPath) // for reporting a shutdown
		if err := l.checkServing(); errors.Is(err, errStopping) && !isProbe && !hasOwnFormat || err != nil && path == "/status" {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
			return
		}
		next.ServeHTTP(w, r)
	})
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

func signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
