package webhook

import (
	"context"
	"net/url"

	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/outbox"
)

// digestOf identifies a URL as the destination of the queue.
func digestOf(u *url.URL) string { return outbox.Digest(u.Scheme + "://" + u.Host + u.RequestURI()) }

// addressOf returns a URL without its path, which is often a secret.
func addressOf(u *url.URL) string { return u.Scheme + "://" + u.Host }

func destinationOf(u *url.URL) outbox.Destination {
	return outbox.Destination{Digest: digestOf(u), Address: addressOf(u)}
}

// leftover is the queue of a web hook that is not loaded.
type leftover struct {
	outbox.Leftovers
	env plugins.Env
}

func newLeftover(env plugins.Env) plugins.Connecting {
	return leftover{outbox.NewLeftovers(env, plugins.KindWebHook), env}
}

// Steer implements plugins.Connecting.
func (l leftover) Steer(ctx context.Context, name string, a plugins.Action) error {
	if a.Verb == plugins.Reset {
		return outbox.Write(ctx, l.env.Store, name, record{})
	}
	return l.Leftovers.Steer(ctx, name, a)
}
