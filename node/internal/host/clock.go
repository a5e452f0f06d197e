package host

import (
	"io/fs"
	"strconv"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/internal/steady"
)

// IsClockSet reports whether a time server or a real-time clock vouches for the system time now. It reads files under root,
// because the sandbox of the service forbids adjtimex.
func IsClockSet(root fs.FS, now time.Time) bool {
	if steady.IsUnset(now) {
		return false
	}
	if _, err := fs.Stat(root, "run/systemd/timesync/synchronized"); err == nil {
		return true
	}
	text, _ := fs.ReadFile(root, "sys/class/rtc/rtc0/since_epoch") // a board without that clock has no such file
	seconds, err := strconv.ParseInt(strings.TrimSpace(string(text)), 10, 64)
	return err == nil && now.Sub(time.Unix(seconds, 0)).Abs() < time.Minute
}
