package webhook

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"net/url"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/outbox"
)

// The queue of a running web hook follows its URL. A web hook that is loaded with another URL is a new one, however, and its receiver must
// not get the events of the old one unasked. Those become dead letters.
//
// The note of the outbox has a digest of the URL. While the plugin is not loaded, and until its events have been set aside, the note begins
// with unloadedMark.

const unloadedMark = "unloaded "

// digestOf identifies a URL, which can have a secret in its path.
func digestOf(u *url.URL) string {
	sum := sha256.Sum256([]byte(u.Scheme + "://" + u.Host + u.RequestURI()))
	return hex.EncodeToString(sum[:16])
}

// hasEventsForAnotherURL reports whether the queue was left by a web hook that is not known to have had the URL u.
func (w *webHook) hasEventsForAnotherURL(u *url.URL) bool {
	digest, wasUnloaded := strings.CutPrefix(w.queue.Note(), unloadedMark)
	return wasUnloaded && digest != digestOf(u) && w.queue.Info().Len > 0
}

// recordURL stores the URL to which the queued events go. mu is held.
func (w *webHook) recordURL() {
	if digest := digestOf(w.current.Load().url); w.queue.Note() != digest {
		w.queue.SetNote(digest)
	}
}

const reasonOtherURL = "the event was queued for another URL before the web hook was unloaded"

// setAsideOldEvents moves the events from before this start to the dead letters, for up to a second. It reports whether none is left.
func (w *webHook) setAsideOldEvents(ctx context.Context) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	for ctx.Err() == nil && w.queue.Info().Len > 0 {
		entries, err := w.queue.Outbox.Read(ctx, 1000, 4<<20) // this delivers nothing, so it works in every state
		if ctx.Err() != nil {
			break
		} else if err != nil {
			return false, err
		}
		old := 0
		for old < len(entries) && !strings.Contains(entries[old].Topic, "/"+w.idPrefix+"-") {
			old++
		}
		if err := w.queue.SetAside(entries[:old], reasonOtherURL); err != nil || old < len(entries) {
			return err == nil, err
		}
		_ = w.queue.AwaitPaging(ctx) // it only sets the pace, and the next step reports a failing store
	}
	return w.queue.Info().Len == 0, nil
}

// leftover is the queue of a web hook that is not loaded.
type leftover struct{ env plugins.Env }

func newLeftover(env plugins.Env) plugins.Connecting {
	if o := env.Engine.FindOutbox(name); o != nil && !strings.HasPrefix(o.Note(), unloadedMark) {
		o.SetNote(unloadedMark + o.Note())
	}
	return leftover{env}
}

// Connectors implements plugins.Connecting.
func (l leftover) Connectors() []plugins.Connector {
	c := plugins.Connector{Kind: plugins.KindWebHook, Name: name, State: plugins.StateRemoved}
	if o := l.env.Engine.FindOutbox(name); o != nil {
		i := o.Info()
		c.Queue, c.QueueBytes, c.Oldest = i.Len, outbox.Size(o, i), i.Oldest
	}
	if dead := l.env.Engine.FindOutbox(engine.DeadLetterPrefix + name); dead != nil {
		c.DeadLetters = dead.Info().Len
	}
	if c.Queue+c.DeadLetters == 0 {
		return nil
	}
	return []plugins.Connector{c}
}

// Steer implements plugins.Connecting.
func (l leftover) Steer(ctx context.Context, _ string, a plugins.Action) error {
	switch o := l.env.Engine.FindOutbox(name); {
	case a.Verb == plugins.Reset:
		return outbox.Write(ctx, l.env.Store, name, record{})
	case a.Verb == plugins.Purge && o != nil:
		l.env.Logger.Warn("web hook queue purged by an operator", "events", o.Purge())
		return nil
	}
	return plugins.ErrNoConnector
}
