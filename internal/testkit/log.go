package testkit

import (
	"strings"
	"sync"
)

// maxLog bounds a [Log], because long runs write without end.
const maxLog = 16 << 20

// Log is a writer that one goroutine can read while others write. When it is full it drops its older half.
// The zero value is ready to use.
type Log struct {
	mu   sync.Mutex
	text strings.Builder
}

func (l *Log) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if old := l.text.String(); len(old) > maxLog {
		l.text.Reset()
		l.text.WriteString(old[len(old)-maxLog/2:])
	}
	return l.text.Write(p)
}

// String returns what has been written.
func (l *Log) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.String()
}

// Tail returns the last n bytes at most.
func (l *Log) Tail(n int) string {
	text := l.String()
	return text[max(0, len(text)-n):]
}
