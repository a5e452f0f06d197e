package main

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"

	"github.com/lacewing-mqtt/lacewing/engine/store"
	"github.com/lacewing-mqtt/lacewing/node"
)

// failEnv names a variable of the form "point:count". The process kills itself with SIGKILL when the store reaches that
// fail point for the count-th time.
const failEnv = "LACEWING_DURABILITY_FAIL"

// seams adds the fault injection that the environment requests to o.
func seams(o *node.Options) error {
	text := os.Getenv(failEnv)
	if text == "" {
		return nil
	}
	point, number, _ := strings.Cut(text, ":")
	count, err := strconv.ParseInt(number, 10, 64)
	if err != nil {
		return fmt.Errorf("%s: %w", failEnv, err)
	}
	var passed atomic.Int64
	o.StoreOptions = func(s *store.Options) {
		s.FailPoint = func(name string) {
			if name == point && passed.Add(1) == count {
				_ = syscall.Kill(os.Getpid(), syscall.SIGKILL) // cannot fail
				select {}                                      // do nothing more until the signal arrives
			}
		}
	}
	return nil
}
