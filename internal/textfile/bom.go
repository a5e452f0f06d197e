package textfile

import (
	"bufio"
	"bytes"
	"io"
	"strings"
)

const utf8BOM = "\xef\xbb\xbf"

func hasBOM(b []byte) bool {
	return bytes.HasPrefix(b, []byte(utf8BOM)) || bytes.HasPrefix(b, []byte("\xff\xfe")) || bytes.HasPrefix(b, []byte("\xfe\xff"))
}

// TrimBOM decodes data that begins with a byte order mark, and returns other data unchanged.
func TrimBOM(data []byte) []byte {
	if !hasBOM(data) {
		return data
	}
	return []byte(Decode(data))
}

// SkipBOM is TrimBOM for a stream. A stream that has a byte order mark is read into memory,
// so the caller must limit its size.
func SkipBOM(r io.Reader) (io.Reader, error) {
	buffered := bufio.NewReaderSize(r, 16)
	head, err := buffered.Peek(len(utf8BOM))
	if err != nil && err != io.EOF {
		return nil, err
	}
	if !hasBOM(head) {
		return buffered, nil
	}
	data, err := io.ReadAll(buffered)
	return strings.NewReader(Decode(data)), err
}
