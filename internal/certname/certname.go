// Package certname turns the subject of a certificate into the names that become usernames. Rules, bans and stored sessions refer to those
// names, so their text must never change. The package therefore reads the DER form itself, and uses no text that a library formats.
package certname

import (
	"encoding/asn1"
	"encoding/binary"
	"encoding/hex"
	"slices"
	"strings"
	"time"
	"unicode/utf8"
)

// A Subject has the attributes of a certificate's subject, in the order of the certificate.
type Subject []attribute

type attribute struct {
	oid   string
	value asn1.RawValue
	rdn   int // the index of its relative distinguished name, which can have several attributes
}

// Parse returns the subject of a certificate in DER form. It is empty if der is not a certificate.
func Parse(der []byte) (s Subject) {
	type attributeSET []struct { // the end of the name tells asn1 that this is a set
		Type  asn1.ObjectIdentifier
		Value asn1.RawValue
	}
	var cert struct {
		Signed struct {
			Version                             int `asn1:"optional,explicit,tag:0"`
			Serial, Algorithm, Issuer, Validity asn1.RawValue
			Subject                             []attributeSET
		}
	}
	if _, err := asn1.Unmarshal(der, &cert); err != nil {
		return nil
	}
	for i, rdn := range cert.Signed.Subject {
		for _, a := range rdn {
			s = append(s, attribute{a.Type.String(), a.Value, i})
		}
	}
	return s
}

const (
	oidCommonName   = "2.5.4.3"
	oidSerialNumber = "2.5.4.5"
)

// CommonNames returns the first and the last common name.
func (s Subject) CommonNames() (first, last string) {
	if i := slices.IndexFunc(s, func(a attribute) bool { return a.oid == oidCommonName }); i >= 0 {
		first, _ = decodeText(s[i].value)
	}
	if names := s.listTexts(oidCommonName); len(names) > 0 {
		last = names[len(names)-1]
	}
	return first, last
}

// listTexts returns the values of one type that are text.
func (s Subject) listTexts(oid string) (texts []string) {
	for _, a := range s {
		if a.oid != oid {
			continue
		}
		if text, isText := decodeText(a.value); isText {
			texts = append(texts, text)
		}
	}
	return texts
}

type dnKey struct{ oid, name string }

// dnKeys are the types that have a name in [Subject.DN], in the order of that text.
var dnKeys = []dnKey{
	{oidSerialNumber, "SERIALNUMBER"}, {oidCommonName, "CN"}, {"2.5.4.11", "OU"}, {"2.5.4.10", "O"}, {"2.5.4.17", "POSTALCODE"},
	{"2.5.4.9", "STREET"}, {"2.5.4.7", "L"}, {"2.5.4.8", "ST"}, {"2.5.4.6", "C"},
}

// DN returns the distinguished name as Go 1.27 writes it. The types of dnKeys come first, and the values of one type are joined with +. The
// other types follow in reverse order, with their numbers as keys.
func (s Subject) DN() string {
	var parts []string
	for _, key := range dnKeys {
		values := s.listTexts(key.oid)
		if isSingle := key.oid == oidCommonName || key.oid == oidSerialNumber; isSingle && len(values) > 0 {
			values = slices.DeleteFunc(values[len(values)-1:], func(v string) bool { return v == "" })
		}
		for i, v := range values {
			values[i] = key.name + "=" + escapeDN(v)
		}
		if len(values) > 0 {
			parts = append(parts, strings.Join(values, "+"))
		}
	}
	for _, a := range slices.Backward(s) {
		if !slices.ContainsFunc(dnKeys, func(key dnKey) bool { return key.oid == a.oid }) {
			parts = append(parts, a.oid+"="+formatDNValue(a.value))
		}
	}
	return strings.Join(parts, ",")
}

// formatDNValue formats the value of a type that has no name.
func formatDNValue(v asn1.RawValue) string {
	if text, isText := decodeText(v); isText {
		return escapeDN(text)
	}
	der := v.FullBytes
	switch universalTag(v) {
	case asn1.TagNull:
		return `\<nil\>`
	case asn1.TagUTCTime, asn1.TagGeneralizedTime: // the year selects the type, as in RFC 5280
		var at time.Time
		if _, err := asn1.Unmarshal(der, &at); err == nil {
			der, _ = asn1.Marshal(at) // a time that was decoded can be encoded
		}
	}
	return "#" + hex.EncodeToString(der)
}

// special has the characters that RFC 2253 escapes anywhere in a value.
const special = `,+"\<>;`

func escapeDN(text string) string {
	var b strings.Builder
	for i, c := range []byte(text) {
		isFirst, isLast := i == 0, i == len(text)-1
		if strings.IndexByte(special, c) >= 0 || c == ' ' && (isFirst || isLast) || c == '#' && isFirst {
			b.WriteByte('\\')
		}
		b.WriteByte(c)
	}
	return b.String()
}

// universalTag returns the tag of a primitive value of a built-in type, or -1.
func universalTag(v asn1.RawValue) int {
	if v.Class != asn1.ClassUniversal || v.IsCompound {
		return -1
	}
	return v.Tag
}

// decodeText returns the text of a value, if it has one of the string types that [Subject.DN] reads.
func decodeText(v asn1.RawValue) (text string, isText bool) {
	switch universalTag(v) {
	case asn1.TagUTF8String:
		return string(v.Bytes), true
	case asn1.TagPrintableString, asn1.TagIA5String, asn1.TagNumericString, asn1.TagT61String:
		return decodeCharacters(v.Bytes, 1)
	case asn1.TagBMPString:
		text, isText = decodeCharacters(v.Bytes, 2)
		return strings.TrimSuffix(text, "\x00"), isText
	}
	return "", false
}

// decodeCharacters converts big-endian code points of a fixed width to UTF-8. A width of 1 means Latin-1.
func decodeCharacters(b []byte, width int) (text string, isValid bool) {
	if len(b)%width != 0 {
		return "", false
	}
	var out []byte
	for character := range slices.Chunk(b, width) {
		var code [4]byte
		copy(code[4-width:], character)
		r := rune(binary.BigEndian.Uint32(code[:]))
		if !utf8.ValidRune(r) {
			return "", false
		}
		out = utf8.AppendRune(out, r)
	}
	return string(out), true
}
