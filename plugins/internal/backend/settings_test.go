package backend

import (
	"bytes"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestAddress(t *testing.T) {
	for text, want := range map[string]string{
		"6380": "127.0.0.1:6380", "db": "db:6379", "db:1": "db:1", " 10.0.0.1:2 ": "10.0.0.1:2", "[::1]:3": "[::1]:3", "::1": "[::1]:6379", "[::1]": "[::1]:6379",
		"/run/redis.sock": "/run/redis.sock", "": "", "db:x": "", "db:70000": "", ":1": "", "user@db:1": "", "redis://db": "",
	} {
		if got, err := Address(text, 6379); got != want || (err == nil) != (want != "") {
			t.Errorf("%q: got %q, %v, want %q", text, got, err, want)
		}
	}
}

func TestLimitedLogger(t *testing.T) {
	table, err := config.NewTable(config.Core())
	if err != nil {
		t.Fatal(err)
	}
	cfg, err := config.Load(table, config.LoadOptions{Set: []string{"node.cookie=hidden"}})
	if err != nil {
		t.Fatal(err)
	}
	testkit.Bubble(t, func(t *testing.T) {
		var text bytes.Buffer
		s := LimitedLogger(slog.New(slog.NewTextHandler(&text, nil)), cfg)
		for range 3 {
			s.Error("one", "err", errors.New("hidden"))
		}
		s.With("cause", errors.New("hidden")).Error("two", "clientid", "c")
		time.Sleep(time.Minute)
		s.Error("one", "err", errors.New("y"))
		lines := strings.Split(strings.TrimSpace(text.String()), "\n")
		if len(lines) != 3 || strings.Contains(text.String(), "hidden") || !strings.Contains(lines[2], "suppressed=2") {
			t.Errorf("got %s", text.String())
		}
	})
}
