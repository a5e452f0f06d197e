package history

import (
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode/utf8"
)

const (
	maxMarks = 512
	markSize = 256
	markHead = 24 // sequence number, time, checksum, kind, length
	maxText  = markSize - markHead
)

// Kind is the type of a mark. The numbers are stored in the file and must never be reused.
type Kind uint8

// The kinds of marks.
const (
	Started Kind = iota + 1
	Setting
	Plugin
	Member
)

// String returns the kind's name, or "" for a kind written by a newer release.
func (k Kind) String() string {
	if names := [...]string{"", "started", "setting", "plugin", "member"}; int(k) < len(names) {
		return names[k]
	}
	return ""
}

// Mark annotates the history with an event, such as a start or a changed setting.
type Mark struct {
	At   time.Time
	Kind Kind
	Text string // truncated to 232 bytes
}

// Mark writes a mark. When the file holds maxMarks marks, the oldest is overwritten.
func (h *File) Mark(m Mark) error {
	if len(m.Text) > maxText {
		end := maxText - len("…")
		for end > 0 && !utf8.RuneStart(m.Text[end]) {
			end--
		}
		m.Text = m.Text[:end] + "…"
	}
	m.At = time.UnixMilli(m.At.UnixMilli())
	h.mu.Lock()
	defer h.mu.Unlock()
	var b [markSize]byte
	order.PutUint64(b[0:], h.next)
	order.PutUint64(b[8:], uint64(m.At.UnixMilli()))
	b[20], b[21] = byte(m.Kind), byte(len(m.Text))
	copy(b[markHead:], m.Text)
	order.PutUint32(b[16:], sum(b[:16], b[20:]))
	if _, err := h.f.WriteAt(b[:], marksAt+int64(h.next%maxMarks)*markSize); err != nil {
		return fmt.Errorf("write a history mark: %w", err)
	}
	h.next++
	if h.marks = append(h.marks, m); len(h.marks) > maxMarks {
		h.marks = slices.Delete(h.marks, 0, 1)
	}
	return nil
}

// Marks returns the marks between two times, in the order in which they were written.
func (h *File) Marks(from, to time.Time) (out []Mark) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, m := range h.marks {
		if !m.At.Before(from) && !m.At.After(to) {
			out = append(out, m)
		}
	}
	return out
}

// readMarks loads all intact marks from the file.
func (h *File) readMarks() error {
	all := make([]byte, maxMarks*markSize)
	if _, err := h.f.ReadAt(all, marksAt); err != nil {
		return err
	}
	type numbered struct {
		n uint64
		Mark
	}
	var found []numbered
	for i := range uint64(maxMarks) {
		b := all[i*markSize:][:markSize]
		n, length := order.Uint64(b), int(b[21])
		if b[20] == 0 || length > maxText || n%maxMarks != i || order.Uint32(b[16:]) != sum(b[:16], b[20:]) {
			continue
		}
		text := strings.ToValidUTF8(string(b[markHead:markHead+length]), "\uFFFD")
		found = append(found, numbered{n, Mark{time.UnixMilli(int64(order.Uint64(b[8:]))), Kind(b[20]), text}})
	}
	slices.SortFunc(found, func(a, b numbered) int {
		if a.n < b.n {
			return -1
		}
		return 1
	})
	for _, m := range found {
		h.marks = append(h.marks, m.Mark)
		h.next = m.n + 1
	}
	return nil
}
