package transport

import (
	"bytes"
	"crypto/tls"
	"reflect"
	"unsafe"
)

// crypto/tls keeps a buffer for the largest record that it has read, and has no method that releases it. A paused client would thus keep its
// last record twice: there, and in its backlog. This file uses two unexported fields instead. If a release of Go changes them, it does
// nothing, and TestPausedTLSClientKeepsNoRecordBuffer fails.

var (
	rawInputOffset, hasRawInput = tlsField[bytes.Buffer]("rawInput") // the records that have not been decrypted
	inputOffset, hasInputField  = tlsField[bytes.Reader]("input")    // unread plaintext, in the memory of rawInput
)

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

// shrink reduces the buffer for records to its unread bytes.
func (c *tlsConn) shrink() {
	const negligible = 2 << 10
	if records, plaintext := c.buffers(); records != nil && plaintext.Len() == 0 && records.Cap()-records.Len() > negligible {
		*records = *bytes.NewBuffer(append([]byte(nil), records.Bytes()...))
		plaintext.Reset(nil)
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
