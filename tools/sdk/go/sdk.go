// Package sdk has helpers shared by the clients of Lacewing's REST APIs, which are in its subpackages.
package sdk

import (
	"context"
	"net/http"
)

// BasicAuth authenticates requests with an API key or as an admin user. Pass it to any client's WithRequestEditorFn.
func BasicAuth(name, secret string) func(context.Context, *http.Request) error {
	return func(_ context.Context, r *http.Request) error {
		r.SetBasicAuth(name, secret)
		return nil
	}
}
