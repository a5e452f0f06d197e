package node

import (
	"io"
	"os"
	"sync/atomic"

	"github.com/lacewing-mqtt/lacewing/config"
)

// logFile writes the log to the file that a mosquitto.conf names, to the node's output, or to both.
type logFile struct {
	output   io.Writer
	file     atomic.Pointer[os.File] // nil if there is none
	isShared atomic.Bool             // output gets the log although there is a file
}

func (l *logFile) Write(line []byte) (int, error) {
	f := l.file.Load()
	if f == nil {
		return l.output.Write(line)
	}
	n, err := f.Write(line)
	if err != nil || l.isShared.Load() { // the file may just have been replaced
		return l.output.Write(line)
	}
	return n, nil
}

// open replaces the file with the one that m names. After an error, the log goes to the output.
func (l *logFile) open(m *config.Mosquitto) (err error) {
	var next *os.File
	if m.LogFile != "" {
		next, err = os.OpenFile(m.LogFile, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600)
	}
	l.isShared.Store(m.LogsToOutput)
	if old := l.file.Swap(next); old != nil {
		_ = old.Close() // its writes have reported their errors
	}
	return err
}

// reopen opens the log file again, so that it can be rotated.
func (l *logging) reopen(cfg *config.Config) {
	if l.file == nil {
		return
	}
	if err := l.file.open(cfg.Mosquitto()); err != nil {
		l.always.Error("cannot open the log file: logging to standard output", "err", err)
	}
}
