package authhttp

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/backend"
)

// This file decides whether a response is a clear yes, which answer = auto requires.

// loginFields are the documented fields of a response.
var loginFields = []string{"result", "is_superuser", "acl", "expire_at", "client_attrs", "mountpoint", "tenant"}

const htmlDoubt = "the body is an HTML page"

func isYes(word string) bool { return word == "ok" || word == "true" || word == "allow" }

// findDoubt describes a response with status 200 that is not the clear yes which r needs. Otherwise it returns "".
func (r *request) findDoubt(a response, b body) string {
	switch {
	case !r.needsYes, len(bytes.Trim(a.body, " \t\r\n\ufeff")) == 0, isYes(normalize(b.text)):
		return ""
	case b.fields == nil && strings.HasPrefix(http.DetectContentType([]byte(b.text)), "text/html"):
		return htmlDoubt
	case b.fields == nil:
		return "the body is " + describeValue(normalize(b.text))
	}
	names := slices.Sorted(maps.Keys(b.fields))
	hasYes := false
	for _, name := range names {
		isVerdict := name == "result" || r.kind == superuserRequest && strings.Contains(name, "super")
		if !isVerdict {
			continue
		}
		for _, value := range b.values(name) {
			if !isYes(value) {
				return fmt.Sprintf("the field %.40q is %s", name, describeValue(value))
			}
		}
		hasYes = hasYes || slices.Contains(loginFields, name)
	}
	unknown := slices.IndexFunc(names, func(name string) bool { return !slices.Contains(loginFields, name) })
	switch {
	case hasYes:
		return ""
	case unknown >= 0:
		return fmt.Sprintf(`the body has the unknown field %.40q and no field "result"`, names[unknown])
	case r.kind == superuserRequest: // it is more likely the response to a login
		return `the body has neither the field "result" nor "is_superuser"`
	}
	return ""
}

// madeUpKey marks the context of a request about the made-up client.
type madeUpKey struct{}

// checkRefusesOthers repeats a superuser request that has been answered with yes for a made-up client. A service for EMQ says yes with an
// empty 200, and so does one that answers every path. Only the second answer tells them apart.
//
// Only a yes is an error, and after a yes also each failure, until the service says no. The function returns before the timeout of the
// login, which began at the given time. The request goes on, so that the yes of a slow service still counts for later logins.
func (r *request) checkRefusesOthers(ctx context.Context, began time.Time, timeout time.Duration) error {
	if !r.needsYes {
		return nil
	}
	answered := r.madeUp.DoChan("", func() (any, error) {
		ctx, cancel := context.WithTimeout(context.WithValue(r.service.ctx, madeUpKey{}, true), timeout)
		defer cancel()
		if d, err := r.ask(ctx, backend.ProbeValues()); err == nil {
			r.allowsMadeUp.Store(d.Result == engine.Allow)
		} else if r.service.ctx.Err() == nil {
			r.service.log.Warn("superuser request for a made-up client failed: let the service answer 403 for an unknown client", "key", r.key, "err", err)
		}
		return nil, nil
	})
	select {
	case <-answered:
	case <-ctx.Done():
	case <-time.After(time.Until(began.Add(timeout - timeout/10))):
	}
	if !r.allowsMadeUp.Load() {
		return nil
	}
	return fmt.Errorf("%w: the HTTP service also calls a made-up client a superuser; let it refuse other clients with status 403, or set %[2]s to "+
		"an empty value. Only if every client is meant to be a superuser, set %[2]s.answer = status", errMalformed, r.key)
}

// describeValue quotes only a short word, because a longer text could repeat the client's credentials.
func describeValue(text string) string {
	if len(text) > 12 {
		return fmt.Sprintf("a text of %d bytes", len(text))
	}
	return fmt.Sprintf("%q", text)
}
