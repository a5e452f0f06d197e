package admin

import "context"

type waitKey struct{}

// WithWaiting returns a context in which [BeginWait] calls begin.
func WithWaiting(ctx context.Context, begin func() error) context.Context {
	return context.WithValue(ctx, waitKey{}, begin)
}

// BeginWait announces that the request will spend its remaining time waiting, so that the server can serve another one in its place.
// It fails if too many requests wait already. Call it on the request's goroutine, before the request has any effect.
func BeginWait(ctx context.Context) error {
	if begin, ok := ctx.Value(waitKey{}).(func() error); ok {
		return begin()
	}
	return nil
}
