package simcluster

import (
	"context"
	"fmt"
	"os"
	"os/signal"
	"regexp"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

var (
	inBubble     = regexp.MustCompile(`^goroutine \d+ .*\[([^,\]]+).*synctest bubble`)
	waitsForLock = regexp.MustCompile(`^sync\.(RW)?Mutex\.`)
)

// Bubble is [testkit.Bubble] for whole nodes. It reports a mutex that stops the simulated clock. The test must not be parallel.
func Bubble(t *testing.T, test func(*testing.T)) {
	t.Helper()
	// A simulation has little to do at a time. A second CPU would mostly spin, and make the runs of a seed differ more.
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	defer watchClock(t)()
	// Some commands catch signals. The runtime sets that up once, which must not happen in a bubble.
	_, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	stop()
	testkit.Bubble(t, test)
}

// RunBubble runs a subtest in a [Bubble] of its own.
func RunBubble(t *testing.T, name string, test func(*testing.T)) {
	t.Helper()
	t.Run(name, func(t *testing.T) { Bubble(t, test) })
}

// watchClock ends the process if a mutex has stopped the simulated clock. That happens when one goroutine holds the mutex while
// it waits for time to pass, and another wants it. It looks at the states of the goroutines, so a slow machine cannot mislead it.
// It must be called outside the bubble.
func watchClock(t *testing.T) (stop func()) {
	done := make(chan struct{})
	go func() {
		for suspected := false; ; {
			select {
			case <-done:
				return
			case <-time.After(3 * time.Second):
			}
			stacks := stalledStacks()
			if stacks != nil && suspected { // a goroutine that assists the garbage collector leaves its bubble for a moment
				panic(fmt.Sprintf("%s: the clock has stopped, because a mutex is held across a wait:\n\n%s", t.Name(), strings.Join(stacks, "\n\n")))
			}
			suspected = stacks != nil
		}
	}()
	return func() { close(done) }
}

// stalledStacks returns the stacks of the goroutines that wait for a mutex, if no goroutine of the bubble can run.
func stalledStacks() (stacks []string) {
	buf := make([]byte, 8<<20)
	for stack := range strings.SplitSeq(string(buf[:runtime.Stack(buf, true)]), "\n\n") {
		switch m := inBubble.FindStringSubmatch(stack); {
		case m == nil, strings.HasSuffix(m[1], "(durable)"):
		case waitsForLock.MatchString(m[1]):
			stacks = append(stacks, stack)
		default:
			return nil
		}
	}
	return stacks
}
