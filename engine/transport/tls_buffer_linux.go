package transport

import (
	"bytes"
	"crypto/tls"
	"reflect"
	"unsafe"
)

// crypto/tls keeps a buffer for the largest record that it has read, and has no method that releases it. This file uses its unexported fields
// to let the connections of an event loop decrypt in one shared buffer. If a release of Go changes the fields, it does nothing, and
// TestTLSConnectionsShareRecordBuffer fails.
//
// No client may read another's data, which two rules ensure. A connection gets the shared buffer empty, so it reads only what it has put
// there. It keeps no reference to that buffer after releaseBuffers, so nothing that it has yet to read can be overwritten.

var (
	rawInputOffset, hasRawInput = tlsField[bytes.Buffer]("rawInput") // the records that have not been decrypted
	inputOffset, hasInputField  = tlsField[bytes.Reader]("input")    // unread plaintext, in the memory of rawInput
	handOffset, hasHandField    = tlsField[bytes.Buffer]("hand")     // handshake messages
)

// recordBufferSize lets a bytes.Buffer make room for a whole record by moving its content, which needs twice the size of that record.
const recordBufferSize = 40 << 10

// tlsField returns the offset of a field of tls.Conn, and whether it exists with the type T.
func tlsField[T any](name string) (offset uintptr, ok bool) {
	f, ok := reflect.TypeFor[tls.Conn]().FieldByName(name)
	return f.Offset, ok && len(f.Index) == 1 && f.Type == reflect.TypeFor[T]()
}

// buffers returns the two fields, or nil. Only the goroutine that calls Read may use them.
func (c *tlsConn) buffers() (records *bytes.Buffer, plaintext *bytes.Reader) {
	if !hasRawInput || !hasInputField {
		return nil, nil
	}
	conn := unsafe.Pointer(c.Conn)
	return (*bytes.Buffer)(unsafe.Add(conn, rawInputOffset)), (*bytes.Reader)(unsafe.Add(conn, inputOffset))
}

// borrowBuffer makes c decrypt in shared until releaseBuffers, and reports whether it does. A connection in the middle of a record
// continues in its own buffer, so that a record in many pieces is not copied for each of them.
func (c *tlsConn) borrowBuffer(shared []byte) (isBorrowed bool) {
	records, _ := c.buffers()
	if records == nil || records.Len() > 0 {
		return false
	}
	*records = *bytes.NewBuffer(shared[:0])
	return true
}

// releaseBuffers leaves c with no memory but that of its unread input. If copyRecords is set, which it must be after c has borrowed a buffer,
// unread records move to a buffer of their own size.
func (c *tlsConn) releaseBuffers(copyRecords bool) {
	records, plaintext := c.buffers()
	if records == nil {
		return
	}
	var unread []byte
	if plaintext.Len() > 0 { // after a warning alert, Read may decrypt a record ahead
		unread = make([]byte, plaintext.Len())
		_, _ = plaintext.Read(unread) // it has that many bytes
	}
	plaintext.Reset(unread)
	if records.Len() == 0 {
		*records = bytes.Buffer{}
	} else if copyRecords {
		*records = *bytes.NewBuffer(bytes.Clone(records.Bytes()))
	}
	if hand := (*bytes.Buffer)(unsafe.Add(unsafe.Pointer(c.Conn), handOffset)); hasHandField && hand.Len() == 0 {
		*hand = bytes.Buffer{}
	}
}

// readLimit adapts the engine's limit on a read. If that is small, the read ends with the record that has begun, because the start of the next
// record would be of no use during a pause.
func (c *tlsConn) readLimit(limit int) int {
	const headerSize = 5
	records, _ := c.buffers()
	if limit >= maxRecordSize || records == nil || records.Len() < headerSize || len(c.wire.in) > 0 {
		return limit
	}
	header := records.Bytes()
	if missing := headerSize + int(header[3])<<8 + int(header[4]) - records.Len(); missing > 0 {
		return missing
	}
	return limit
}
