package coapnet

import (
	"crypto/rand"
	"errors"
	"slices"

	"github.com/plgd-dev/go-coap/v3/message"
	"github.com/plgd-dev/go-coap/v3/message/codes"
)

// Why a response that comes in blocks is not taken.
var (
	ErrTooLarge = errors.New("the answer of the device is larger than max_body")
	ErrBlocks   = errors.New("the blocks of the device do not fit together")
)

// Token names a request of ours. It cannot be guessed, so a response is known by it from whatever address it comes.
type Token [8]byte

// NewToken makes one.
func NewToken() (t Token) {
	rand.Read(t[:])
	return t
}

// Call is a request to a device, in as many blocks as it and its response need. Its exported fields are set before Start.
type Call struct {
	Request   *Message
	Token     Token
	BlockSize int
	// Acked is called once at most: the device has all of the request, and will respond later. It may be nil.
	Acked func()
	// Done is called once with the whole response, or with an error of this package.
	Done func(*Message, error)

	client   *Client // nil: it has ended
	sending  *Transmission
	timeout  *Timer
	block    Block    // of the request, that was sent last
	response *Message // as far as it has come
}

// Start sends the request to the device of a client.
func (c *Call) Start(to *Client) {
	c.enter(to)
	c.upload(Block{Size: c.BlockSize})
}

// Complete is Start for a request whose response has begun: first is a notification, and may be its first block.
func (c *Call) Complete(to *Client, first *Message) {
	c.enter(to)
	c.download(first)
}

func (c *Call) enter(to *Client) {
	c.client, to.calls = to, append(to.calls, c)
	to.e.calls[c.Token] = c
}

// Cancel ends it without a call of Done. c may be nil, or have ended.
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

// stopWaiting ends the waiting for the last message.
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
			c.take(ack)
		} else if acked := c.Acked; acked != nil && !c.block.More && c.response == nil {
			c.Acked = nil
			acked()
		}
	})
}

// take handles a response.
func (c *Call) take(m *Message) {
	b, named := m.Block(message.Block1)
	switch {
	case c.response != nil:
		c.download(m)
	case m.Code == codes.RequestEntityTooLarge && named && b.Size < min(c.block.Size, len(c.Request.Payload)):
		c.upload(Block{Size: b.Size}) // RFC 7959, 2.9.3
	case m.Code == codes.Continue && named && b.Size == c.block.Size && b.Offset < c.block.Offset: // about a block before
	case !c.block.More || !m.Success():
		c.download(m)
	case !named && m.Code != codes.Continue: // it has taken a block for the whole
		c.end(nil, ErrBlocks)
	default:
		c.upload(Block{Offset: c.block.Offset + c.block.Size, Size: min(c.block.Size, b.Size)})
	}
}

// download takes a block of the response, and asks for the next (RFC 7959, 2.4).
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
	tag := m.Strings(message.ETag)
	if b.Offset != len(whole.Payload) || b.More && len(m.Payload) != b.Size || tag != nil && !slices.Equal(tag, whole.Strings(message.ETag)) {
		c.end(nil, ErrBlocks)
		return
	}
	if b.Offset+len(m.Payload) > c.client.e.maxBody {
		c.client.peer.Drop("too_large")
		c.end(nil, ErrTooLarge)
		return
	}
	if whole.Payload = append(whole.Payload, m.Payload...); !b.More {
		c.end(whole, nil)
		return
	}
	next := c.Request.Clone()
	if next.Options.HasOption(message.Observe) { // its token is that of the notifications
		c.releaseToken()
		c.Token = NewToken()
		c.client.e.calls[c.Token] = c
	}
	next.Payload, next.Options = nil, next.Options.Remove(message.Observe)
	c.send(next.WithBlock(message.Block2, Block{Offset: len(whole.Payload), Size: b.Size}))
}

// wants reports whether m is the response, and not a notification that has crossed the end of its observation.
func (c *Call) wants(m *Message) bool {
	observe, _ := c.Request.Uint(message.Observe)
	return observe != 1 || !m.Options.HasOption(message.Observe)
}

// observer takes the notifications of a token.
type observer struct {
	client *Client
	notify func(*Message)
}

// Observe gives notify the responses with a token that no Call waits for, until Forget.
func (c *Client) Observe(t Token, notify func(*Message)) { c.e.observers[t] = observer{c, notify} }

// Forget has notifications with a token reset, which ends the observation in the device (RFC 7641, 3.6).
func (c *Client) Forget(t Token) { delete(c.e.observers, t) }

// response handles one that is a message of its own.
func (e *Endpoint) response(p *Peer, m *Message, x exchange) {
	var o observer
	if len(m.Token) == len(Token{}) {
		o = e.observers[Token(m.Token)]
		if c := e.calls[Token(m.Token)]; c != nil && c.wants(m) {
			o = observer{c.client, c.take}
		}
	}
	switch {
	case o.client == nil || o.client.peer.Identity() != p.Identity():
		p.Drop("unexpected")
		p.reset(m)
	case o.client.Busy(): // the device tries again
		p.Drop("busy")
	default:
		e.acknowledge(p, m, x)
		o.notify(m)
		if !o.client.ended && p.addr.Addr() == o.client.host { // another host needs a login
			o.client.updatePeer(p, m)
		}
	}
}
