package coapnet

import (
	"crypto/rand"
	"errors"
	"math/bits"
	"slices"

	"github.com/plgd-dev/go-coap/v3/message"
	"github.com/plgd-dev/go-coap/v3/message/codes"
)

// Errors of a response.
var (
	ErrOption   = errors.New("the device's response has an unsupported critical option")
	ErrTooLarge = errors.New("the device's response is larger than max_body")
	ErrBlocks   = errors.New("the blocks of the device's response are inconsistent")
)

// Token identifies a request that the gateway has sent. It is random, so a response can be matched whatever address it
// comes from.
type Token [8]byte

// NewToken returns a random token.
func NewToken() (t Token) {
	rand.Read(t[:])
	return t
}

// Call is a request to a device, including the block-wise transfer of the request and the response. Set its exported
// fields before calling Start.
type Call struct {
	Request   *Message
	Token     Token
	BlockSize int
	// Acked is called at most once, when the device has acknowledged the whole request and will respond separately. It
	// may be nil.
	Acked func()
	// Done is called once, with the complete response or an error of this package.
	Done func(*Message, error)

	client   *Client // nil after the call has ended
	sending  *Transmission
	timeout  *Timer
	block    Block    // the block of the request that was sent last
	response *Message // the blocks received so far
}

// Start sends the request to a client's device.
func (c *Call) Start(to *Client) {
	c.enter(to)
	c.upload(Block{Size: c.BlockSize})
}

// Complete is like Start for a response that has already begun. first is a notification, and Complete fetches its
// remaining blocks, if any.
func (c *Call) Complete(to *Client, first *Message) {
	c.enter(to)
	c.download(first)
}

func (c *Call) enter(to *Client) {
	c.client, to.calls = to, append(to.calls, c)
	to.e.calls[c.Token] = c
}

// Cancel ends the call without calling Done. c may be nil or already ended.
func (c *Call) Cancel() {
	if c == nil || c.client == nil {
		return
	}
	c.stopWaiting()
	c.releaseToken()
	c.client.calls = slices.DeleteFunc(c.client.calls, func(o *Call) bool { return o == c })
	c.client = nil
}

func (c *Call) releaseToken() {
	if calls := c.client.e.calls; calls[c.Token] == c {
		delete(calls, c.Token)
	}
}

// stopWaiting stops the retransmission and the timeout of the last message.
func (c *Call) stopWaiting() {
	c.sending.Cancel()
	c.timeout.Stop()
}

func (c *Call) end(m *Message, err error) {
	c.Cancel()
	c.Done(m, err)
}

// upload sends a block of the request.
func (c *Call) upload(b Block) {
	m := c.Request.Clone()
	if len(m.Payload) > b.Size {
		m = m.Cut(message.Block1, b)
	}
	c.block = Block{b.Offset, b.Size, b.Offset+b.Size < len(c.Request.Payload)}
	c.send(m)
}

func (c *Call) send(m *Message) {
	c.stopWaiting()
	m.Token = slices.Clone(c.Token[:])
	c.sending = c.client.peer.Confirm(m, func(ack *Message, err error) {
		if err != nil {
			c.end(nil, err)
			return
		}
		c.timeout = c.client.e.After(exchangeLifetime, func() { c.end(nil, ErrTimeout) })
		if ack.Code>>5 != 0 && slices.Equal(ack.Token, m.Token) {
			c.handleResponse(ack)
		} else if acked := c.Acked; acked != nil && !c.block.More && c.response == nil {
			c.Acked = nil
			acked()
		}
	})
}

// handleResponse handles a response to the request or to one of its blocks.
func (c *Call) handleResponse(m *Message) {
	b, named := m.Block(message.Block1)
	sent := min(c.block.Size, len(c.Request.Payload))
	switch limit, limited := m.Uint(message.Size1); {
	case m.checkOptions() != codes.Empty: // RFC 7252, 5.4.1
		c.end(nil, ErrOption)
	case c.response != nil:
		c.download(m)
	case m.Code == codes.RequestEntityTooLarge && named && b.Size < sent:
		c.upload(Block{Size: b.Size}) // RFC 7959, 2.9.3
	case m.Code == codes.RequestEntityTooLarge && !named && c.block.Offset == 0 && sent > minBlock && !(limited && int(limit) >= sent):
		c.upload(Block{Size: 1 << (bits.Len(uint(sent-1)) - 1)}) // without a size, it is a hint to try smaller blocks
	case m.Code == codes.Continue && named && b.Size == c.block.Size && b.Offset < c.block.Offset: // a late response to an earlier block
	case !c.block.More || !m.Success():
		c.download(m)
	case !named && m.Code != codes.Continue: // the device has treated one block as the whole request
		c.end(nil, ErrBlocks)
	default:
		c.upload(Block{Offset: c.block.Offset + c.block.Size, Size: min(c.block.Size, b.Size)})
	}
}

// download appends a block of the response and requests the next one (RFC 7959, 2.4).
func (c *Call) download(m *Message) {
	if !m.Success() {
		c.end(m, nil)
		return
	}
	if c.response == nil {
		c.response = m.Clone()
		c.response.Payload = nil
	}
	whole := c.response
	b, _ := m.Block(message.Block2)
	tag, mixed := m.Strings(message.ETag), differ(m.Strings(message.ContentFormat), whole.Strings(message.ContentFormat))
	if mixed || b.Offset != len(whole.Payload) || b.More && len(m.Payload) != b.Size || tag != nil && !slices.Equal(tag, whole.Strings(message.ETag)) {
		c.end(nil, ErrBlocks)
		return
	}
	if b.Offset+len(m.Payload) > c.client.e.maxBody {
		c.client.peer.Drop("too_large")
		c.end(nil, ErrTooLarge)
		return
	}
	whole.Payload = append(whole.Payload, m.Payload...)
	if !b.More {
		c.end(whole, nil)
		return
	}
	next := c.Request.Clone()
	if next.Options.HasOption(message.Observe) { // the notifications keep the original token
		c.releaseToken()
		c.Token = NewToken()
		c.client.e.calls[c.Token] = c
	}
	next.Payload, next.Options = nil, next.Options.Remove(message.Observe)
	c.send(next.WithBlock(message.Block2, Block{Offset: len(whole.Payload), Size: b.Size}))
}

// wants reports whether m is the call's response. A notification that crosses the cancellation of its observation is
// not.
func (c *Call) wants(m *Message) bool {
	observe, _ := c.Request.Uint(message.Observe)
	return observe != 1 || !m.Options.HasOption(message.Observe)
}

// observer receives the notifications for a token.
type observer struct {
	client *Client
	notify func(*Message)
}

// rejected reports a notification that was rejected with a Reset, which has ended the observation on the device.
func (o observer) rejected() { o.notify(NewMessage(codes.BadOption, nil)) }

// notifyAndConfirm acknowledges m only after the engine has handled what notify publishes. If the client ends first, the device
// repeats m.
func (o observer) notifyAndConfirm(p *Peer, m *Message, x exchange) {
	e := o.client.e
	e.answers.put(x, nil, 0)
	p.Hold()
	o.notify(m)
	o.client.Then(func(code codes.Code) {
		defer p.Release()
		if code == codes.Empty {
			e.acknowledge(p, m, x)
			o.heard(p, m)
		} else {
			e.answers.remove(x)
		}
	})
}

// Observe passes responses with the token t to notify, unless a Call is waiting for them. It stays in effect until
// Forget is called.
func (c *Client) Observe(t Token, notify func(*Message)) { c.e.observers[t] = observer{c, notify} }

// Forget removes an observer. Later notifications get a reset, which ends the observation on the device (RFC 7641,
// 3.6).
func (c *Client) Forget(t Token) { delete(c.e.observers, t) }

// response handles a response that is not piggybacked on an acknowledgment.
func (e *Endpoint) response(p *Peer, m *Message, x exchange) {
	var o observer
	var call *Call
	if len(m.Token) == len(Token{}) {
		o = e.observers[Token(m.Token)]
		if c := e.calls[Token(m.Token)]; c != nil && c.wants(m) {
			o, call = observer{c.client, c.handleResponse}, c
		}
	}
	switch {
	case o.client == nil || o.client.peer.Identity() != p.Identity():
		p.Drop("unexpected")
		p.reset(m)
	case m.checkOptions() != codes.Empty: // RFC 7252, 5.4.1
		p.Drop("malformed")
		p.reset(m)
		if call != nil {
			call.end(nil, ErrOption)
		} else {
			o.rejected()
		}
	case o.client.Busy(): // the device will retransmit
		p.Drop("busy")
	case e.IsConfirmed(m) && !isPartial(m):
		o.notifyAndConfirm(p, m, x)
	default:
		e.acknowledge(p, m, x)
		o.notify(m)
		o.heard(p, m)
	}
}

// isPartial reports whether further blocks follow a response. The device may wait for the acknowledgment before it goes on.
func isPartial(m *Message) bool {
	b, _ := m.Block(message.Block2)
	return b.More || m.Code == codes.Continue
}

// heard notes that the device has sent m from p.
func (o observer) heard(p *Peer, m *Message) {
	if !o.client.ended && p.addr.Addr() == o.client.host { // a device on another host must log in first
		o.client.updatePeer(p, m)
		if d, ok := o.client.device.(PersistentDevice); ok {
			d.Heard()
		}
	}
}
