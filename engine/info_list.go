package engine

// Clients returns a page of the connected clients, sorted bytewise by client ID, and their total number.
func (e *Engine) Clients(offset, limit int) (rows []ClientInfo, total int) {
	some, total := e.sessions.page(dimConnected, offset, limit)
	rows = make([]ClientInfo, 0, len(some))
	for _, s := range some {
		if c := s.conn.Load(); c != nil { // the client may have disconnected since
			rows = append(rows, c.describe())
		}
	}
	return rows, total
}

// Client returns the connected client with the given ID, and whether there is one.
func (e *Engine) Client(id string) (ClientInfo, bool) {
	if c := e.connOf(id); c != nil {
		return c.describe(), true
	}
	return ClientInfo{}, false
}

// ClientsByUsername returns the connected clients with the given username, sorted by client ID.
func (e *Engine) ClientsByUsername(name string) (rows []ClientInfo) {
	for row := range e.LabelsOfUsers(name) {
		if c := e.connOf(row.ClientID); c != nil && c.hasUsername && c.username == name {
			rows = append(rows, c.describe())
		}
	}
	return rows
}

// A ClientSet selects sessions by whether their client is connected.
type ClientSet int

// The values of ClientSet.
const (
	AllClients       ClientSet = dimSession
	ConnectedClients ClientSet = dimConnected
	OfflineClients   ClientSet = dimOffline
)

// Sessions returns a page of the sessions, sorted by client ID, and their total number.
func (e *Engine) Sessions(offset, limit int) (rows []SessionInfo, total int) {
	return e.SessionsIn(AllClients, offset, limit)
}

// SessionsIn is like [Engine.Sessions] for the sessions in a set.
func (e *Engine) SessionsIn(set ClientSet, offset, limit int) (rows []SessionInfo, total int) {
	some, total := e.sessions.page(int(set), offset, limit)
	rows = make([]SessionInfo, 0, len(some))
	for _, s := range some {
		rows = append(rows, s.describe())
	}
	return rows, total
}

// Session returns the session with the given client ID, and whether there is one.
func (e *Engine) Session(id string) (SessionInfo, bool) {
	if s := e.sessionOf(id); s != nil {
		return s.describe(), true
	}
	return SessionInfo{}, false
}

// Subscriptions returns a page of all subscriptions, sorted by client ID and [Subscription.Name], and their total
// number.
func (e *Engine) Subscriptions(offset, limit int) (rows []SubscriptionInfo, total int) {
	some, skip, total := e.sessions.subscribersAt(offset, limit)
	for _, s := range some {
		rows = s.appendSubs(rows, skip, limit-len(rows))
		skip = 0
	}
	return rows, total
}

// subscribersAt returns the sessions that have a page of all subscriptions, the number of the first session's subscriptions that precede
// that page, and the number of all subscriptions.
func (r *sessionTable) subscribersAt(offset, limit int) (some []*Session, skip, total int) {
	r.mu.RLock()
	defer r.mu.RUnlock()
	total = int(r.tree.Total(dimSubs))
	if offset < 0 || limit <= 0 {
		return nil, 0, total
	}
	from, remainder, ok := r.tree.Seek(dimSubs, int64(offset))
	if !ok {
		return nil, 0, total
	}
	n := -int(remainder)
	for _, s := range r.tree.Ascend(dimSubs, from) {
		some = append(some, s)
		if n += s.subCount(); n >= limit {
			break
		}
	}
	return some, int(remainder), total
}

// appendSubs appends a page of the subscriptions of s.
func (s *Session) appendSubs(rows []SubscriptionInfo, offset, limit int) []SubscriptionInfo {
	s.subMu.Lock()
	defer s.subMu.Unlock()
	for _, u := range s.subs.page(offset, limit) {
		rows = append(rows, u.info())
	}
	return rows
}

// SubscriptionsOf returns the subscriptions of a session, sorted by name.
func (e *Engine) SubscriptionsOf(id string) []SubscriptionInfo {
	s := e.sessionOf(id)
	if s == nil {
		return nil
	}
	return s.appendSubs(nil, 0, s.subCount()+1)
}

// Routes returns a page of the subscribed topic filters in sorted order, and their total number.
func (e *Engine) Routes(offset, limit int) (rows []RouteInfo, total int) {
	return e.router.listRoutes(offset, limit)
}

func (r *router) listRoutes(offset, limit int) (rows []RouteInfo, total int) {
	r.rowsMu.RLock()
	defer r.rowsMu.RUnlock()
	total = r.rows.Len()
	if offset < 0 || limit <= 0 {
		return nil, total
	}
	from, _, ok := r.rows.Seek(0, int64(offset))
	if !ok {
		return nil, total
	}
	for filter := range r.rows.Ascend(anyWeight, from) {
		if len(rows) == limit {
			break
		}
		rows = append(rows, RouteInfo{filter})
	}
	return rows, total
}

// RoutesOf returns the route for exactly this filter, or nil.
func (e *Engine) RoutesOf(filter string) []RouteInfo {
	if (filterNames{&e.router}).has(filter) {
		return []RouteInfo{{filter}}
	}
	return nil
}
