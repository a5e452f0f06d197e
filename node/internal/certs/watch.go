package certs

import (
	"crypto/sha256"
	"crypto/tls"
	"fmt"
	"os"
)

// checksBeforeReport is how many checks in a row must fail before a [Watcher] reports it. A renewal may write its files one by one.
const checksBeforeReport = 4

// A Watcher loads the certificates and keys that have changed on disk. It compares their content, because a renewal may keep a
// file's size and time, or swap a link in its path. It is not safe for concurrent use.
type Watcher struct {
	Renewed func(InUse) // called when a listener has a new certificate
	// Report is called with the error while a listener's files cannot be used, and with nil when that has ended.
	Report func(listener string, err error)

	listeners map[string]*watched
}

type digest = [sha256.Size]byte

// watched is what a Watcher knows about one listener.
type watched struct {
	seen     digest      // of the files at the last check
	loaded   *tls.Config // a configuration that matches those files, or nil
	failures int         // in a row
}

// Check examines the files of all listeners once. It loads only files that are unchanged since the previous check, because a file
// that is half written can be valid.
func (w *Watcher) Check(all []InUse) {
	previous := w.listeners
	w.listeners = map[string]*watched{}
	for _, c := range all {
		if c.Files.UseIssued {
			continue
		}
		state := previous[c.Listener]
		if state == nil {
			state = &watched{}
		}
		w.listeners[c.Listener] = state
		if files := digestFiles(c.Files.CertFile, c.Files.KeyFile, c.Files.CAFile); files != state.seen {
			state.seen, state.loaded = files, nil
		} else if state.loaded != c.Config {
			w.renew(c, state)
		}
	}
	for listener, state := range previous {
		if w.listeners[listener] == nil && state.failures >= checksBeforeReport {
			w.Report(listener, nil)
		}
	}
}

func (w *Watcher) renew(c InUse, state *watched) {
	isNew, err := c.ReloadKeyPair()
	if err != nil {
		if state.failures++; state.failures >= checksBeforeReport {
			w.Report(c.Listener, err)
		}
		return
	}
	if isNew {
		w.Renewed(c)
	}
	if isNew || state.failures > 0 {
		w.Report(c.Listener, nil)
	}
	state.loaded, state.failures = c.Config, 0 // after a renewal, the next check confirms the new configuration
}

// digestFiles identifies the names and contents of some files. The CA file is among them because it can supply an intermediate certificate.
func digestFiles(names ...string) digest {
	h := sha256.New()
	for _, name := range names {
		data, _ := os.ReadFile(name) // the attempt to load the file reports the error
		fmt.Fprintf(h, "%q %d ", name, len(data))
		h.Write(data)
	}
	return digest(h.Sum(nil))
}
