package cluster

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/cluster/registry"
)

// Every connect makes claims and reports, so they have connections of their own, which cost a fraction of an HTTP request. The caller
// writes a registryCall and reads a registryAnswer, each preceded by its length in four bytes.

const (
	maxRegistryFrame = 128 << 20 // more than any valid call
	maxKeptFrame     = 128 << 10 // a larger buffer is released after its call
)

// A registryStream is a connection with the purpose RegistryCalls. It has one user at a time.
type registryStream struct {
	conn  net.Conn
	in    *bufio.Reader
	frame bytes.Buffer
	idle  *time.Timer // of the dialer; closes the stream if it is not used
}

func newRegistryStream(conn net.Conn) *registryStream {
	return &registryStream{conn: conn, in: bufio.NewReader(conn)}
}

func (s *registryStream) write(code func(*codec)) error {
	s.frame.Reset()
	c := codec{buf: append(s.frame.AvailableBuffer(), 0, 0, 0, 0)}
	code(&c)
	binary.BigEndian.PutUint32(c.buf, uint32(len(c.buf)-4))
	s.frame.Grow(min(len(c.buf), maxKeptFrame)) // for the next frame
	_, err := s.conn.Write(c.buf)
	return err
}

func (s *registryStream) read(code func(*codec)) error {
	var header [4]byte
	if _, err := io.ReadFull(s.in, header[:]); err != nil {
		return err
	}
	size := int64(binary.BigEndian.Uint32(header[:]))
	if size > maxRegistryFrame {
		return errMalformedCall
	}
	s.frame.Reset()
	_, err := io.CopyN(&s.frame, s.in, size)
	if err == nil {
		err = decode(s.frame.Bytes(), code)
	}
	if size > maxKeptFrame {
		s.frame = bytes.Buffer{}
	}
	return err
}

// call makes one call. After an error the stream is closed, because a late answer would pass for that of the next call.
func (s *registryStream) call(ctx context.Context, x *registryCall) (a registryAnswer, err error) {
	stop := context.AfterFunc(ctx, s.close)
	if err = s.write(x.code); err == nil {
		err = s.read(a.code)
	}
	if !stop() {
		return a, ctx.Err()
	}
	if err != nil {
		s.close()
	}
	return a, err
}

func (s *registryStream) close() { _ = s.conn.Close() } // nothing is lost

// idleStreams holds the registry streams that have no call in progress. Their number is that of the concurrent calls, which is two for
// each pair of homes.
type idleStreams struct {
	mu sync.Mutex // a leaf lock
	of map[string][]*registryStream
}

// take removes and returns the most recent stream to a node, or nil.
func (p *idleStreams) take(node string) *registryStream {
	p.mu.Lock()
	defer p.mu.Unlock()
	list := p.of[node]
	if len(list) == 0 {
		return nil
	}
	p.of[node] = list[:len(list)-1]
	return list[len(list)-1]
}

// put keeps a stream for less time than the other node does.
func (p *idleStreams) put(node string, s *registryStream) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.of == nil {
		p.of = map[string][]*registryStream{}
	}
	if p.of[node] = append(p.of[node], s); s.idle != nil {
		s.idle.Reset(streamIdleTimeout / 2)
		return
	}
	s.idle = time.AfterFunc(streamIdleTimeout/2, func() { p.drop(node, func(o *registryStream) bool { return o == s }) })
}

// drop closes the selected streams to a node.
func (p *idleStreams) drop(node string, selects func(*registryStream) bool) {
	var dropped []*registryStream
	p.mu.Lock()
	rest := slices.DeleteFunc(p.of[node], func(s *registryStream) bool {
		if selects(s) {
			dropped = append(dropped, s)
		}
		return selects(s)
	})
	if delete(p.of, node); len(rest) > 0 {
		p.of[node] = rest
	}
	p.mu.Unlock()
	for _, s := range dropped {
		s.close()
	}
}

// call makes a call to a node, on an idle stream or on one that dial opens. An idle stream may lead to a process that has ended, so its
// failure does not count. Claims and reports may be repeated.
func (p *idleStreams) call(ctx context.Context, node string, x *registryCall, dial func() (net.Conn, error)) (registryAnswer, error) {
	for s := p.take(node); ; s = nil {
		reused := s != nil
		if !reused {
			conn, err := dial()
			if err != nil {
				return registryAnswer{}, err
			}
			s = newRegistryStream(conn)
		}
		a, err := s.call(ctx, x)
		if err == nil {
			p.put(node, s)
			return a, nil
		}
		if p.drop(node, func(*registryStream) bool { return true }); !reused || ctx.Err() != nil {
			return a, err
		}
	}
}

// callRegistry is homeCalls.call for claims and reports.
func (h homeCalls) callRegistry(ctx context.Context, to string, x registryCall) ([]registry.Grant, error) {
	c, s := h.c, h.c.store.Load()
	node := s.View().HostOf(to)
	x.address = homeAddress{h.from.o.ID, to, strconv.FormatUint(h.from.o.Term(), 10)}
	ctx, release := c.whileHosted(ctx, to, node)
	defer release()
	a, err := c.registryStreams.call(ctx, node, &x, func() (net.Conn, error) { return c.dialNode(ctx, node, RegistryCalls) })
	if err == nil && a.failure != "" {
		err = errors.New(a.failure)
	}
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrUnavailable, err)
	}
	return a.grants, nil
}

// serveRegistryCall answers a call from a node.
func (c *Cluster) serveRegistryCall(node string, x *registryCall) ([]registry.Grant, error) {
	from, to, err := c.resolve(x.address, node)
	switch {
	case err != nil:
		return nil, err
	case len(x.claims) > 0:
		return to.Registry.ServeClaims(from, x.epoch, x.claims)
	}
	return nil, to.Registry.ServeReports(from, x.epoch, x.resync, x.reports)
}

// answerRegistryCalls serves the stream that another node has dialed, and closes it. It leaves failures to the dialer.
func answerRegistryCalls(conn net.Conn, serve func(*registryCall) ([]registry.Grant, error)) {
	s := newRegistryStream(conn)
	defer s.close()
	for conn.SetDeadline(time.Now().Add(streamIdleTimeout)) == nil {
		var x registryCall
		if s.read(x.code) != nil {
			return
		}
		grants, err := serve(&x)
		a := registryAnswer{grants: grants}
		if err != nil {
			a.failure = err.Error()
		}
		if s.write(a.code) != nil {
			return
		}
	}
}
