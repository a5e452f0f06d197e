package store

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// An archive is a stream of backup items in checksummed frames. DESIGN.md describes the format.

// ArchiveMagic starts every archive.
const ArchiveMagic = "LACEBACK"

// ArchiveVersion is the newest format. Version 1 lacks [engine.BackupResume] and [engine.BackupRoundEnd].
const ArchiveVersion = 2

const (
	frameHeader = 12
	frameTarget = 256 << 10           // a frame ends after the item that reaches this size
	maxFrame    = 256<<20 + 2*(1<<20) // the largest MQTT packet, after a frame that is nearly full

	archiveSent = 1 << 6 // a flag of deliveries, in place of deliveryOpen
)

// ErrArchive is wrapped by the errors about an archive that is truncated, damaged or from a newer release.
var ErrArchive = errors.New("invalid backup")

var archiveCRC = crc32.MakeTable(crc32.Castagnoli)

// ArchiveWriter writes an archive.
type ArchiveWriter struct {
	w     io.Writer
	frame []byte // starts with room for the header
	crc   uint32 // of all payloads so far
	begun bool
}

// NewArchiveWriter returns a writer for an archive of the newest version, which is complete only after [ArchiveWriter.Close].
func NewArchiveWriter(w io.Writer) *ArchiveWriter {
	return &ArchiveWriter{w: w, frame: make([]byte, frameHeader)}
}

// versionOf returns the first version that has the given kind of item.
func versionOf(kind engine.BackupKind) int {
	if kind >= engine.BackupResume {
		return 2
	}
	return 1
}

// Write adds an item.
func (a *ArchiveWriter) Write(x *engine.BackupItem) error {
	if a.frame = appendItem(a.frame, x); len(a.frame) < frameTarget {
		return nil
	}
	return a.flush()
}

// Close writes the remaining items and the end of the archive. It does not close the underlying writer.
func (a *ArchiveWriter) Close() error {
	if len(a.frame) > frameHeader {
		if err := a.flush(); err != nil {
			return err
		}
	}
	return a.flush()
}

func (a *ArchiveWriter) flush() error {
	frame, payload := a.frame, a.frame[frameHeader:]
	a.frame = a.frame[:frameHeader]
	if len(payload) > maxFrame {
		return fmt.Errorf("an item of %d bytes is too large for a backup", len(payload))
	}
	if !a.begun {
		a.begun = true
		if _, err := a.w.Write(append([]byte(ArchiveMagic), ArchiveVersion)); err != nil {
			return err
		}
	}
	a.crc = crc32.Update(a.crc, archiveCRC, payload)
	binary.LittleEndian.PutUint32(frame, uint32(len(payload)))
	binary.LittleEndian.PutUint32(frame[4:], a.crc)
	binary.LittleEndian.PutUint32(frame[8:], crc32.Checksum(frame[:8], archiveCRC))
	_, err := a.w.Write(frame)
	return err
}

func appendItem(b []byte, x *engine.BackupItem) []byte {
	b = append(b, byte(x.Kind))
	switch x.Kind {
	case engine.BackupNote:
		return append(appendUint(appendText(b, x.Name), uint64(len(x.Data))), x.Data...)
	case engine.BackupPart, engine.BackupOutbox, engine.BackupResume:
		return appendText(b, x.Name)
	case engine.BackupRoundEnd:
		return b
	case engine.BackupSession:
		b = appendUint(appendSession(b, 0, x.Session), uint64(len(x.Session.Subscriptions)))
		for i := range x.Session.Subscriptions {
			b = appendSubscription(b, 0, &x.Session.Subscriptions[i])
		}
		return b
	case engine.BackupDelivery:
		d := &x.Delivery
		b = append(b, byte(d.QoS)|bit(d.Retain, deliveryRetain)|bit(d.Recorded, deliveryRecorded)|bit(len(d.IDs) > 0, deliveryIDs)|
			bit(d.Share != "", deliveryShare)|bit(x.Sent, archiveSent))
		b = appendUint(appendUint(b, d.Seq), d.Message)
		if len(d.IDs) > 0 {
			b = appendUint(b, uint64(len(d.IDs)))
			for _, id := range d.IDs {
				b = appendUint(b, uint64(id))
			}
		}
		if d.Share != "" {
			b = appendText(b, d.Share)
		}
		if d.Recorded || d.Message != 0 {
			return b
		}
	case engine.BackupRetained:
		b = appendStamp(b, x.Stamp)
	case engine.BackupShared:
		b = appendText(b, x.Name)
	case engine.BackupDelayed:
		b = appendInt(b, x.Due)
	}
	return appendBody(b, x.Message)
}

// ArchiveReader reads and verifies an archive.
type ArchiveReader struct {
	r       io.Reader
	frame   bytes.Buffer
	rest    []byte // the unread items of frame
	start   int64  // offset of frame
	offset  int64  // bytes read
	crc     uint32
	err     error
	version int

	inPart   bool
	hasQueue bool   // a session or an outbox of this part has begun
	messages uint64 // the numbered messages of this round
}

// NewArchiveReader returns a reader for the archive in r.
func NewArchiveReader(r io.Reader) *ArchiveReader { return &ArchiveReader{r: r} }

// Offset returns the number of bytes that have been read.
func (a *ArchiveReader) Offset() int64 { return a.offset }

// Next returns the next item, which is valid and belongs to the caller. It returns [io.EOF] only at the end of a complete
// archive. Other errors wrap [ErrArchive] or come from the underlying reader.
func (a *ArchiveReader) Next() (x engine.BackupItem, err error) {
	if a.err == nil && len(a.rest) == 0 {
		a.err = a.readFrame()
	}
	if a.err != nil {
		return x, a.err
	}
	c := cursor{b: a.rest}
	x = c.item()
	a.rest = c.b
	if c.bad || versionOf(x.Kind) > a.version {
		err = errRecord
	} else if err = x.Validate(); err == nil {
		err = a.checkOrder(&x)
	}
	if err != nil {
		a.err = fmt.Errorf("%w: the block at byte %d is malformed: %w", ErrArchive, a.start, err)
	}
	return x, a.err
}

// checkOrder returns an error if x refers to something that the archive has not had yet.
func (a *ArchiveReader) checkOrder(x *engine.BackupItem) error {
	switch x.Kind {
	case engine.BackupNote, engine.BackupRetained:
		return nil
	case engine.BackupPart:
		a.inPart, a.hasQueue, a.messages = true, false, 0
	case engine.BackupSession, engine.BackupOutbox:
		a.hasQueue = true
	case engine.BackupMessage:
		a.messages++
	case engine.BackupRoundEnd:
		a.messages = 0
	case engine.BackupDelivery:
		if !a.hasQueue || x.Delivery.Message > a.messages {
			return errors.New("a delivery lacks its session or its message")
		}
	}
	if !a.inPart {
		return errors.New("an item belongs to no node")
	}
	return nil
}

// read replaces a.frame with the next n bytes. Memory grows with the bytes that arrive, not with n.
func (a *ArchiveReader) read(n int64) ([]byte, error) {
	a.frame.Reset()
	got, err := io.CopyN(&a.frame, a.r, n)
	a.offset += got
	if err == io.EOF {
		err = fmt.Errorf("%w: the file is truncated after %d bytes", ErrArchive, a.offset)
	}
	return a.frame.Bytes(), err
}

func (a *ArchiveReader) readMagic() error {
	head, err := a.read(int64(len(ArchiveMagic)) + 1)
	switch {
	case err != nil && !errors.Is(err, ErrArchive):
		return err
	case !bytes.HasPrefix(head, []byte(ArchiveMagic)):
		return fmt.Errorf("%w: the file is not a full Lacewing backup", ErrArchive)
	case err != nil:
		return err
	}
	if a.version = int(head[len(ArchiveMagic)]); a.version < 1 || a.version > ArchiveVersion {
		return fmt.Errorf("%w: the file has format version %d, and this release reads versions 1 to %d", ErrArchive, a.version, ArchiveVersion)
	}
	return nil
}

func (a *ArchiveReader) readFrame() error {
	if a.offset == 0 {
		if err := a.readMagic(); err != nil {
			return err
		}
	}
	a.start = a.offset
	damaged := func() error {
		return fmt.Errorf("%w: the file is damaged: the block at byte %d has a wrong checksum", ErrArchive, a.start)
	}
	head, err := a.read(frameHeader)
	if err != nil {
		return err
	}
	size, sum := binary.LittleEndian.Uint32(head), binary.LittleEndian.Uint32(head[4:])
	if binary.LittleEndian.Uint32(head[8:]) != crc32.Checksum(head[:8], archiveCRC) || size > maxFrame {
		return damaged()
	}
	payload, err := a.read(int64(size))
	if err != nil {
		return err
	}
	if a.crc = crc32.Update(a.crc, archiveCRC, payload); a.crc != sum {
		return damaged()
	}
	a.rest = payload
	if size > 0 {
		return nil
	}
	if n, err := io.ReadFull(a.r, make([]byte, 1)); n == 0 {
		return err // io.EOF, unless the reader has failed
	}
	return fmt.Errorf("%w: the file is damaged: it has extra data after byte %d", ErrArchive, a.offset)
}

func (c *cursor) item() engine.BackupItem {
	x := engine.BackupItem{Kind: engine.BackupKind(c.byte())}
	switch x.Kind {
	case engine.BackupNote:
		x.Name, x.Data = string(c.text()), bytes.Clone(c.text())
		return x
	case engine.BackupPart, engine.BackupOutbox, engine.BackupResume:
		x.Name = string(c.text())
		return x
	case engine.BackupRoundEnd:
		return x
	case engine.BackupSession:
		x.Session = c.archivedSession()
		return x
	case engine.BackupDelivery:
		flags, d := c.byte(), &x.Delivery
		d.QoS, d.Retain, d.Recorded, x.Sent = packet.QoS(flags&flagQoS), flags&deliveryRetain != 0, flags&deliveryRecorded != 0, flags&archiveSent != 0
		d.Seq, d.Message = c.uint(), c.uint()
		c.must(flags < 1<<7 && !(d.Recorded && d.Message != 0))
		if flags&deliveryIDs != 0 {
			if ids := c.ids(); !c.bad {
				d.IDs = readIDs(ids)
			}
		}
		if flags&deliveryShare != 0 {
			d.Share = string(c.text())
		}
		if d.Recorded || d.Message != 0 {
			return x
		}
	case engine.BackupRetained:
		x.Stamp = c.stamp()
	case engine.BackupShared:
		x.Name = string(c.text())
	case engine.BackupDelayed:
		x.Due = c.int()
	case engine.BackupMessage:
	default:
		c.must(false)
	}
	if body := c.body(); !c.bad {
		x.Message = new(readBody(body))
	}
	return x
}

// archivedSession reads a session record and the subscription records that follow it.
func (c *cursor) archivedSession() *engine.StoredSession {
	var r record
	next := func(one, other kind) bool {
		n, err := r.decode(c.b)
		c.must(err == nil && (r.kind == one || r.kind == other))
		c.take(uint64(n))
		return !c.bad
	}
	if !next(kindSession, kindSession) {
		return nil
	}
	s := r.storedSession()
	for n := c.uint(); n > 0 && next(kindSubscription, kindOwed); n-- {
		s.Subscriptions = append(s.Subscriptions, r.subscription)
	}
	return s
}
