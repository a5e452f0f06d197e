package mnesia

import (
	"bytes"
	"crypto/md5"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/lacewing-mqtt/lacewing/cli/migrate/emq/internal/term"
)

const (
	logMagic  = "\x01\x02\x03\x04"
	logOpen   = "\x06\x07\x08\x09" // follows logMagic while a node has the file open
	logHeader = 8
	itemMagic = "bWLA"
	bigItem   = 65528 // items of at least this size have an MD5 digest before the term
)

// readLog calls each for every term in a disk_log file. After a corrupt item it continues with the next one.
func readLog(b []byte, each func(any)) error {
	if len(b) < logHeader || !bytes.HasPrefix(b, []byte(logMagic)) {
		return errors.New("not a disk_log file")
	}
	lost, budget := 0, 4*len(b) // budget bounds the bytes spent on failed decoding
	for b = b[logHeader:]; len(b) > 0; {
		body, rest := item(b)
		if t, err := term.Decode(body); err == nil {
			if term.At(t, 0) != term.Atom("log_header") {
				each(t)
			}
			b = rest
			continue
		}
		budget -= len(body)
		skip := bytes.Index(b[min(5, len(b)):], []byte(itemMagic)) + 1
		if skip == 0 || budget < 0 {
			skip = len(b)
		}
		lost, b = lost+skip, b[skip:]
	}
	if lost > 0 {
		return fmt.Errorf("%d bytes are corrupt or truncated", lost)
	}
	return nil
}

// item splits off the first item. body is nil if b does not start with a complete item.
func item(b []byte) (body, rest []byte) {
	if len(b) < 8 || string(b[4:8]) != itemMagic {
		return nil, nil
	}
	size, at := int64(binary.BigEndian.Uint32(b)), int64(8)
	if size >= bigItem {
		at += md5.Size
	}
	if at+size > int64(len(b)) {
		return nil, nil
	}
	return b[at : at+size], b[at+size:]
}
