package luahook

import (
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/lacewing-mqtt/lacewing/internal/textfile"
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
	if strings.TrimSpace(source) == "" { // more often a failed copy than an intent
		return nil, fmt.Errorf("%s is empty", name)
	}
	return sandbox.Compile(name, source)
}

// decode converts UTF-16 to UTF-8 and removes a byte order mark. Any other encoding is left unchanged, because Lua
// strings are bytes.
func decode(raw []byte) (string, error) {
	text := textfile.Decode(raw)
	switch {
	case strings.HasPrefix(text, "\x1bL"):
		return "", errors.New("is compiled Lua bytecode: use the source file instead")
	case strings.Contains(text[:min(len(text), 2)], "\x00"): // a string may contain zero bytes
		return "", errors.New("is neither UTF-8 nor UTF-16 with a byte order mark: save it as UTF-8")
	}
	if text = strings.TrimLeft(text, "\ufeff"); strings.HasPrefix(text, "#") {
		text = "--" + text // comment out a shebang line
	}
	return text, nil
}
