package certfile

import (
	"bytes"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"strings"

	"golang.org/x/crypto/cryptobyte"
	der "golang.org/x/crypto/cryptobyte/asn1"
)

// The PEM types that this package reads. The types of all private keys end in typeKey.
const (
	typeCertificate = "CERTIFICATE"
	typeCRL         = "X509 CRL"
	typeKey         = "PRIVATE KEY"
)

// parts splits a file into its PEM blocks and DER structures, which may be mixed, as after cat. A DER structure gets the
// type that it would have in PEM. Every byte of the file belongs to a part or to explanatory text, or else there is an
// error. wanted names what the caller looks for.
func parts(data []byte, wanted string) (all []*pem.Block, err error) {
	if bytes.HasPrefix(data, []byte("\xfe\xed\xfe\xed")) {
		return nil, errKeystore
	}
	for at := 0; at < len(data); {
		end := at + indexDER(data[at:])
		blocks, err := Blocks(data[at:end])
		if err == nil && len(blocks) == 0 && end-at < len(data) {
			err = checkText(string(data[at:end]))
		}
		switch {
		case err != nil && at > 0:
			return nil, fmt.Errorf("after the DER data that ends at byte %d: %w", at, err)
		case err != nil:
			return nil, err
		}
		all = append(all, blocks...)
		if end == len(data) {
			break
		}
		block := readDER(data[end:])
		switch {
		case block == nil && end > 0:
			return nil, fmt.Errorf("the part at byte %d: %w", end, explainBinary(data[end:], wanted))
		case block == nil:
			return nil, explainBinary(data, wanted)
		}
		all, at = append(all, block), end+len(block.Bytes)
	}
	if len(all) == 0 {
		return nil, explainBinary(data, wanted)
	}
	for i, b := range all {
		if b.Type == "X509 CERTIFICATE" { // the label that early versions of OpenSSL wrote
			b.Type = typeCertificate
		}
		if err := checkType(b.Type); err != nil {
			return nil, fmt.Errorf("PEM block %d: %w", i+1, err)
		}
	}
	return all, nil
}

// checkType returns an error for a PEM type that may hold certificates or CRLs in a form that this package cannot read.
func checkType(kind string) error {
	for _, known := range []string{typeKey, "PUBLIC KEY", " PARAMETERS", "CERTIFICATE REQUEST"} {
		if strings.HasSuffix(kind, known) {
			return nil
		}
	}
	switch kind {
	case typeCertificate, typeCRL:
		return nil
	case "PKCS7":
		return errPKCS7
	case "TRUSTED CERTIFICATE":
		return errors.New("it is a certificate with OpenSSL's trust settings; convert it with: openssl x509 -in FILE -out cert.pem")
	}
	return fmt.Errorf("it has the unknown type %q; remove or convert it", kind)
}

// indexDER returns the offset of the first DER structure in data, or len(data). The structure begins with the tag of a
// sequence, which is the digit 0, followed by bytes that cannot follow a digit in UTF-8 text: a length in the long form,
// or a short length and the version number of a private key.
func indexDER(data []byte) int {
	if head := string(data[:min(len(data), 2)]); head == "\xff\xfe" || head == "\xfe\xff" { // UTF-16 text may contain any bytes
		return len(data)
	}
	for i := 0; i+1 < len(data); i++ {
		if next := data[i+1]; data[i] == 0x30 && (next >= 0x80 && next <= 0x84 || bytes.HasPrefix(data[i+2:], []byte{0x02, 0x01})) {
			return i
		}
	}
	return len(data)
}

// readDER returns the certificate, CRL or private key at the start of data, or nil if there is none.
func readDER(data []byte) *pem.Block {
	var element cryptobyte.String
	if in := cryptobyte.String(data); !in.ReadASN1Element(&element, der.SEQUENCE) {
		return nil
	}
	if isList(element) {
		return &pem.Block{Type: typeCRL, Bytes: element}
	}
	if _, err := x509.ParseCertificate(element); err == nil {
		return &pem.Block{Type: typeCertificate, Bytes: element}
	}
	if _, err := parseDERKey(element); err == nil {
		return &pem.Block{Type: typeKey, Bytes: element}
	}
	return nil
}

// isList reports whether a DER structure begins like a CRL, in which a time follows the issuer (RFC 5280, 5.1).
func isList(in cryptobyte.String) bool {
	var list, fields, algorithm, issuer cryptobyte.String
	return in.ReadASN1(&list, der.SEQUENCE) && list.ReadASN1(&fields, der.SEQUENCE) && fields.SkipOptionalASN1(der.INTEGER) &&
		fields.ReadASN1(&algorithm, der.SEQUENCE) && fields.ReadASN1(&issuer, der.SEQUENCE) &&
		(fields.PeekASN1Tag(der.UTCTime) || fields.PeekASN1Tag(der.GeneralizedTime))
}
