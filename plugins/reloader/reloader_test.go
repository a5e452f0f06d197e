package reloader

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/plugins"
)

// TestHalfWritten: a file that is still being written is not read, and one that is
// refused is told once.
func TestHalfWritten(t *testing.T) {
	for _, c := range []struct {
		interval string
		rest     time.Duration
	}{{"60s", time.Second}, {"100ms", 100 * time.Millisecond}} {
		t.Run(c.interval, func(t *testing.T) {
			testkit.Bubble(t, func(t *testing.T) {
				var mu sync.Mutex // over the next three
				var disk, used string
				var read []string
				write := func(text string) {
					mu.Lock()
					defer mu.Unlock()
					disk = text
				}
				file := File{
					Name: "file",
					Changed: func() string {
						mu.Lock()
						defer mu.Unlock()
						if disk == used {
							return ""
						}
						return "version " + disk
					},
					Reload: func(context.Context) error {
						mu.Lock()
						defer mu.Unlock()
						read = append(read, disk)
						if disk == "broken" {
							return errors.New("not good")
						}
						used = disk
						return nil
					},
				}
				log := filepath.Join(t.TempDir(), "log")
				table, err := config.NewTable(keys)
				if err != nil {
					t.Fatal(err)
				}
				cfg, err := config.Load(table, config.LoadOptions{Set: []string{"reloader.interval=" + c.interval, "reloader.logfile=" + log}})
				if err != nil {
					t.Fatal(err)
				}
				p := Descriptor(func() []File { return []File{file} }, "").New()
				if err := p.Start(t.Context(), plugins.Env{Config: cfg, Logger: slog.New(slog.NewTextHandler(io.Discard, nil))}); err != nil {
					t.Fatal(err)
				}
				defer func() {
					if err := p.Stop(t.Context()); err != nil {
						t.Error(err)
					}
				}()
				every := cfg.Duration("reloader.interval")
				after := func(d time.Duration, want ...string) {
					t.Helper()
					synctest.Sleep(d)
					mu.Lock()
					defer mu.Unlock()
					if !slices.Equal(read, want) {
						t.Fatalf("read %q, want %q", read, want)
					}
				}

				time.Sleep(every/2 + c.rest/2) // never at the moment of a look
				write("h")
				after(every / 2)
				for _, more := range []string{"ha", "hal", "half"} {
					write(more)
					after(c.rest)
				}
				after(c.rest, "half")
				write("broken")
				after(3*every, "half", "broken", "broken")
				text, err := os.ReadFile(log)
				if got := strings.Count(string(text), "not reloaded: not good"); err != nil || got != 1 {
					t.Errorf("the log tells of a broken file %d times, want once (%v): %s", got, err, text)
				}
			})
		})
	}
}
