package certname

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"math/big"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestParseAltNames(t *testing.T) {
	name := func(tag int, text string) asn1.RawValue {
		return asn1.RawValue{Class: asn1.ClassContextSpecific, Tag: tag, Bytes: []byte(text)}
	}
	type names = []asn1.RawValue
	for title, c := range map[string]struct {
		names names
		want  AltNames
	}{
		"each kind":           {names{name(tagDNS, "A.b"), name(tagURI, "SPIFFE://a/%7e"), name(tagEmail, "a@b"), name(7, "\x7f\x00\x00\x01")}, AltNames{"A.b", "SPIFFE://a/%7e", "a@b"}},
		"a repetition":        {names{name(tagDNS, "a"), name(tagURI, "u:1"), name(tagDNS, "a")}, AltNames{DNS: "a", URI: "u:1"}},
		"different names":     {names{name(tagDNS, "a"), name(tagDNS, "b"), name(tagDNS, "a"), name(tagURI, "u:1")}, AltNames{URI: "u:1"}},
		"different spellings": {names{name(tagDNS, "a"), name(tagDNS, "A")}, AltNames{}},
		"an empty name":       {names{name(tagDNS, ""), name(tagDNS, "a")}, AltNames{}},
		"a control character": {names{name(tagDNS, "admin\x00.a"), name(tagEmail, "a\n@b")}, AltNames{}},
		"another encoding":    {names{{Class: asn1.ClassContextSpecific, Tag: tagDNS, IsCompound: true, Bytes: []byte("a")}, {Tag: tagURI, Bytes: []byte("a")}}, AltNames{}},
	} {
		value, err := asn1.Marshal(c.names)
		testkit.Must(t, err)
		template := &x509.Certificate{SerialNumber: big.NewInt(1), KeyUsage: x509.KeyUsageDigitalSignature, ExtraExtensions: []pkix.Extension{{Id: oidAltNames, Critical: true, Value: value}}}
		der, err := x509.CreateCertificate(nil, template, template, key.Public(), key)
		testkit.Must(t, err)
		if got := ParseAltNames(der); got != c.want {
			t.Errorf("%s: got %q, want %q", title, got, c.want)
		}
	}
	for _, der := range [][]byte{nil, []byte("pump"), issue(t, text(cn, "pump"))} {
		if got := ParseAltNames(der); got != (AltNames{}) {
			t.Errorf("%q: got %q, want no names", der, got)
		}
	}
}
