package engine

import (
	"context"
	"time"
)

// DefaultLinkPatience is the default of [Engine.SetSubackWait].
//
// Deprecated: Use [DefaultSubackWait].
const DefaultLinkPatience = DefaultSubackWait

// SetLinkPatience calls [Engine.SetSubackWait].
//
// Deprecated: Use [Engine.SetSubackWait].
func (e *Engine) SetLinkPatience(d time.Duration) { e.SetSubackWait(d) }

// Wanted calls [Engine.HasReceivers].
//
// Deprecated: Use [Engine.HasReceivers].
func (e *Engine) Wanted(name string) bool { return e.HasReceivers(name) }

// Awaited calls [Engine.PendingImports].
//
// Deprecated: Use [Engine.PendingImports].
func (e *Engine) Awaited() (ids []string) { return e.PendingImports() }

// Expel calls [Engine.RedirectClients].
//
// Deprecated: Use [Engine.RedirectClients].
func (e *Engine) Expel(ctx context.Context, from string) (stay []string, next string, err error) {
	return e.RedirectClients(ctx, from)
}
