package replica

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/store"
	"github.com/lacewing-mqtt/lacewing/internal/loglimit"
)

// The leader copies page files on a connection that it opens when there is work. After the handshake it sends requests,
// each with the number of a file, and the follower answers each with frameDone or frameFailed.

// Intervals of transfers, in heartbeats.
const (
	transferTimeout = 60 // for one request
	relistAfter     = 60 // a follower deletes a damaged file without telling the leader
	lingerFor       = 4  // a connection without work stays open
)

// resendRate is the bytes per second that a copy gets in the long run if it claims to have room, but fails to store them.
const resendRate = 16 << 10

// errFileFailed is wrapped by the error of a request that the follower could not carry out.
var errFileFailed = errors.New("the copy answers")

// transfer keeps the page files of one other member in step with the leader's.
type transfer struct {
	j    *Journal
	g    *group
	term uint64
	node string
	id   uint64
	copy *pageCopy

	conn    net.Conn
	buf     []byte // for the file that is being sent; a session reuses it
	failLog loglimit.Limiter

	refusedSize int       // of the last file that was sent, if the copy has not stored it
	refusals    int       // in a row
	resendAt    time.Time // no file is sent earlier
}

// run is the goroutine of a transfer. It ends with the journal, or when the member leaves the group.
func (t *transfer) run() {
	ctx, cancel := context.WithCancel(t.g.ctx)
	defer cancel()
	t.g.tasks.Go(func() {
		select {
		case <-t.j.done:
			cancel()
		case <-ctx.Done():
		}
	})
	for failures := 0; t.awaitWork(ctx, nil); {
		err := t.session(ctx)
		if err == nil || ctx.Err() != nil {
			failures = 0
			continue
		}
		// A node that is down is reported elsewhere.
		if errors.Is(err, errFileFailed) {
			if _, ok := t.failLog.AllowAt(time.Now(), time.Minute); ok {
				t.g.logger.Warn("cannot copy a page file", "peer", t.node, "err", err)
			}
		}
		failures++
		pause := time.Duration(min(failures, 2*ticksPerHeartbeat)) * t.g.heartbeats(1) / ticksPerHeartbeat
		if t.j.PageFiles().Bytes() == 0 && failures > stallAfter {
			pause = t.g.heartbeats(stallAfter)
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
		}
	}
}

// request is a frame for the follower. Kind 0 means that there is nothing to ask.
type request struct {
	kind byte
	file uint64
}

// next returns the most urgent request. The newest file goes first, because the engine may be waiting for it. The page
// set's lock is held.
func (t *transfer) next() (r request) {
	s, has := &t.j.pages, t.copy.has
	if has == nil || len(s.files) > 0 && time.Since(t.copy.listed) >= t.g.heartbeats(relistAfter) {
		return request{kind: frameList}
	}
	for id, f := range s.files {
		switch {
		case !f.intact && has[id]:
			return request{frameGet, id}
		case f.intact && !has[id] && id > r.file:
			r = request{framePut, id}
		}
	}
	for id := range has { // before a put, which may need the space
		if s.isGarbage(id, t.term) {
			return request{frameDelete, id}
		}
	}
	return r
}

// awaitWork waits until there is a request to make. It returns false if the transfer has ended, or if timeout fires first.
func (t *transfer) awaitWork(ctx context.Context, timeout <-chan time.Time) bool {
	s := &t.j.pages
	for ctx.Err() == nil {
		var relist <-chan time.Time
		s.mu.Lock()
		member, r, changed := s.copies[t.id] == t.copy, t.next(), s.watch()
		if len(s.files) > 0 {
			relist = time.After(t.g.heartbeats(relistAfter) - time.Since(t.copy.listed))
		}
		s.mu.Unlock()
		if !member || r.kind != 0 {
			return member
		}
		select {
		case <-changed:
		case <-relist:
		case <-timeout:
			return false
		case <-ctx.Done():
		}
	}
	return false
}

// session opens a connection, and makes requests until there have been none for a while.
func (t *transfer) session(ctx context.Context) error {
	conn, a, _, err := t.g.connect(t.node, hello{Version: pagesVersion, identity: t.g.identity, Term: t.term}, 0)
	if conn != nil {
		defer conn.Close() // every request has had its answer, or is repeated
		defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	}
	if err == nil && a.Copy != t.id {
		err = ErrNoCopy
	}
	// An earlier request may have been carried out without its answer arriving, so each session starts with the list.
	t.conn = conn
	defer func() { t.buf = nil }()
	for r := (request{kind: frameList}); err == nil; {
		if err = t.do(r); err != nil || !t.awaitWork(ctx, time.After(t.g.heartbeats(lingerFor))) {
			break
		}
		t.j.pages.mu.Lock()
		r = t.next()
		t.j.pages.mu.Unlock()
	}
	return err
}

// do makes one request, and records its result.
func (t *transfer) do(r request) (err error) {
	s, files := &t.j.pages, t.j.PageFiles()
	var data []byte
	switch r.kind {
	case 0:
		return nil
	case framePut:
		if err := t.checkResend(); err != nil {
			return err
		}
		if data, err = files.ReadInto(t.buf, r.file); store.IsUnreadable(err) {
			t.j.notePageDamage(r.file, err)
			return nil
		} else if err != nil {
			return err
		}
		t.buf = data
	}
	answer, err := t.call(r, data)
	if r.kind == framePut {
		t.notePut(len(data), err)
	}
	if err != nil {
		return err
	}
	switch r.kind {
	case frameList:
		var ids []uint64
		if err := json.Unmarshal(answer, &ids); err != nil {
			return fmt.Errorf("%w: %w", errFrame, err)
		}
		s.update(func() {
			t.copy.has, t.copy.listed = map[uint64]bool{}, time.Now()
			for _, id := range ids {
				t.copy.has[id] = true
			}
		})
	case framePut:
		s.update(func() { t.copy.has[r.file] = true })
	case frameDelete:
		s.update(func() { delete(t.copy.has, r.file) })
	case frameGet:
		return t.j.replacePageFile(r.file, answer)
	}
	return nil
}

// checkResend returns an error if the copy has refused the last file, and would probably refuse the next.
func (t *transfer) checkResend() error {
	if t.refusals == 0 {
		return nil
	}
	if _, err := t.call(request{frameRoom, uint64(t.refusedSize)}, nil); err != nil {
		return err
	}
	if time.Now().Before(t.resendAt) {
		return errResendLater
	}
	return nil
}

var errResendLater = errors.New("the copy has just refused a file")

// notePut records the result of sending a file of the given size.
func (t *transfer) notePut(size int, err error) {
	if err == nil {
		t.refusals = 0
	} else if errors.Is(err, errFileFailed) {
		pause := min(t.g.heartbeats(1<<min(t.refusals, 16)), time.Duration(size)*time.Second/resendRate)
		t.refusedSize, t.refusals, t.resendAt = size, t.refusals+1, time.Now().Add(pause)
	}
}

// replacePageFile stores a file that another copy has supplied, unless it is no longer needed.
func (j *Journal) replacePageFile(id uint64, data []byte) error {
	j.fetching <- struct{}{}
	defer func() { <-j.fetching }()
	if err := j.PageFiles().Write(id, data); err != nil {
		return fmt.Errorf("%w, and this node cannot store the file: %w", errFileFailed, err)
	}
	used := false
	j.pages.update(func() {
		if f := j.pages.files[id]; f != nil {
			f.intact, used = true, true
		}
	})
	if !used {
		return j.PageFiles().Remove(id)
	}
	return nil
}

// call sends a request and returns the body of its answer.
func (t *transfer) call(r request, data []byte) ([]byte, error) {
	timeout := time.AfterFunc(t.g.heartbeats(transferTimeout), func() { _ = t.conn.Close() })
	defer timeout.Stop()
	if err := writeFrame(t.conn, r.kind, binary.LittleEndian.AppendUint64(nil, r.file), data); err != nil {
		return nil, err
	}
	f, err := readFrame(t.conn, nil, maxFrameSize)
	switch {
	case err != nil:
		return nil, err
	case f.kind == frameFailed:
		return nil, fmt.Errorf("%w: %.300s", errFileFailed, f.body)
	case f.kind != frameDone:
		return nil, fmt.Errorf("%w: kind %d", errFrame, f.kind)
	}
	return f.body, nil
}

// writeFrame writes a frame whose body is head and data, without copying data.
func writeFrame(conn net.Conn, kind byte, head, data []byte) error {
	header := append(binary.LittleEndian.AppendUint32(nil, uint32(len(head)+len(data))), kind, 0)
	_, err := conn.Write(append(header, head...))
	if err == nil && len(data) > 0 {
		_, err = conn.Write(data)
	}
	return err
}

// servePages answers the requests of the leader of the given term, until the connection ends.
func (g *group) servePages(conn net.Conn, term uint64) {
	if g.do(func() { g.tasks.Add(1) }) != nil {
		return
	}
	defer g.tasks.Done()
	defer context.AfterFunc(g.ctx, func() { _ = conn.Close() })()
	timeout := time.AfterFunc(g.heartbeats(transferTimeout), func() { _ = conn.Close() })
	defer timeout.Stop()
	_, err := conn.Write(appendFrame(nil, frameAnswer, 0, answer{Copy: g.Copy}))
	for f := (frame{}); err == nil; timeout.Reset(g.heartbeats(transferTimeout)) {
		if f, err = readFrame(conn, f.body, maxFrameSize); err != nil || len(f.body) < 8 {
			return
		}
		if result, failure := g.servePageRequest(term, request{f.kind, binary.LittleEndian.Uint64(f.body)}, f.body[8:]); failure != nil {
			err = writeFrame(conn, frameFailed, []byte(failure.Error()), nil)
		} else {
			err = writeFrame(conn, frameDone, nil, result)
		}
	}
}

func (g *group) servePageRequest(term uint64, r request, data []byte) (result []byte, err error) {
	g.serving <- struct{}{} // an earlier connection may still be writing the same file
	defer func() { <-g.serving }()
	g.mu.Lock()
	deposed := term < g.state.Term
	g.mu.Unlock()
	defer func() {
		if errors.Is(err, engine.ErrStoreFull) {
			_ = g.do(func() { g.noRoomAt = g.now }) // a group that has stopped reports its failure
		}
	}()
	files := g.log.PageFiles()
	switch {
	case deposed:
		return nil, ErrDeposed
	case r.kind == frameList:
		return encode(files.IDs()), nil
	case r.kind == framePut:
		return nil, files.Write(r.file, data)
	case r.kind == frameRoom && g.failing():
		return nil, g.log.Err()
	case r.kind == frameRoom:
		return nil, files.CheckRoom(int64(min(r.file, maxFrameSize)))
	case r.kind == frameDelete:
		return nil, files.Remove(r.file)
	case r.kind != frameGet:
		return nil, errFrame
	}
	if result, err = files.ReadAll(r.file); store.IsUnreadable(err) {
		g.discardDamagedPage(r.file, err)
	}
	return result, err
}
