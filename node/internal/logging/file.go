package logging

import (
	"io"
	"os"
	"sync"

	"github.com/lacewing-mqtt/lacewing/config"
)

// logFile writes the log to the file that a mosquitto.conf names, to the node's output, or to both. It follows a rotation by itself,
// because a Go program cannot handle the SIGRTMIN of glibc, with which mosquitto is told to reopen its log.
type logFile struct {
	output io.Writer

	mu       sync.Mutex
	file     *os.File    // guarded by mu; nil if there is none
	opened   os.FileInfo // guarded by mu: the identity of file
	isShared bool        // guarded by mu: output gets the log although there is a file
}

func (l *logFile) Write(line []byte) (int, error) {
	if l.writeToFile(line) {
		return len(line), nil
	}
	return l.output.Write(line)
}

// writeToFile reports whether the line needs no other destination.
func (l *logFile) writeToFile(line []byte) bool {
	l.mu.Lock()
	f, opened, isShared := l.file, l.opened, l.isShared
	l.mu.Unlock()
	if f == nil {
		return false
	}
	if now, _ := os.Stat(f.Name()); !os.SameFile(now, opened) {
		if next, info, err := openLog(f.Name()); err == nil { // otherwise the renamed file gets the line
			f = l.follow(f, next, info)
		}
	}
	_, err := f.Write(line) // it fails if a reload has just closed the file
	return err == nil && !isShared
}

// follow replaces the file old with next, unless a reload has replaced it already. It returns the file in effect.
func (l *logFile) follow(old, next *os.File, info os.FileInfo) *os.File {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.file != old {
		_ = next.Close() // nothing was written
		return l.file
	}
	_ = old.Close() // its writes have reported their errors
	l.file, l.opened = next, info
	return next
}

func openLog(path string) (*os.File, os.FileInfo, error) {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600)
	if err != nil {
		return nil, nil, err
	}
	info, _ := f.Stat() // without it, the next line opens the file again
	return f, info, nil
}

// open replaces the file with the one that m names. After an error, the log goes to the output.
func (l *logFile) open(m *config.Mosquitto) (err error) {
	var next *os.File
	var info os.FileInfo
	if m.LogFile != "" {
		next, info, err = openLog(m.LogFile)
	}
	l.mu.Lock()
	old := l.file
	l.file, l.opened, l.isShared = next, info, m.LogsToOutput
	l.mu.Unlock()
	if old != nil {
		_ = old.Close() // its writes have reported their errors
	}
	return err
}

// Reopen opens the log file that the configuration names.
func (l *Loggers) Reopen(cfg *config.Config) {
	if l.file == nil {
		return
	}
	if err := l.file.open(cfg.Mosquitto()); err != nil {
		l.Always.Error("cannot open the log file: logging to standard output", "err", err)
	}
}
