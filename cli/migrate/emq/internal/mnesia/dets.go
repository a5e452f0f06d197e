package mnesia

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/lacewing-mqtt/lacewing/cli/migrate/emq/internal/term"
)

// The layout of a dets file of version 9.
const (
	detsMagic   = 0xabcdef
	detsVersion = 9
	inUse       = "\x12\x34\x56\x78" // follows the size of a block that is in use

	magicAt, closedAt, versionAt, countAt, partsAt = 4, 8, 16, 32, 312
	parts, segments, slots                         = 256, 512, 256
)

// dets is a dets file and the records found in it so far.
type dets struct {
	file    []byte
	records []any
	budget  int64 // bytes that may still be examined; bounds the work if corrupt pointers form a cycle
	damaged bool
}

// readDets calls each for every record in a dets file of type set.
func readDets(b []byte, each func(any)) error {
	fresh := dets{file: b, budget: 2 * int64(len(b))}
	d := fresh
	if d.word(magicAt) != detsMagic || d.word(versionAt) != detsVersion {
		return errors.New("not a dets file of version 9")
	}
	closed, want := d.word(closedAt) == 1, d.word(countAt)
	if closed {
		d.walk()
	}
	if !closed || d.damaged || int64(len(d.records)) != want {
		d = fresh
		d.scan()
	}
	for _, r := range d.records {
		each(r)
	}
	switch {
	case closed && int64(len(d.records)) != want:
		return fmt.Errorf("found %d records, but the header says %d", len(d.records), want)
	case d.damaged:
		return errors.New("some records are corrupt")
	}
	return nil
}

func (d *dets) word(at int64) int64 {
	if at < 0 || at+4 > int64(len(d.file)) {
		d.damaged = true
		return 0
	}
	return int64(binary.BigEndian.Uint32(d.file[at:]))
}

func (d *dets) spend(n int64) bool {
	d.budget -= n
	d.damaged = d.damaged || d.budget < 0
	return d.budget >= 0
}

// walk finds the blocks through the file's hash slots.
func (d *dets) walk() {
	d.pointers(partsAt, parts, 4, func(part int64) {
		d.pointers(part, segments, 4, func(segment int64) {
			d.pointers(segment+4, slots, 8, func(at int64) { d.block(at) })
		})
	})
}

func (d *dets) pointers(at, n, step int64, follow func(int64)) {
	if !d.spend(n * step) {
		return
	}
	for i := range n {
		if to := d.word(at + i*step); to != 0 {
			follow(to)
		}
	}
}

// scan finds the blocks by searching the file. The hash slots are out of date if the file was not closed.
func (d *dets) scan() {
	for at := int64(partsAt); at < int64(len(d.file)); {
		i := bytes.Index(d.file[at:], []byte(inUse))
		if i < 0 {
			return
		}
		at = d.block(at + int64(i) - 4)
	}
}

// block collects the records of the block at an offset, and returns the offset at which it stopped.
func (d *dets) block(at int64) int64 {
	end := min(at+d.word(at), int64(len(d.file)))
	for at += 8; at < end; {
		size := d.word(at)
		if size < 4 || at+size > end || !d.spend(size) {
			break
		}
		t, err := term.Decode(d.file[at+4 : at+size])
		if err != nil {
			break
		}
		d.records = append(d.records, t)
		at += size
	}
	d.damaged = d.damaged || at != end
	return at
}
