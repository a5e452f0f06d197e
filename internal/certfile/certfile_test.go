package certfile_test

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/binary"
	"encoding/pem"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode/utf16"

	"github.com/lacewing-mqtt/lacewing/internal/certfile"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// hierarchy is a root, two intermediates and a leaf.
type hierarchy struct{ root, upper, lower, leaf *testkit.Cert }

func newHierarchy(t testing.TB) (h hierarchy) {
	h.root = testkit.NewCA(t)
	h.upper = h.root.Issue(t, testkit.CATemplate("upper"))
	h.lower = h.upper.Issue(t, testkit.CATemplate("lower"))
	h.leaf = h.lower.Issue(t, testkit.LeafTemplate("leaf"))
	return h
}

func concat(certs ...*testkit.Cert) (text string) {
	for _, c := range certs {
		text += string(c.PEM())
	}
	return text
}

// first returns the first of the pairs, for files that have one.
func first(pairs []tls.Certificate, err error) (tls.Certificate, error) {
	if err != nil {
		return tls.Certificate{}, err
	}
	return pairs[0], nil
}

func loadPair(t *testing.T, cert, key, ca string) (tls.Certificate, error) {
	dir := t.TempDir()
	write := func(name, text string) string { return testkit.WriteFile(t, filepath.Join(dir, name), []byte(text)) }
	if ca != "" {
		ca = write("ca.pem", ca)
	}
	return first(certfile.LoadPairs(write("cert.pem", cert), write("key.pem", key), ca))
}

func wantChain(t *testing.T, pair tls.Certificate, want ...*testkit.Cert) {
	t.Helper()
	if !slices.EqualFunc(pair.Certificate, want, func(der []byte, c *testkit.Cert) bool { return bytes.Equal(der, c.Raw) }) {
		t.Errorf("got a chain of %d certificates, want these %d in order", len(pair.Certificate), len(want))
	}
}

func encodeUTF16(order binary.AppendByteOrder, text string) string {
	var out []byte
	for _, unit := range utf16.Encode([]rune(text)) {
		out = order.AppendUint16(out, unit)
	}
	return string(out)
}

func TestUntidyPEMLoadsLikeCleanPEM(t *testing.T) {
	h := newHierarchy(t)
	replace := func(old, new string) func(string) string {
		return func(s string) string { return strings.ReplaceAll(s, old, new) }
	}
	for name, change := range map[string]func(string) string{
		"byte order mark":       func(s string) string { return "\ufeff" + s },
		"a mark in each file":   replace("-----BEGIN", "\ufeff-----BEGIN"),
		"UTF-16 little-endian":  func(s string) string { return encodeUTF16(binary.LittleEndian, "\ufeff"+s) },
		"CR LF":                 replace("\n", "\r\n"),
		"CR":                    replace("\n", "\r"),
		"indented":              replace("\n", "\n \t"),
		"glued":                 replace("-----\n-----", "----------"),
		"one line":              replace("\n", " "),
		"escaped line ends":     replace("\n", `\n`),
		"openssl attributes":    replace("-----BEGIN", "Bag Attributes\n    localKeyID: 01\nsubject=CN = x\n-----BEGIN"),
		"terminating zero byte": func(s string) string { return s + "\x00" },
	} {
		t.Run(name, func(t *testing.T) {
			pair, err := loadPair(t, change(concat(h.leaf, h.lower)), change(string(h.leaf.KeyPEM())), change(concat(h.root, h.upper)))
			testkit.Must(t, err)
			wantChain(t, pair, h.leaf, h.lower, h.upper)
		})
	}
}

func TestChainIsOrderedAndCompleted(t *testing.T) {
	h, other := newHierarchy(t), newHierarchy(t)
	key := string(h.leaf.KeyPEM())
	block, _ := pem.Decode([]byte(key))
	full := []*testkit.Cert{h.leaf, h.lower, h.upper}
	old := testkit.CATemplate("expired")
	old.NotBefore, old.NotAfter = time.Now().Add(-2*time.Hour), time.Now().Add(-time.Hour)
	expired := h.root.Issue(t, old)
	orphan := expired.Issue(t, testkit.LeafTemplate("orphan"))
	for name, c := range map[string]struct {
		cert, key, ca string
		want          []*testkit.Cert
	}{
		"reversed":                 {concat(h.upper, h.lower, h.leaf), key, "", full},
		"leaf twice":               {concat(h.leaf, h.leaf, h.lower, h.upper), key, "", full},
		"chain in the CA file":     {concat(h.leaf), key, concat(h.root, h.upper, h.lower), full},
		"same names, other keys":   {concat(h.leaf), key, concat(other.lower, other.upper), full[:1]},
		"expired intermediate":     {concat(orphan), string(orphan.KeyPEM()), concat(expired), []*testkit.Cert{orphan}},
		"off-path certificate":     {concat(h.leaf, other.upper, h.lower), key, "", []*testkit.Cert{h.leaf, h.lower, other.upper}},
		"key in the same file":     {key + concat(full...), key + concat(full...), "", full},
		"DER":                      {string(h.leaf.Raw), string(block.Bytes), string(h.lower.Raw) + string(h.upper.Raw), full},
		"PEM and DER mixed":        {string(h.lower.Raw) + "\r\n" + concat(h.leaf) + string(h.upper.Raw) + "\n", concat(h.leaf) + string(block.Bytes), "", full},
		"commented-out CA ignored": {concat(h.leaf), key, concat(h.root) + "# " + strings.ReplaceAll(concat(h.lower), "\n", "\n# "), full[:1]},
	} {
		t.Run(name, func(t *testing.T) {
			pair, err := loadPair(t, c.cert, c.key, c.ca)
			testkit.Must(t, err)
			wantChain(t, pair, c.want...)
		})
	}
}

func TestEachCertificateGetsItsOwnKeyAndChain(t *testing.T) {
	a, b := newHierarchy(t), newHierarchy(t)
	pairs, err := certfile.ParsePairs([]byte(concat(b.lower, a.leaf, a.lower, b.leaf, b.upper)), append(b.leaf.KeyPEM(), a.leaf.KeyPEM()...))
	if err != nil || len(pairs) != 2 || !a.leaf.Key.Equal(pairs[0].PrivateKey) || !b.leaf.Key.Equal(pairs[1].PrivateKey) {
		t.Fatalf("got %d pairs and %v, want two with their keys", len(pairs), err)
	}
	wantChain(t, pairs[0], a.leaf, a.lower)
	wantChain(t, pairs[1], b.leaf, b.lower, b.upper)
}

// Wherever the file is cut, it either loads completely, fails to load, or fails as a replacement.
func TestTruncatedChainNeverReplacesAGoodOne(t *testing.T) {
	h := newHierarchy(t)
	text := []byte(concat(h.leaf, h.lower, h.upper))
	key := h.leaf.KeyPEM()
	good, err := first(certfile.ParsePairs(text, key))
	testkit.Must(t, err)
	for n := range len(text) - 1 {
		pair, err := first(certfile.ParsePairs(text[:n], key))
		if err != nil {
			continue
		}
		if !bytes.HasSuffix(bytes.TrimSpace(text[:n]), []byte("END CERTIFICATE-----")) {
			t.Errorf("a file that ends with %q loads", text[n-20:n])
		}
		if certfile.CheckReplacement(good, pair) == nil {
			t.Errorf("the first %d of %d bytes replace the whole chain", n, len(text))
		}
	}
}

func TestRenewalMayChangeTheChain(t *testing.T) {
	h := newHierarchy(t)
	parse := func(certs ...*testkit.Cert) tls.Certificate {
		pair, err := first(certfile.ParsePairs([]byte(concat(certs...)), certs[0].KeyPEM()))
		testkit.Must(t, err)
		return pair
	}
	current, renewed := parse(h.leaf, h.lower, h.upper, h.root), h.lower.Issue(t, testkit.LeafTemplate("renewed"))
	for name, c := range map[string]struct {
		next tls.Certificate
		ok   bool
	}{
		"root left out":             {parse(h.leaf, h.lower, h.upper), true},
		"renewed, shorter chain":    {parse(renewed, h.lower), true},
		"issued by another CA":      {parse(testkit.NewCA(t).Issue(t, testkit.LeafTemplate("other"))), true},
		"renewed, issuer is absent": {parse(renewed), false},
	} {
		if err := certfile.CheckReplacement(current, c.next); (err == nil) != c.ok {
			t.Errorf("%s: got %v, want accepted = %v", name, err, c.ok)
		}
	}
}

func TestErrorsNameFileAndCause(t *testing.T) {
	h := newHierarchy(t)
	cert, key, issuer := concat(h.leaf), string(h.leaf.KeyPEM()), concat(h.lower)
	block := func(kind string, headers map[string]string, der []byte) string {
		return string(pem.EncodeToMemory(&pem.Block{Type: kind, Headers: headers, Bytes: der}))
	}
	for name, c := range map[string]struct{ cert, key, ca, want string }{
		"empty":              {"\n", key, "", "cert.pem: it is empty"},
		"text":               {"hello", key, "", "cert.pem: it contains no certificate in PEM or DER format"},
		"swapped":            {key, cert, "", "cert.pem: it contains no certificate, only: PRIVATE KEY"},
		"no key":             {cert, cert, "", "key.pem: it contains no private key, only: CERTIFICATE"},
		"wrong key":          {cert, string(h.root.KeyPEM()), "", "key.pem: the private key does not match"},
		"truncated CA file":  {cert, key, issuer[:200], "ca.pem: line 1: the CERTIFICATE block has no END line"},
		"lines missing":      {cert + block("CERTIFICATE", nil, h.lower.Raw[:96]), key, "", "PEM block 2 is damaged"},
		"bad base64":         {cert + strings.Replace(issuer, "\nM", "\n!", 1), key, "", "not valid base64"},
		"zero-filled":        {cert + "\x00\x00\x00\x00", key, "", "zero bytes"},
		"disabled block":     {cert, key, concat(h.root) + "off" + issuer, "unexpected text before BEGIN"},
		"no BEGIN":           {cert + "#" + issuer, key, "", "has no matching BEGIN"},
		"truncated DER":      {string(h.leaf.Raw[:100]), key, "", "looks like DER"},
		"encrypted PKCS#8":   {cert, block("ENCRYPTED PRIVATE KEY", nil, []byte{1}), "", "key.pem: the private key is encrypted"},
		"encrypted PKCS#1":   {cert, block("RSA PRIVATE KEY", map[string]string{"Proc-Type": "4,ENCRYPTED"}, []byte{1}), "", "is encrypted"},
		"OpenSSH":            {cert, block("OPENSSH PRIVATE KEY", nil, []byte{1}), "", "OpenSSH"},
		"truncated DER last": {cert, key, issuer + string(h.root.Raw[:100]), "ca.pem: the part at byte"},
		"binary data last":   {cert, key, issuer + string(h.root.Raw[len(h.root.Raw)-60:]) + "\x01", "ca.pem: "},
		"typographic dashes": {cert, key, issuer + strings.ReplaceAll(concat(h.root), "-----", "\u2014\u2013"), "base64 data without valid BEGIN"},
		"PKCS#7 beside PEM":  {cert, key, issuer + block("PKCS7", nil, []byte{1}), "PEM block 2: it is a PKCS#7 bundle"},
		"trust settings":     {cert, key, issuer + block("TRUSTED CERTIFICATE", nil, h.root.Raw), "PEM block 2: it is a certificate with OpenSSL's trust"},
		"unknown type":       {cert, key, issuer + block("CERT", nil, h.root.Raw), `unknown type "CERT"`},
		"second key alone":   {cert, key + string(h.root.KeyPEM()), "", "private key 2 of 2 matches no certificate"},
		"second leaf alone":  {cert + concat(h.lower.Issue(t, testkit.LeafTemplate("second"))), key, "", `"CN=second" has no private key`},
		"Java keystore":      {"\xfe\xed\xfe\xed\x00\x00\x00\x02", key, "", "Java keystore"},
	} {
		t.Run(name, func(t *testing.T) {
			if _, err := loadPair(t, c.cert, c.key, c.ca); err == nil || !strings.Contains(err.Error(), c.want) {
				t.Errorf("got %v, want an error with %q", err, c.want)
			}
		})
	}
}

func TestUnsupportedAuthorityDoesNotSpoilTheBundle(t *testing.T) {
	ca := testkit.NewCA(t)
	p256, unknown := []byte("\x2a\x86\x48\xce\x3d\x03\x01\x07"), []byte("\x2a\x86\x48\xce\x3d\x03\x01\x7f")
	odd := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: bytes.Replace(ca.Raw, p256, unknown, 1)})
	if _, err := certfile.ParseCertificates(odd); err == nil || !strings.Contains(err.Error(), "not supported") {
		t.Errorf("alone: got %v, want it named as not supported", err)
	}
	certs, err := certfile.ParseCertificates(append(odd, ca.PEM()...))
	if err != nil || !slices.EqualFunc(certs, []*x509.Certificate{ca.Certificate}, (*x509.Certificate).Equal) {
		t.Errorf("got %d certificates and %v, want the supported one", len(certs), err)
	}
}

func FuzzBlocks(f *testing.F) {
	h := newHierarchy(f)
	f.Add([]byte(concat(h.leaf, h.lower) + string(h.leaf.KeyPEM())))
	f.Add([]byte("-----BEGIN A-----\nx: y\nAAAA-----END A----------BEG"))
	f.Add(h.leaf.Raw)
	f.Fuzz(func(t *testing.T, data []byte) {
		_, _ = certfile.ParsePairs(data, data) // must not panic
		blocks, _ := certfile.Blocks(data)
		for _, b := range blocks {
			again, err := certfile.Blocks(pem.EncodeToMemory(&pem.Block{Type: b.Type, Bytes: b.Bytes}))
			if err != nil || len(again) != 1 || !bytes.Equal(again[0].Bytes, b.Bytes) {
				t.Errorf("a %s block does not survive encoding: %v", b.Type, err)
			}
		}
	})
}
