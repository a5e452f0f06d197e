// Package textfile decodes text files in the encodings and with the line endings that editors and shells produce.
package textfile

import (
	"io"
	"strings"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// Decode returns the text of a file in UTF-8, or in UTF-16 with a byte order mark.
// CR LF and CR become LF. Bytes that are not valid UTF-8 are left unchanged.
func Decode(file []byte) string { return lineEnds.Replace(string(TrimBOM(file))) }

var lineEnds = strings.NewReplacer("\r\n", "\n", "\r", "\n")

// TrimBOM converts data that begins with a byte order mark to UTF-8 without that mark, and returns other data unchanged.
func TrimBOM(data []byte) []byte {
	text, _, _ := transform.Bytes(unicode.BOMOverride(transform.Nop), data) // never fails: invalid UTF-16 becomes U+FFFD
	return text
}

// SkipBOM is TrimBOM for a stream.
func SkipBOM(r io.Reader) io.Reader {
	return transform.NewReader(r, unicode.BOMOverride(transform.Nop))
}
