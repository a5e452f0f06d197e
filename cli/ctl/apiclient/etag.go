package apiclient

import (
	"context"
	"net/http"
)

// IfMatch makes a request fail if its object has changed since it had the ETag. An empty etag sets no condition.
func IfMatch(etag string) func(context.Context, *http.Request) error {
	return func(_ context.Context, r *http.Request) error {
		if etag != "" {
			r.Header.Set("If-Match", etag)
		}
		return nil
	}
}
