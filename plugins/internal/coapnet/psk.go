package coapnet

import (
	"encoding/hex"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/lacewing-mqtt/lacewing/config"
)

// maxKeyFile is the maximum size of a PSK file in bytes, enough for about a million keys.
const maxKeyFile = 64 << 20

// keyFile is a file of pre-shared keys.
type keyFile struct {
	name string
	log  *slog.Logger
	keys atomic.Pointer[map[string][]byte]

	mu   sync.Mutex
	seen os.FileInfo // the file's state when it was last read; guarded by mu
}

// load reads the file if it has changed. After an error, the previous keys stay in use.
func (f *keyFile) load() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	now, err := os.Stat(f.name)
	if f.seen != nil && (err != nil || now.Size() == f.seen.Size() && now.ModTime().Equal(f.seen.ModTime())) {
		return nil
	}
	if err != nil {
		return err
	}
	f.seen = now
	if now.Size() > maxKeyFile {
		return fmt.Errorf("%s is larger than %d MB", f.name, maxKeyFile>>20)
	}
	file, err := os.ReadFile(f.name)
	if err != nil {
		return err
	}
	keys, err := parseKeys(file)
	if err != nil {
		return fmt.Errorf("%s: %w", f.name, err)
	}
	f.keys.Store(&keys)
	return nil
}

// key returns the pre-shared key of an identity.
func (f *keyFile) key(identity []byte) ([]byte, error) {
	if err := f.load(); err != nil {
		f.log.Error("cannot reload the PSK file: the previous keys stay in use", "err", err)
	}
	if key := (*f.keys.Load())[string(identity)]; key != nil {
		return key, nil
	}
	return nil, errors.New("unknown PSK identity")
}

// HasKey reports whether there is a pre-shared key for an identity.
func (e *Endpoint) HasKey(identity string) bool {
	if e.secure.keys == nil {
		return false
	}
	_, err := e.secure.keys.key([]byte(identity))
	return err == nil
}

// parseKeys parses lines of IDENTITY:KEY. It splits at the last colon, because identities such as urn:imei:1 contain
// colons. Errors never include a key.
func parseKeys(file []byte) (map[string][]byte, error) {
	text, err := config.Text(file)
	if err != nil {
		return nil, err
	}
	keys := map[string][]byte{}
	for i, line := range strings.Split(text, "\n") {
		if line = strings.TrimSpace(line); line == "" || line[0] == '#' {
			continue
		}
		identity, written, _ := strings.CutLast(line, ":")
		identity, written = strings.TrimSpace(identity), strings.TrimSpace(written)
		key := []byte(written)
		if digits, ok := strings.CutPrefix(strings.ToLower(written), "0x"); ok {
			if key, err = hex.DecodeString(digits); err != nil {
				return nil, fmt.Errorf("line %d: a key that begins with 0x must consist of pairs of hexadecimal digits", i+1)
			}
		}
		if identity == "" || len(key) == 0 {
			return nil, fmt.Errorf("line %d must have the form IDENTITY:KEY", i+1)
		}
		if keys[identity] != nil {
			return nil, fmt.Errorf("line %d: duplicate identity %q", i+1, identity)
		}
		keys[identity] = key
	}
	return keys, nil
}
