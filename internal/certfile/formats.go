package certfile

import (
	"bytes"
	"encoding/asn1"
	"encoding/pem"
	"errors"
	"fmt"
	"slices"
	"strings"
)

var (
	errEncrypted = errors.New("the private key is encrypted; remove the passphrase with: openssl pkey -in FILE -out key.pem")
	errPKCS12    = errors.New("it is a PKCS#12 archive; convert it to PEM with: openssl pkcs12 -in FILE -nodes -out server.pem")
	errPKCS7     = errors.New("it is a PKCS#7 bundle; convert it to PEM with: openssl pkcs7 -print_certs -in FILE -out chain.pem (add -inform DER for a binary file)")
	errKeystore  = errors.New("it is a Java keystore; export it to PKCS#12 with keytool -importkeystore, then convert it to PEM with openssl pkcs12")
)

// The DER encodings of the object identifiers 1.2.840.113549.1.N, without tag and length.
const (
	oidPKCS5  = "\x2a\x86\x48\x86\xf7\x0d\x01\x05"
	oidPKCS7  = "\x2a\x86\x48\x86\xf7\x0d\x01\x07"
	oidPKCS12 = "\x2a\x86\x48\x86\xf7\x0d\x01\x0c"
)

// isSequence reports whether der is exactly one complete ASN.1 sequence.
func isSequence(der []byte) bool {
	var v asn1.RawValue
	rest, err := asn1.Unmarshal(der, &v)
	return err == nil && len(rest) == 0 && v.Tag == asn1.TagSequence
}

// explainBinary says why data without PEM blocks could not be read as DER. It looks at
// the first bytes only, because PKCS#7 and PKCS#12 files may use BER, which encoding/asn1 rejects.
func explainBinary(data []byte, wanted string) error {
	head := string(data[:min(len(data), 24)])
	switch {
	case len(bytes.TrimSpace(data)) == 0:
		return errors.New("it is empty")
	case head[0] != 0x30:
		return fmt.Errorf("it contains no %s in PEM or DER format", wanted)
	case strings.Contains(head, "\x02\x01\x03\x30") && strings.Contains(head, oidPKCS7):
		return errPKCS12
	case strings.Contains(head, oidPKCS7):
		return errPKCS7
	case strings.Contains(head, oidPKCS5), strings.Contains(head, oidPKCS12):
		return errEncrypted
	}
	return fmt.Errorf("it looks like DER but contains no %s, or is truncated", wanted)
}

// explainBlocks says what a file contains instead of what is wanted.
func explainBlocks(blocks []*pem.Block, wanted string) error {
	var kinds []string
	for _, b := range blocks {
		kinds = append(kinds, b.Type)
	}
	slices.Sort(kinds)
	return fmt.Errorf("it contains no %s, only: %s", wanted, strings.Join(slices.Compact(kinds), ", "))
}
