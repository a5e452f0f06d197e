package logging

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"syscall"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestJournalGetsPriorities(t *testing.T) {
	for _, c := range []struct {
		format string
		inode  uint64 // added to that of the output
		want   string
	}{
		{"text", 0, `^<4>time=.*\n<3>time=.*\n<6>time=.*\n$`},
		{"json", 0, `^<4>\{.*\n<3>\{.*\n<6>\{.*\n$`},
		{"text", 1, `^(time=.*\n){3}$`},
	} {
		out, err := os.Create(filepath.Join(t.TempDir(), "log"))
		testkit.Must(t, err)
		defer out.Close()
		var stat syscall.Stat_t
		testkit.Must(t, syscall.Stat(out.Name(), &stat))
		t.Setenv("JOURNAL_STREAM", fmt.Sprintf("%d:%d", stat.Dev, stat.Ino+c.inode))
		cfg, err := loadSettings(map[string]string{"log.format": c.format})
		testkit.Must(t, err)
		l := New(cfg, nil, out)
		l.Log.Warn("level=ERROR\n<0>")
		l.Log.Error("failed", "level", "INFO")
		l.Always.Info("started")
		testkit.Retry(t, func() error {
			if got, _ := os.ReadFile(out.Name()); !regexp.MustCompile(c.want).Match(got) {
				return fmt.Errorf("got %q, want %s", got, c.want)
			}
			return nil
		})
	}
}
