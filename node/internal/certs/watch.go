package certs

import (
	"crypto/sha256"
	"crypto/tls"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/internal/certfile"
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

	// While the listener uses renewed, changes says how that differs from the certificates before, which nobody had doubted.
	renewed *tls.Config
	before  []tls.Certificate
	changes []string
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
		if c.Config != state.renewed { // an operator has loaded the files
			state.changes = nil
		}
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
	cfg, err := c.ReloadKeyPair()
	if err != nil {
		if state.failures++; state.failures >= checksBeforeReport {
			w.Report(c.Listener, err)
		}
		return
	}
	isNew := cfg != c.Config
	if isNew {
		if len(state.changes) == 0 {
			state.before = c.Config.Certificates
		}
		state.renewed, state.changes = cfg, certfile.DescribeChanges(state.before, cfg.Certificates)
		w.Renewed(c)
	}
	if isNew || state.failures > 0 {
		w.Report(c.Listener, nil)
	}
	state.loaded, state.failures = cfg, 0
}

// DescribeChanges says which renewed certificates have lost a name or their CA, or returns "". Such a change may be intended, so it is
// reported until the certificates are reloaded or the change is undone.
func (w *Watcher) DescribeChanges() string {
	listeners := map[string][]string{} // by their changes
	for _, name := range slices.Sorted(maps.Keys(w.listeners)) {
		if changes := strings.Join(w.listeners[name].changes, ", and "); changes != "" {
			listeners[changes] = append(listeners[changes], name)
		}
	}
	var all []string
	for _, changes := range slices.Sorted(maps.Keys(listeners)) {
		all = append(all, "the certificate of "+strings.Join(listeners[changes], ", ")+" was replaced, and "+changes)
	}
	return strings.Join(all, "; ")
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
