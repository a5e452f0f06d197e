package coapnet

import (
	"slices"

	"github.com/plgd-dev/go-coap/v3/message"
	"github.com/plgd-dev/go-coap/v3/message/codes"
)

// maxWaiting limits the total bytes of requests that are waiting for a login or a rate limit. Each request is charged
// its size plus requestCost.
const (
	maxWaiting  = 64 << 20
	requestCost = 4 << 10
)

// Request is a request from a device. Only the first answer is sent; later ones are ignored.
type Request struct {
	*Message
	Peer *Peer

	exchange exchange
	cost     int
	slow     *Timer
	acked    bool // an empty acknowledgment has been sent, so the response is sent separately
	answered bool
}

// request handles a request that is not a duplicate. size is the length of its datagram.
func (e *Endpoint) request(r *Request, size int) {
	code := r.checkOptions()
	if code == codes.BadOption && r.Type == message.NonConfirmable { // RFC 7252, 5.4.1
		r.Peer.Drop("malformed")
		r.Peer.reset(r.Message)
		return
	}
	r.Peer.Hold()
	if code != codes.Empty {
		r.Answer(code)
		return
	}
	if !e.assemble(r) {
		return
	}
	if e.waiting >= maxWaiting {
		r.Peer.Drop("busy")
		r.Answer(codes.ServiceUnavailable)
		return
	}
	r.cost = requestCost + max(size, len(r.Payload))
	e.waiting += r.cost
	e.handle(r)
	if r.answered {
		return
	}
	e.answers.put(r.exchange, nil, 0)
	if r.Type == message.Confirmable { // RFC 7252, 5.2.2
		r.slow = e.After(processingDelay, func() {
			r.acked = true
			e.acknowledge(r.Peer, r.Message, r.exchange)
		})
	}
}

// acknowledge records a message for deduplication, and sends an empty acknowledgment if it is confirmable.
func (e *Endpoint) acknowledge(p *Peer, m *Message, x exchange) {
	var ack []byte
	if m.Type == message.Confirmable {
		ack = empty(message.Acknowledgement, m.MessageID)
		p.answer(ack)
	}
	e.answers.put(x, ack, 0)
}

// upload is a request body of which some blocks have arrived.
type upload struct {
	body   []byte
	format []string // the Content-Format option of the first block
}

// differ reports whether two blocks have conflicting values of an option. Some devices send it only in the first block.
func differ(a, b []string) bool { return a != nil && b != nil && !slices.Equal(a, b) }

// assemble collects the blocks of a request body (RFC 7959, 2.5). It reports whether r now has the whole body. If not,
// it has answered r.
func (e *Endpoint) assemble(r *Request) bool {
	b, inBlocks := r.Block(message.Block1)
	if !inBlocks {
		return true
	}
	name := NewMessage(r.Code, nil)
	for _, id := range []message.OptionID{message.URIPath, message.URIQuery, message.RequestTag} {
		name.WithStrings(id, r.Strings(id)...)
	}
	key := e.exchange(r.Peer, name.Encode())
	u, _ := e.uploads.get(key)
	format := r.Strings(message.ContentFormat)
	if b.Offset == 0 {
		u = upload{format: format}
	}
	body := u.body
	switch size, _ := r.Uint(message.Size1); {
	case max(int64(size), int64(b.Offset+len(r.Payload))) > int64(e.maxBody):
		e.uploads.remove(key)
		r.Peer.Drop("too_large")
		r.Respond(NewMessage(codes.RequestEntityTooLarge, nil).WithUint(message.Size1, uint32(e.maxBody)))
	case b.More && len(r.Payload) != b.Size:
		r.Answer(codes.BadRequest)
	case differ(format, u.format): // RFC 7959, 2.3
		r.Answer(codes.RequestEntityIncomplete)
	case b.More && b.Offset+b.Size <= len(body): // a duplicate block
		r.Answer(codes.Continue)
	case b.Offset != len(body):
		r.Answer(codes.RequestEntityIncomplete)
	case b.More:
		body = append(body, r.Payload...)
		e.uploads.put(key, upload{body, u.format}, cap(body))
		r.Answer(codes.Continue)
	default:
		e.uploads.remove(key)
		r.Payload = append(body, r.Payload...)
		if format == nil {
			r.WithStrings(message.ContentFormat, u.format...)
		}
		return true
	}
	return false
}

// Answer sends a response without a payload.
func (r *Request) Answer(code codes.Code) { r.Respond(NewMessage(code, nil)) }

// Refuse sends an error response with a diagnostic payload (RFC 7252, 5.5.2). The payload is omitted if it would exceed
// the credit of an unproven peer, so keep it short.
func (r *Request) Refuse(code codes.Code, why string) {
	r.Peer.e.log.Debug("request rejected", "peer", r.Peer.addr, "err", why)
	if !r.Peer.proven && 5+len(r.Token)+len(why) > int(r.Peer.credit) {
		why = ""
	}
	r.Respond(NewMessage(code, []byte(why)))
}

// Respond sends m, or the requested block of it.
func (r *Request) Respond(m *Message) {
	if r.answered {
		return
	}
	r.answered = true
	r.slow.Stop()
	defer r.Peer.Release()
	e := r.Peer.e
	e.waiting -= r.cost
	m = r.responseFor(m)
	// A failed request has changed nothing and is safe to repeat. It is not cached, so that unauthenticated peers
	// cannot evict the responses of successful requests.
	if !m.Success() && !r.acked {
		defer e.answers.remove(r.exchange)
	}
	unwanted, _ := r.Uint(message.NoResponse) // RFC 7967
	switch {
	case unwanted&(1<<(m.Code>>5-1)) != 0:
		e.acknowledge(r.Peer, r.Message, r.exchange)
	case r.acked:
		e.waiting += requestCost
		r.Peer.Confirm(m, func(*Message, error) { e.waiting -= requestCost })
	case r.Type == message.Confirmable:
		m.Type, m.MessageID = message.Acknowledgement, r.MessageID
		datagram := m.Encode()
		e.answers.put(r.exchange, datagram, len(datagram))
		r.Peer.answer(datagram)
	default:
		e.answers.put(r.exchange, nil, 0)
		r.Peer.Tell(m)
	}
}

// Describe sends a static response, which need not be cached for deduplication.
func (r *Request) Describe(m *Message) {
	r.Respond(m)
	r.Peer.e.answers.remove(r.exchange)
}

// responseFor builds the response to r from m, without modifying m.
func (r *Request) responseFor(m *Message) *Message {
	switch b, asked := r.Block(message.Block2); {
	case m.Code != codes.Content, !asked && len(m.Payload) <= MaxBlock:
		m = m.Clone()
	case b.Offset > 0 && b.Offset >= len(m.Payload):
		m = NewMessage(codes.BadOption, nil)
	default:
		m = m.Cut(message.Block2, b)
	}
	if b, ok := r.Block(message.Block1); ok && m.Success() {
		m.WithBlock(message.Block1, b)
	}
	m.Token = r.Token
	return m
}
