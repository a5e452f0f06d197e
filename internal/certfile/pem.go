package certfile

import (
	"encoding/base64"
	"encoding/pem"
	"errors"
	"fmt"
	"strings"

	"github.com/lacewing-mqtt/lacewing/internal/lazyregexp"
	"github.com/lacewing-mqtt/lacewing/internal/textfile"
)

const beginMarker = "-----BEGIN "

var (
	marker      = lazyregexp.New(`-----(BEGIN|END) ([A-Z0-9 #]+)-----`)
	commentLine = lazyregexp.New(`(?m)^[ \t]*#.*$`)
	// bareBase64 matches the first line of an encoded DER sequence.
	bareBase64 = lazyregexp.New(`(^|[^A-Za-z0-9+/])M[A-Za-z0-9+/]{59}`)
)

// Blocks returns the PEM blocks of a file. It returns no blocks and no error for data that
// contains no PEM.
//
// Unlike [pem.Decode], it reports a damaged block, and binary or base64 data between the blocks,
// instead of skipping them. It accepts a byte order mark, UTF-16, any line ends, indentation, and
// blocks that share a line. Lines that begin with # are comments.
func Blocks(data []byte) ([]*pem.Block, error) {
	text := strings.ReplaceAll(textfile.Decode(data), `\n`, " ") // as copied from JSON
	text = commentLine().ReplaceAllString(text, "")
	if !strings.Contains(text, "-----BEGIN") && !strings.Contains(text, "-----END") {
		return nil, nil
	}
	if strings.Contains(text, "\x00\x00") { // some embedded tools end a file with a single zero byte
		return nil, errors.New("contains zero bytes: the file is damaged or was not written completely")
	}
	fail := func(offset int, format string, args ...any) error {
		return fmt.Errorf("line %d: %s", 1+strings.Count(text[:offset], "\n"), fmt.Sprintf(format, args...))
	}
	var blocks []*pem.Block
	done := 0 // where the previous block ends
	for markers := marker().FindAllStringSubmatchIndex(text, -1); len(markers) > 0; markers = markers[2:] {
		begin := markers[0]
		kind, before := text[begin[4]:begin[5]], text[done:begin[0]]
		if text[begin[2]:begin[3]] == "END" {
			return nil, fail(begin[0], "END %s has no matching BEGIN line", kind)
		}
		if at := strings.Index(before, "-----BEGIN"); at >= 0 {
			return nil, fail(done+at, "the BEGIN line is damaged")
		}
		// The text may be an attempt to disable the block, so the block must not be used.
		if strings.Trim(before[strings.LastIndexByte(before, '\n')+1:], " \t\"'\x00\ufeff") != "" {
			return nil, fail(begin[0], "unexpected text before BEGIN %s", kind)
		}
		if err := checkText(before); err != nil {
			return nil, fail(begin[0], "the text before BEGIN %s %v", kind, err)
		}
		if len(markers) < 2 || text[markers[1][0]:markers[1][1]] != "-----END "+kind+"-----" {
			return nil, fail(begin[0], "the %s block has no END line: the file is truncated", kind)
		}
		block, ok := decodeBlock(kind, text[begin[1]:markers[1][0]])
		if !ok {
			return nil, fail(begin[0], "the %s block is not valid base64: it is damaged or truncated", kind)
		}
		blocks, done = append(blocks, block), markers[1][1]
	}
	rest := strings.TrimSpace(text[done:])
	if strings.Contains(rest, "-----BEGIN") || rest != "" && strings.HasPrefix(beginMarker, rest) {
		return nil, fail(done+strings.Index(text[done:], "-"), "the BEGIN line is incomplete: the file is truncated")
	}
	if err := checkText(rest); err != nil {
		return nil, fail(done, "the text after the last PEM block %v", err)
	}
	return blocks, nil
}

// checkText returns an error if the text outside PEM blocks is more than an explanation, such as OpenSSL writes there.
func checkText(text string) error {
	// Zero bytes end C strings, and 0x1A ends a file that the copy command of Windows has joined.
	if strings.ContainsFunc(text, func(r rune) bool { return r < ' ' && !strings.ContainsRune("\x00\t\n\f\r\x1a", r) }) {
		return errors.New("contains binary data that is damaged or in an unsupported format")
	}
	if bareBase64().MatchString(commentLine().ReplaceAllString(text, "")) {
		return errors.New("contains base64 data without valid BEGIN and END lines")
	}
	return nil
}

// decodeBlock decodes the text between the BEGIN and END markers.
func decodeBlock(kind, body string) (*pem.Block, bool) {
	block := &pem.Block{Type: kind, Headers: map[string]string{}}
	var encoded strings.Builder
	for line := range strings.Lines(body) {
		if name, value, ok := strings.Cut(line, ":"); ok {
			block.Headers[strings.TrimSpace(name)] = strings.TrimSpace(value)
			continue
		}
		for word := range strings.FieldsSeq(line) {
			encoded.WriteString(word)
		}
	}
	var err error
	block.Bytes, err = base64.StdEncoding.DecodeString(encoded.String())
	return block, err == nil
}
