package config

import (
	"errors"
	"strings"

	"github.com/lacewing-mqtt/lacewing/internal/textfile"
)

// Text returns the text of a file that was saved as UTF-8, or as UTF-16 with a byte order mark. Line ends become LF. Bytes
// that are not valid UTF-8 are left unchanged. Files that were concatenated can have further marks at the start of lines,
// which are removed too.
func Text(file []byte) (string, error) {
	text := textfile.Decode(file)
	if strings.ContainsRune(text, 0) {
		return "", errors.New("not a text file: it contains zero bytes; save it as UTF-8")
	}
	return strings.ReplaceAll(text, "\n\ufeff", "\n"), nil
}
