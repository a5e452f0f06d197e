// Package textfile decodes text files in the encodings and with the line endings that editors and shells produce.
package textfile

import (
	"encoding/binary"
	"strings"
	"unicode/utf16"
)

// Decode returns the text of a file in UTF-8 or UTF-16, with or without a byte order mark.
// CR LF and CR become LF. Bytes that are not valid UTF-8 are left unchanged.
func Decode(file []byte) string {
	text := string(file)
	switch {
	case strings.HasPrefix(text, "\xef\xbb\xbf"):
		text = text[3:]
	case strings.HasPrefix(text, "\xff\xfe"):
		text = decodeUTF16(file[2:], binary.LittleEndian)
	case strings.HasPrefix(text, "\xfe\xff"):
		text = decodeUTF16(file[2:], binary.BigEndian)
	case len(file) > 1 && file[0] != 0 && file[1] == 0:
		text = decodeUTF16(file, binary.LittleEndian)
	case len(file) > 1 && file[0] == 0 && file[1] != 0:
		text = decodeUTF16(file, binary.BigEndian)
	}
	return lineEnds.Replace(text)
}

var lineEnds = strings.NewReplacer("\r\n", "\n", "\r", "\n")

// decodeUTF16 ignores an odd last byte.
func decodeUTF16(b []byte, order binary.ByteOrder) string {
	units := make([]uint16, len(b)/2)
	for i := range units {
		units[i] = order.Uint16(b[2*i:])
	}
	return string(utf16.Decode(units))
}
