package certname

import (
	"encoding/asn1"
	"slices"
	"strings"
)

// The kinds of subject alternative names, as the configuration spells them.
const (
	KindDNS   = "san_dns"
	KindURI   = "san_uri"
	KindEmail = "san_email"
)

// AltNames has the subject alternative names that identify a certificate. A field is empty if the certificate has no name of that kind, or
// several different ones, because their order must not decide.
type AltNames struct{ DNS, URI, Email string }

// Get returns the name of a kind. isKind is false if kind is none of the constants.
func (a AltNames) Get(kind string) (name string, isKind bool) {
	switch kind {
	case KindDNS:
		return a.DNS, true
	case KindURI:
		return a.URI, true
	case KindEmail:
		return a.Email, true
	}
	return "", false
}

// IsAltKind reports whether kind is a kind of alternative name.
func IsAltKind(kind string) bool {
	_, isKind := AltNames{}.Get(kind)
	return isKind
}

var oidAltNames = asn1.ObjectIdentifier{2, 5, 29, 17}

// The tags of a GeneralName (RFC 5280, section 4.2.1.6).
const (
	tagEmail = 1
	tagDNS   = 2
	tagURI   = 6
)

// ParseAltNames returns the alternative names of a certificate in DER form, exactly as it spells them. It is empty if der is not a certificate.
func ParseAltNames(der []byte) AltNames {
	var cert struct {
		Signed struct {
			Version                                           int `asn1:"optional,explicit,tag:0"`
			Serial, Algorithm, Issuer, Validity, Subject, Key asn1.RawValue
			IssuerID                                          asn1.BitString `asn1:"optional,tag:1"`
			SubjectID                                         asn1.BitString `asn1:"optional,tag:2"`
			Extensions                                        []struct {
				ID         asn1.ObjectIdentifier
				IsCritical bool `asn1:"optional"`
				Value      []byte
			} `asn1:"optional,explicit,tag:3"`
		}
	}
	if _, err := asn1.Unmarshal(der, &cert); err != nil {
		return AltNames{}
	}
	byTag := map[int][]string{}
	for _, extension := range cert.Signed.Extensions {
		if !extension.ID.Equal(oidAltNames) {
			continue
		}
		var names []asn1.RawValue
		if _, err := asn1.Unmarshal(extension.Value, &names); err != nil {
			return AltNames{}
		}
		for _, name := range names {
			if name.Class == asn1.ClassContextSpecific && !name.IsCompound { // only these were checked against a CA's name constraints
				byTag[name.Tag] = append(byTag[name.Tag], string(name.Bytes))
			}
		}
	}
	return AltNames{DNS: onlyName(byTag[tagDNS]), URI: onlyName(byTag[tagURI]), Email: onlyName(byTag[tagEmail])}
}

// maxNameSize is the length of the longest string of MQTT.
const maxNameSize = 1<<16 - 1

// onlyName returns the name that all elements have, or "". A name must be printable ASCII.
func onlyName(names []string) string {
	names = slices.Compact(names)
	if len(names) != 1 || len(names[0]) > maxNameSize || strings.ContainsFunc(names[0], func(r rune) bool { return r < ' ' || r > '~' }) {
		return ""
	}
	return names[0]
}
