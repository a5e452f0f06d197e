package logging

import (
	"regexp"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func loadSettings(settings map[string]string) (*config.Config, error) {
	table, err := config.NewTable(config.Core())
	if err != nil {
		return nil, err
	}
	return config.Load(table, config.LoadOptions{Set: testkit.Pairs(settings)})
}

// blockedLog is a log whose reader does nothing until resume is closed.
type blockedLog struct {
	testkit.Log
	resume chan struct{}
}

func (l *blockedLog) Write(p []byte) (int, error) {
	<-l.resume
	return l.Log.Write(p)
}

func TestGapLineUsesTheLogFormat(t *testing.T) {
	cfg, err := loadSettings(map[string]string{"log.format": "json", "log.level": "error"})
	testkit.Must(t, err)
	testkit.Bubble(t, func(t *testing.T) {
		out := &blockedLog{resume: make(chan struct{})}
		l := New(cfg, nil, out)
		for l.Dropped() < 3 {
			l.Log.Error("filler", "text", strings.Repeat("x", 64<<10))
		}
		close(out.resume)
		l.Flush()
		if !regexp.MustCompile(`"level":"WARNING","msg":"log lines dropped[^\n]*"dropped":[1-3]}\n`).MatchString(out.String()) {
			t.Errorf("the log ends with %q", out.Tail(200))
		}
	})
}
