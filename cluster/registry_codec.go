package cluster

import (
	"encoding/binary"
	"encoding/json"
	"errors"

	"github.com/lacewing-mqtt/lacewing/cluster/registry"
	"github.com/lacewing-mqtt/lacewing/engine"
	api "github.com/lacewing-mqtt/lacewing/gen/node"
)

// This file defines the calls on a registryStream. A number is an unsigned varint, and a text is its length and its bytes. A list is its
// length and its elements. The fields are in the order of the code methods, each of which both writes and reads its type.

// A registryCall carries either claims or reports.
type registryCall struct {
	address homeAddress
	epoch   uint64
	resync  bool // see Registry.ServeReports
	claims  []registry.Claim
	reports []registry.Report
}

// A registryAnswer has one grant for each claim, unless the call has failed.
type registryAnswer struct {
	failure string
	grants  []registry.Grant
}

func (x *registryCall) code(c *codec) {
	c.text(&x.address.from)
	c.text(&x.address.to)
	c.text(&x.address.term)
	c.number(&x.epoch)
	c.flag(&x.resync)
	codeList(c, &x.claims, registry.ClaimsPerCall, func(p *registry.Claim) {
		c.text(&p.ClientID)
		c.text(&p.Token)
	})
	codeList(c, &x.reports, registry.ReportsPerCall, func(p *registry.Report) {
		c.text((*string)(&p.Kind))
		c.text(&p.ClientID)
		c.fence(&p.Fence)
		c.presence(&p.Presence)
		c.text(&p.Home)
		c.number(&p.Since)
		c.text(&p.Boot)
	})
}

func (x *registryAnswer) code(c *codec) {
	c.text(&x.failure)
	codeList(c, &x.grants, registry.ClaimsPerCall, func(g *registry.Grant) {
		c.text((*string)(&g.State))
		c.fence(&g.Fence)
		c.text(&g.Holder)
		c.fence(&g.Held)
		c.flag(&g.Lost)
	})
}

// A codec appends values to buf, or reads them from it. After a failure, it reads only zero values. It changes no value that it writes.
type codec struct {
	buf    []byte
	reads  bool
	failed bool
}

var errMalformedCall = errors.New("malformed registry call")

// decode reads all of p with code.
func decode(p []byte, code func(*codec)) error {
	c := codec{buf: p, reads: true}
	if code(&c); c.failed || len(c.buf) > 0 {
		return errMalformedCall
	}
	return nil
}

func (c *codec) fail() { c.buf, c.failed = nil, true }

func (c *codec) number(n *uint64) {
	if !c.reads {
		c.buf = binary.AppendUvarint(c.buf, *n)
	} else if x, size := binary.Uvarint(c.buf); size > 0 {
		*n, c.buf = x, c.buf[size:]
	} else {
		c.fail()
	}
}

// length codes the length n of a text or a list, and returns it. Each element takes at least one byte.
func (c *codec) length(n int) int {
	x := uint64(n)
	if c.number(&x); c.reads && x > uint64(len(c.buf)) {
		c.fail()
		return 0
	}
	return int(x)
}

func (c *codec) text(s *string) {
	if n := c.length(len(*s)); c.reads {
		*s, c.buf = string(c.buf[:n]), c.buf[n:]
	} else {
		c.buf = append(c.buf, *s...)
	}
}

func (c *codec) flag(on *bool) {
	var n uint64
	if *on {
		n = 1
	}
	if c.number(&n); c.reads {
		*on = n != 0
	}
}

func (c *codec) fence(f *engine.Fence) {
	c.number(&f.Epoch)
	c.number(&f.Count)
}

// presence codes a will as the JSON of the node API, so that its many fields have one definition. Replicated homes send no wills.
func (c *codec) presence(p *engine.Presence) {
	var will string
	if p.Will != nil {
		text, _ := json.Marshal(willOut(p.Will)) // it has no field that can fail
		will = string(text)
	}
	at := uint64(p.WillAt)
	c.text(&will)
	c.number(&at)
	if c.flag(&p.Transient); !c.reads {
		return
	}
	if p.WillAt = int64(at); will != "" {
		var w api.PeerWill
		if json.Unmarshal([]byte(will), &w) != nil {
			c.fail()
		}
		p.Will = willIn(&w)
	}
}

// codeList codes a list of at most limit elements.
func codeList[T any](c *codec, list *[]T, limit int, code func(*T)) {
	if n := c.length(len(*list)); c.reads && n > limit {
		c.fail()
	} else if c.reads && n > 0 {
		*list = make([]T, n)
	}
	for i := range *list {
		code(&(*list)[i])
	}
}
