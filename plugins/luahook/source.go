package luahook

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"strings"
	"unicode/utf16"

	"github.com/lacewing-mqtt/lacewing/plugins/luahook/internal/sandbox"
)

const maxSource = 1 << 20

// compile reads and compiles the file at path. Errors refer to it as name.
func compile(name, path string) (*sandbox.Chunk, error) {
	info, err := os.Stat(path)
	switch {
	case err != nil:
		return nil, err
	case !info.Mode().IsRegular(): // reading a pipe could block forever
		return nil, fmt.Errorf("%s is not a regular file", name)
	case info.Size() > maxSource:
		return nil, fmt.Errorf("%s is larger than 1 MB", name)
	}
	raw, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	source, err := decode(raw)
	if err != nil {
		return nil, fmt.Errorf("%s %w", name, err)
	}
	return sandbox.Compile(name, source)
}

// decode converts UTF-16 to UTF-8 and removes a byte order mark. Any other encoding is left unchanged, because Lua
// strings are bytes.
func decode(raw []byte) (string, error) {
	text := string(raw)
	var order binary.ByteOrder
	switch {
	case len(raw) < 2:
	case text[:2] == "\xff\xfe" || raw[1] == 0:
		order = binary.LittleEndian
	case text[:2] == "\xfe\xff" || raw[0] == 0:
		order = binary.BigEndian
	case strings.HasPrefix(text, "\x1bL"):
		return "", errors.New("is compiled Lua bytecode: use the source file instead")
	}
	if order != nil {
		units := make([]uint16, len(raw)/2)
		for i := range units {
			units[i] = order.Uint16(raw[2*i:])
		}
		if text = string(utf16.Decode(units)); len(raw)%2 != 0 || strings.Contains(text, "\x00") {
			return "", errors.New("is neither UTF-8 nor UTF-16: save it as UTF-8")
		}
	}
	if text = strings.TrimLeft(text, "\ufeff"); strings.HasPrefix(text, "#") {
		text = "--" + text // comment out a shebang line
	}
	return text, nil
}
