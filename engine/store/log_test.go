package store

import (
	"bytes"
	"errors"
	"reflect"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/lacewing-mqtt/lacewing/engine"
)

// logModel is the content of a Log after a staged change.
type logModel struct {
	mark    engine.Position
	state   LogState
	entries []Entry
}

func (m logModel) last() uint64 { return m.state.Base.Index + uint64(len(m.entries)) }

// content reads everything from l.
func content(t *rapid.T, l *Log) (m logModel) {
	m.state = l.State()
	base, last := l.Bounds()
	for next := base + 1; next <= last; next = m.last() + 1 {
		entries, err := l.Entries(next, last+1, 700)
		if err != nil {
			t.Fatalf("read entry %d: %v", next, err)
		}
		m.entries = append(m.entries, entries...)
	}
	for _, e := range m.entries {
		if term, ok := l.Term(e.Index); !ok || term != e.Term {
			t.Fatalf("term of entry %d: got %d, want %d", e.Index, term, e.Term)
		}
	}
	if _, err := l.Entries(base, base+1, 0); !errors.Is(err, ErrDiscarded) {
		t.Fatalf("read the base: got %v", err)
	}
	return m
}

// TestLogHistories appends, replaces, discards and resets, with failed syncs and power losses. What is loaded must be the
// content after one of the staged changes, and no earlier than the last that was written.
func TestLogHistories(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		draw := func(n int) int { return rapid.IntRange(0, n-1).Draw(t, "") }
		fsys, moved := newFaultFS(), make(chan struct{}, 1)
		open := func() *Log {
			l, _, err := OpenLog(Options{Dir: "/data/log", FS: fsys, SegmentSize: minSegmentSize, RetryInterval: time.Millisecond})
			if err != nil {
				t.Fatalf("open: %v", err)
			}
			l.Notify(func() {
				select {
				case moved <- struct{}{}:
				default:
				}
			})
			return l
		}
		l := open()
		defer func() { _ = l.Close() }() // its result is not under test
		flush := func() {
			for l.Flush(); l.Written() < l.Staged(); {
				<-moved
			}
		}
		m := logModel{state: LogState{Term: 1, Meta: []byte("meta")}}
		m.mark = l.SetState(m.state)
		flush()
		history := []logModel{m}
		for range 20 + draw(200) {
			base := m.state.Base.Index
			switch step := draw(20); {
			case step == 0:
				written := l.Written()
				fsys = fsys.powerLoss(draw)
				_ = l.Close() // it writes to the old file system
				l = open()
				for len(history) > 0 && history[len(history)-1].mark > l.Staged() {
					history = history[:len(history)-1]
				}
				if len(history) == 0 || l.Staged() < written {
					t.Fatalf("the log ends at %d, but %d was written", l.Staged(), written)
				}
				m = history[len(history)-1]
				fallthrough
			case step == 1:
				flush()
				got := content(t, l)
				if !reflect.DeepEqual(got.state, m.state) || len(got.entries)+len(m.entries) > 0 && !reflect.DeepEqual(got.entries, m.entries) {
					t.Fatalf("got %+v, want %+v", got, m)
				}
				continue
			case step == 2:
				failed := false
				fsys.setFail(func(op, _ string) error {
					if op == "sync" && !failed {
						failed = true
						return errors.New("drawn fault")
					}
					return nil
				})
				l.Flush()
				continue
			case step == 3 && m.state.Commit > base:
				n := 1 + draw(int(m.state.Commit-base))
				m.state.Base, m.entries = Point{Index: base + uint64(n), Term: m.entries[n-1].Term}, m.entries[n:]
				m.mark = l.SetState(m.state)
			case step == 4 && draw(3) == 0:
				m.state.Commit += 1 + uint64(draw(30))
				m.state.Base, m.entries = Point{Index: m.state.Commit, Term: m.state.Term}, nil
				fsys.setFail(nil)
				flush() // a fault would let the reset skip changes
				m.mark = l.Reset(m.state)
			case step == 5:
				m.state.Term++
				m.mark = l.SetState(m.state)
			default:
				keep := len(m.entries)
				if step == 6 {
					keep -= draw(int(m.last()-m.state.Commit) + 1)
				}
				e := Entry{Term: m.state.Term, Index: base + uint64(keep) + 1, Data: bytes.Repeat([]byte{byte(step)}, 1+draw(500))}
				m.entries = append(m.entries[:keep:keep], e)
				m.state.Commit = max(m.state.Commit, e.Index-min(e.Index, uint64(draw(30))))
				m.mark = l.Append(e, m.state.Commit)
			}
			history = append(history, m)
			if draw(3) == 0 {
				l.Flush()
			}
		}
	})
}

func FuzzLogRecords(f *testing.F) {
	data := encodeBatch(&group{buf: append(make([]byte, groupHeaderSize), byte(kindBoot)), records: 1})
	f.Add(appendEntry(appendState(nil, logState, LogState{Meta: []byte("m")}), Entry{Term: 1, Index: 1, Data: data}, 1))
	f.Add(appendState(appendEntry(nil, Entry{Term: 1, Index: 7}, 0), logReset, LogState{Base: Point{9, 2, 5}}))
	f.Fuzz(func(t *testing.T, payload []byte) {
		x := &logIndex{keepControl: true}
		if overhead, err := x.addGroup(0, segmentHeaderSize, 0, payload); err != nil || len(payload) == 0 {
			return
		} else if overhead < 0 || overhead > int64(len(payload)) {
			t.Fatalf("overhead %d of %d bytes", overhead, len(payload))
		}
		for i, r := range x.runs {
			if r.first > r.last || i > 0 && r.first != x.runs[i-1].last+1 {
				t.Fatalf("got the runs %+v", x.runs)
			}
		}
		r, n, _ := parseLogRecord(payload)
		again := appendState(nil, r.kind, r.state)
		if r.kind == logEntry {
			again = appendEntry(nil, r.entry, r.commit)
		}
		if !bytes.Equal(again, payload[:n]) {
			t.Fatalf("got %x, want %x", again, payload[:n])
		}
	})
}
