package rulesql

import (
	"bytes"
	"compress/flate"
	"compress/gzip"
	"compress/zlib"
	"crypto/md5"
	"crypto/sha1"
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"hash"
	"io"
	"math"
	"strings"
	"sync"
	"unicode/utf16"

	"github.com/lacewing-mqtt/lacewing/internal/cborwire"
)

var binaryFunctions = map[string]*function{
	"md5": digest(md5.New), "sha": digest(sha1.New), "sha256": digest(sha256.New),

	"base64_encode": fn(1, 3, func(a args) Value { return StringValue(a.base64().EncodeToString([]byte(a.str(0)))) }),
	"base64_decode": fn(1, 3, func(a args) Value { return a.bytes(a.base64().DecodeString(a.str(0))) }),

	"bin2hexstr":           fn(1, 2, func(a args) Value { return StringValue(fmt.Sprintf("%s%X", a.hexPrefix(), a.str(0))) }),
	"sqlserver_bin2hexstr": fn(1, 1, func(a args) Value { return StringValue(fmt.Sprintf("0x%X", a.str(0))) }),
	"hexstr2bin": fn(1, 2, func(a args) Value {
		digits, found := strings.CutPrefix(a.str(0), a.hexPrefix())
		if !found {
			a.failf("argument 1 does not begin with %s", excerpt(a.hexPrefix()))
		}
		return a.bytes(hex.DecodeString(digits))
	}),

	"str_utf8": fn(1, 1, func(a args) Value { return StringValue(a.formatUTF8()) }),
	"str_utf16_le": fn(1, 1, func(a args) Value {
		return a.bytes(binary.Append(nil, binary.LittleEndian, utf16.Encode([]rune(a.formatUTF8()))))
	}),

	"gzip":         compression(func() compressor { return gzip.NewWriter(nil) }),
	"zip_compress": compression(func() compressor { return zlib.NewWriter(nil) }),
	"zip": compression(func() compressor {
		w, _ := flate.NewWriter(nil, flate.DefaultCompression) // fails only for an invalid level
		return w
	}),
	"gunzip":         decompression(readGzip),
	"zip_uncompress": decompression(readZlib),
	"unzip":          decompression(func(r io.Reader) (io.Reader, error) { return flate.NewReader(r), nil }),

	"subbits": cheap(2, 6, subbits),
}

func digest(newHash func() hash.Hash) *function {
	return fn(1, 1, func(a args) Value {
		h := newHash()
		h.Write([]byte(a.str(0))) // never fails
		return StringValue(hex.EncodeToString(h.Sum(nil)))
	})
}

// bytes returns the result of a conversion that may have failed.
func (a args) bytes(b []byte, err error) Value {
	a.check(err)
	return StringValue(string(b))
}

// base64 returns the encoding that the options after the first argument select.
func (a args) base64() *base64.Encoding {
	urlSafe, unpadded := false, false
	for i := 1; a.has(i); i++ {
		if a.option(i, "urlsafe", "no_padding") == "urlsafe" {
			urlSafe = true
		} else {
			unpadded = true
		}
	}
	switch {
	case urlSafe && unpadded:
		return base64.RawURLEncoding
	case urlSafe:
		return base64.URLEncoding
	case unpadded:
		return base64.RawStdEncoding
	}
	return base64.StdEncoding
}

func (a args) hexPrefix() string {
	if !a.has(1) {
		return ""
	}
	return a.str(1)
}

// formatUTF8 returns the first argument as text, which must be UTF-8.
func (a args) formatUTF8() string {
	text := a.format(a.v[0])
	a.check(StringValue(text).CheckText("the argument"))
	return text
}

type compressor interface {
	io.WriteCloser
	Reset(io.Writer)
}

// codecCost is the work of preparing the tables of a compressor or a decompressor.
const codecCost = 16 << 10

func compression(newWriter func() compressor) *function {
	pool := sync.Pool{New: func() any { return newWriter() }}
	return fn(1, 1, func(a args) Value {
		a.e.spend(codecCost + 4*len(a.str(0)))
		w := pool.Get().(compressor)
		defer pool.Put(w)
		var out bytes.Buffer
		w.Reset(&out)
		_, err := io.WriteString(w, a.str(0))
		a.check(err)
		a.check(w.Close())
		return StringValue(out.String())
	})
}

// MaxDecompressed is the maximum size of the result of a decompression, in bytes.
const MaxDecompressed = 8 << 20

func decompression(newReader func(io.Reader) (io.Reader, error)) *function {
	return fn(1, 1, func(a args) Value { return StringValue(a.decompress(a.str(0), newReader)) })
}

// decompress returns decompressed data, whose size the caller must count as work.
func (a args) decompress(data string, newReader func(io.Reader) (io.Reader, error)) string {
	a.e.spend(codecCost)
	r, err := newReader(strings.NewReader(data))
	a.check(err)
	var out strings.Builder
	n, err := io.Copy(&out, io.LimitReader(r, int64(min(a.e.work, MaxDecompressed))+1))
	a.check(err)
	if n > MaxDecompressed {
		a.failf("the result is larger than %d MB", MaxDecompressed>>20)
	}
	return out.String()
}

func readGzip(r io.Reader) (io.Reader, error) { return gzip.NewReader(r) }
func readZlib(r io.Reader) (io.Reader, error) { return zlib.NewReader(r) }

func subbits(a args) Value {
	data, start, length := a.str(0), 0, a.count(1, 0)
	if a.has(2) {
		start, length = a.count(1, 1)-1, a.count(2, 0)
	}
	kind, signed, little := a.option(3, "integer", "float", "bits"), a.option(4, "unsigned", "signed") == "signed", a.option(5, "big", "little") == "little"
	// The first half of a number is not a shorter number. EMQX reads the bits that exist, except for a float.
	isShort, readsLikeEMQX := length > 8*len(data)-start, a.e.UndefinedAsText && kind != "float"
	if start >= 8*len(data) || isShort && !readsLikeEMQX {
		return Value{}
	}
	length = min(length, 8*len(data)-start)
	if kind == "bits" {
		if length%8 != 0 {
			a.failf("the type bits needs a whole number of bytes")
		}
		a.e.spend(length)
		out := make([]byte, length/8)
		for i := range out {
			out[i] = byte(readBits(data, start+8*i, 8))
		}
		return StringValue(string(out))
	}
	a.checkRange(length <= 64)
	bits := readBits(data, start, length)
	if little { // whole bytes come first, and any remaining bits are the most significant
		bits = 0
		for i := 0; i < length; i += 8 {
			bits |= readBits(data, start+i, min(8, length-i)) << i
		}
	}
	switch {
	case kind == "float":
		if f := floatFromBits(a, bits, length); !math.IsNaN(f) && !math.IsInf(f, 0) {
			return FloatValue(f)
		}
		return Value{}
	case signed:
		return IntValue(int64(bits<<(64-length)) >> (64 - length))
	}
	a.checkRange(bits <= math.MaxInt64)
	return IntValue(int64(bits))
}

// readBits reads at most 64 bits, the most significant first.
func readBits(data string, start, length int) (bits uint64) {
	for i := start; i < start+length; i++ {
		bits = bits<<1 | uint64(data[i/8]>>(7-i%8)&1)
	}
	return bits
}

func floatFromBits(a args, bits uint64, length int) float64 {
	switch length {
	case 64:
		return math.Float64frombits(bits)
	case 32:
		return float64(math.Float32frombits(uint32(bits)))
	case 16:
	default:
		a.failf("a float has 16, 32 or 64 bits, not %d", length)
	}
	return cborwire.HalfFloat(uint16(bits))
}
