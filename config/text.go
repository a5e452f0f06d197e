package config

import (
	"encoding/binary"
	"errors"
	"strings"
	"unicode/utf16"
)

// Text returns what a file says, however it was saved: as UTF-8 or UTF-16, with or
// without a byte order mark, with LF, CR LF or CR at the ends of its lines. What
// comes out has LF alone. Bytes that are not UTF-8 stay as they are.
func Text(file []byte) (string, error) {
	text := string(file)
	switch {
	case strings.HasPrefix(text, "\xef\xbb\xbf"):
		text = text[3:]
	case strings.HasPrefix(text, "\xff\xfe"):
		text = wide(file[2:], binary.LittleEndian)
	case strings.HasPrefix(text, "\xfe\xff"):
		text = wide(file[2:], binary.BigEndian)
	case len(file) > 1 && file[0] != 0 && file[1] == 0:
		text = wide(file, binary.LittleEndian)
	case len(file) > 1 && file[0] == 0 && file[1] != 0:
		text = wide(file, binary.BigEndian)
	}
	if strings.ContainsRune(text, 0) {
		return "", errors.New("holds zero bytes, so it is no text file")
	}
	return lineEnds.Replace(text), nil
}

var lineEnds = strings.NewReplacer("\r\n", "\n", "\r", "\n")

// wide reads UTF-16. An odd last byte is left out.
func wide(b []byte, order binary.ByteOrder) string {
	units := make([]uint16, len(b)/2)
	for i := range units {
		units[i] = order.Uint16(b[2*i:])
	}
	return string(utf16.Decode(units))
}
