package engine

import "slices"

// A plugin may copy messages to other topics. A client then gets a copy only if the access rules also allow its original.

// SetImpliedFilters is for a plugin that copies messages to other topics. For a topic filter that matches such copies, implied
// returns the filters that match their originals, and the access rules must allow those too. It is also called with the topics of
// checked deliveries, and must not block or call the engine. nil removes it.
//
// Call it before the first copy. It returns when the function of OnImpliedFilters has returned, and the connected clients that
// subscribe to copies have been checked, which may wait for ACL sources.
func (e *Engine) SetImpliedFilters(implied func(filter string) []string) {
	e.hooks.implied.set(implied)
	if changed := e.hooks.onImplied.get(); changed != nil {
		changed()
	}
	if implied == nil {
		return
	}
	_ = e.recheckSessions(e.ctx, nil, func(s *Session) bool { // it fails only when the engine stops
		isDue := s.conn.Load() != nil && s.subscribesToCopies()
		if isDue {
			s.markOutdated(byRules)
		}
		return isDue
	})
}

// OnImpliedFilters sets a function that each SetImpliedFilters calls, with no lock held. It should call ReviseAccess if
// HasImpliedFilters has changed. The engine cannot tell that from a restart with the same plugins.
func (e *Engine) OnImpliedFilters(changed func()) { e.hooks.onImplied.set(changed) }

// HasImpliedFilters reports whether SetImpliedFilters has set a function.
func (e *Engine) HasImpliedFilters() bool { return e.hooks.implied.get() != nil }

func (e *Engine) impliedFilters(filter string) []string {
	if implied := e.hooks.implied.get(); implied != nil {
		return implied(filter)
	}
	return nil
}

// withOriginals returns a topic or a filter, and those of the originals that it implies. The access rules must allow all of them.
func (e *Engine) withOriginals(name string) []string {
	return append([]string{name}, e.impliedFilters(name)...)
}

func (u *sub) matchesCopies() bool { return len(u.s.e.impliedFilters(u.bare())) > 0 }

func (s *Session) subscribesToCopies() bool {
	s.subMu.Lock()
	defer s.subMu.Unlock()
	return slices.ContainsFunc(s.activeSubs(), (*sub).matchesCopies)
}
