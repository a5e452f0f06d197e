package manifest

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/cli/ctl/apiclient"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
)

const (
	lockName = "apply"
	lease    = time.Minute
	// releaseTimeout limits the wait for a node that has stopped responding. The lock expires anyway.
	releaseTimeout = 10 * time.Second
)

// A lock keeps other runs of apply out while it is renewed.
type lock struct {
	client   *api.APIClient
	id       string
	renewed  atomic.Pointer[time.Time] // when the last successful request began; the zero time if the lock is lost
	stop     context.CancelFunc
	renewals sync.WaitGroup
}

// takeLock takes the lock, and renews it until release is called.
func takeLock(ctx context.Context, n *apiclient.Node, file string) (*lock, error) {
	host, _ := os.Hostname() // it only describes the holder
	began := time.Now()
	a, err := apiclient.Fetch[api.Lock](n.Lacewing.TakeLock(ctx, api.NewLock{
		Name: lockName, Holder: fmt.Sprintf("lacewing ctl apply %.100s on %.100s", file, host), Seconds: new(int(lease.Seconds())),
	}))
	switch r := apiclient.Refused(err); {
	case r != nil && r.Reason == api.CodeLocked:
		return nil, fmt.Errorf("another apply is running: %w; try again when it has finished", err)
	case err != nil:
		return nil, fmt.Errorf("cannot take the lock that keeps other runs of apply out: %w", err)
	}
	l := &lock{client: n.Lacewing, id: a.Value.Id}
	l.renewed.Store(&began)
	ctx, l.stop = context.WithCancel(ctx)
	l.renewals.Go(func() {
		for {
			select {
			case <-ctx.Done():
				return
			case <-time.After(lease / 4):
				_ = l.renew(ctx) // check tries again, and reports the error
			}
		}
	})
	return l, nil
}

func (l *lock) renew(ctx context.Context) error {
	began := time.Now()
	err := apiclient.Do(l.client.RenewLock(ctx, lockName, api.LockRenewal{Id: l.id, Seconds: new(int(lease.Seconds()))}))
	if r := apiclient.Refused(err); r != nil && r.Reason == api.CodeLockLost {
		l.renewed.Store(new(time.Time))
	} else if err == nil {
		l.renewed.Store(&began)
	}
	return err
}

// check returns an error unless the lock is held for long enough to make a change.
func (l *lock) check(ctx context.Context) error {
	if time.Since(*l.renewed.Load()) < lease/2 {
		return nil
	}
	if err := l.renew(ctx); err != nil {
		return fmt.Errorf("this run cannot keep its lock: %w", err)
	}
	return nil
}

// release gives the lock up, even if ctx has ended.
func (l *lock) release(ctx context.Context) error {
	l.stop()
	l.renewals.Wait()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), releaseTimeout)
	defer cancel()
	return apiclient.Do(l.client.ReleaseLock(ctx, lockName, &api.ReleaseLockParams{Id: l.id}))
}

// A condition makes a request fail if somebody else has changed its object since it was read.
type condition = api.RequestEditorFn

// ifMatch is the condition for an object that exists.
func ifMatch(etag string) condition { return apiclient.IfMatch(etag) }

// ifAbsent is the condition for a new object.
func ifAbsent(_ context.Context, r *http.Request) error {
	r.Header.Set("If-None-Match", "*")
	return nil
}
