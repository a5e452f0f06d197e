package engine

import "time"

// describe returns the client's description for hooks and management.
func (c *Conn) describe() (info ClientInfo) {
	c.describeTo(&info)
	return info
}

// describeTo is like describe, but fills in info.
func (c *Conn) describeTo(info *ClientInfo) {
	o := c.l.options()
	*info = ClientInfo{
		ClientID: c.session.clientID, Username: c.username, HasUsername: c.hasUsername,
		Peer: c.info.Peer, Local: c.info.Local, CleanStart: c.cleanStart, ProtoName: o.protoName(c.version), ProtoVer: c.version,
		Zone: c.zone.Load().name, Listener: o.Name, Protocol: o.Protocol,
		Mountpoint: c.mountpoint, Tenant: c.tenant.nameOrEmpty(), Bridge: c.bridge, PeerCert: c.info.PeerCert, Connection: c.number,
	}
	c.login().describeTo(c.l.e, info)
	info.Counters.BytesReceived = c.received.bytes.Load()
	info.Counters.PacketsReceived = c.received.packets.Load()
	info.Counters.MessagesReceived = c.received.messages.Load()
	c.mu.Lock()
	info.ConnectedAt, info.KeepAlive = c.l.e.timeline.Time(c.connectedAt), c.keepAlive
	if c.will != nil {
		info.WillTopic = c.will.m.Topic
	}
	info.Counters.BytesSent, info.Counters.PacketsSent, info.Counters.MessagesSent = c.sent.bytes, c.sent.packets, c.sent.messages
	if c.out != nil {
		info.Counters.BytesWaiting = int64(c.out.Size())
	}
	c.mu.Unlock()
}

// describeRefused returns what is known about a client whose login was rejected.
func (c *Conn) describeRefused(hs *handshake) ClientInfo {
	o := c.l.options()
	r := &hs.req
	return ClientInfo{
		ClientID: r.ClientID, Username: r.Username, HasUsername: r.HasUsername, Peer: r.Peer, Local: c.info.Local,
		CleanStart: r.CleanStart, ProtoName: r.ProtoName, ProtoVer: r.ProtoVer, KeepAlive: r.KeepAlive,
		Zone: r.Zone, Listener: o.Name, Protocol: o.Protocol, PeerCert: r.PeerCert,
	}
}

// describeAdmitted describes a client that has logged in but has no session yet.
func (c *Conn) describeAdmitted(hs *handshake) ClientInfo {
	info := c.describeRefused(hs)
	info.Mountpoint, info.Bridge, info.Tenant = c.mountpoint, c.bridge, c.tenant.nameOrEmpty()
	c.login().describeTo(c.l.e, &info)
	return info
}

// describe returns the session's description for hooks and management.
func (s *Session) describe() SessionInfo {
	info, z := s.e.sessions.describe(s)
	info.Subscriptions = s.subCount()
	var st sessionStatus
	s.view(func(v sessionView) {
		st, info.MaxQueue, info.MaxInflight = v.status(), v.reportedQueueLen(z), v.maxInflight(z)
	})
	c := st.conn
	info.Delivered = st.deliveredEarlier
	info.Connected = c != nil
	info.AwaitsAccess = c != nil && (s.permissions.Load().IsWaiting() || s.stall() != notStalled)
	if c != nil {
		info.Delivered += c.countDelivered()
	}
	info.Expiry, info.Persistent = reportedExpiry(st.expiry), st.expiry > 0
	info.Inflight, info.QueueLen, info.QueueDropped, info.Enqueued = st.inflight, st.queued, st.dropped, st.enqueued
	if access := s.access.Load(); access != nil {
		info.QueueDropped += access.denied.Load()
	}
	info.AwaitingRel, info.AwaitingComp, info.AwaitingAck = st.releases, st.awaitingComp, st.inflight-st.awaitingComp
	if z.HideFigures {
		info.Subscriptions, info.Inflight, info.QueueLen, info.AwaitingRel, info.AwaitingComp, info.AwaitingAck = 0, 0, 0, 0, 0, 0
		info.QueueDropped, info.Delivered, info.Enqueued = 0, 0, 0
	}
	return info
}

// describe returns what the last login has determined about s, and its zone.
func (r *sessionTable) describe(s *Session) (SessionInfo, *Zone) {
	r.mu.RLock()
	defer r.mu.RUnlock()
	z := s.policy()
	return SessionInfo{
		ClientID: s.clientID, Username: s.username, HasUsername: s.hasUsername, CleanStart: s.cleanStart,
		CreatedAt: time.Unix(0, s.createdAt), Zone: s.zone.Load().name, MaxSubscriptions: z.MaxSubscriptions,
		MaxAwaitingRel: z.MaxAwaitingRel,
	}, z
}
