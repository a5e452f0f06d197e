package certname

import (
	"crypto/ed25519"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/binary"
	"math/big"
	"math/rand/v2"
	"runtime"
	"strconv"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

const (
	cn, serial, country, org, unit = oidCommonName, oidSerialNumber, "2.5.4.6", "2.5.4.10", "2.5.4.11"
	mail, domain, private          = "1.2.840.113549.1.9.1", "0.9.2342.19200300.100.1.25", "1.3.6.1.4.1.99999.1"
)

type rdn = pkix.RelativeDistinguishedNameSET

func typed(oid string, tag int, content string) rdn {
	var id asn1.ObjectIdentifier
	for text := range strings.SplitSeq(oid, ".") {
		n, _ := strconv.Atoi(text)
		id = append(id, n)
	}
	return rdn{{Type: id, Value: asn1.RawValue{Tag: tag, IsCompound: tag == asn1.TagSequence, Bytes: []byte(content)}}}
}

func text(oid, content string) rdn { return typed(oid, asn1.TagUTF8String, content) }

var key = ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))

func issue(t testing.TB, subject ...rdn) []byte {
	raw, err := asn1.Marshal(pkix.RDNSequence(subject))
	testkit.Must(t, err)
	der, err := x509.CreateCertificate(nil, &x509.Certificate{SerialNumber: big.NewInt(1), RawSubject: raw}, &x509.Certificate{}, key.Public(), key)
	testkit.Must(t, err)
	return der
}

// These texts are usernames in the rules, bans and sessions of users. None of them may change. An empty text equals dn.
var samples = []struct {
	subject              []rdn
	dn, earlier, rfc2253 string
}{
	{},
	{subject: []rdn{text(country, "DE"), text(org, "Acme"), text(cn, "pump")}, dn: "CN=pump,O=Acme,C=DE"},
	{[]rdn{text(org, "Acme"), text(cn, "pump"), typed(mail, asn1.TagIA5String, "ops@example.com")},
		"CN=pump,O=Acme,1.2.840.113549.1.9.1=ops@example.com", "CN=pump,O=Acme,1.2.840.113549.1.9.1=#0c0f6f7073406578616d706c652e636f6d",
		"emailAddress=ops@example.com,CN=pump,O=Acme"},
	{[]rdn{typed(domain, asn1.TagIA5String, "com"), typed(domain, asn1.TagIA5String, "example"), text(cn, "pump")},
		"CN=pump," + domain + "=example," + domain + "=com", "CN=pump," + domain + "=#13076578616d706c65," + domain + "=#1303636f6d",
		"CN=pump,DC=example,DC=com"},
	{[]rdn{text(cn, "pump"), text(org, "Acme")}, "CN=pump,O=Acme", "", "O=Acme,CN=pump"},
	{[]rdn{text(org, "Acme"), text(unit, "a"), text(unit, "b"), text(cn, "pump")}, "CN=pump,OU=a+OU=b,O=Acme", "", "CN=pump,OU=b,OU=a,O=Acme"},
	{[]rdn{append(text(cn, "a"), text(unit, "b")...)}, "CN=a,OU=b", "", "OU=b+CN=a"},
	{[]rdn{text(cn, "pump"), text(serial, "42")}, "SERIALNUMBER=42,CN=pump", "", "serialNumber=42,CN=pump"},
	{[]rdn{text("2.5.4.8", "s"), text("2.5.4.7", "l"), text("2.5.4.9", "r"), text("2.5.4.17", "1")},
		"POSTALCODE=1,STREET=r,L=l,ST=s", "", "postalCode=1,street=r,L=l,ST=s"},
	{[]rdn{text(cn, "first"), text(cn, "last")}, "CN=last", "", "CN=last,CN=first"},
	{[]rdn{text(org, ""), text(cn, "")}, "O=", "", "CN=,O="},
	{[]rdn{text(org, "Müller")}, "O=Müller", "", `O=M\C3\BCller`},
	{[]rdn{typed(org, asn1.TagT61String, "M\xfcller")}, "O=Müller", "", `O=M\C3\BCller`},
	{[]rdn{typed(org, asn1.TagBMPString, "\x00\xfc\x00\x00")}, "O=ü", "", `O=\C3\BC\00`},
	{[]rdn{text(org, "a"), typed(cn, tagUniversalString, "\x00\x00\x00p")}, "O=a", "", "CN=p,O=a"},
	{subject: []rdn{text(cn, `# a=,+"\<>;# `)}, dn: `CN=\# a=\,\+\"\\\<\>\;#\ `},
	{[]rdn{text(org, "#"), text(cn, "a\n\x7f")}, "CN=a\n\x7f,O=\\#", "", `CN=a\0A\7F,O=#`},
	{subject: []rdn{text(cn, "a,1.2.3=b")}, dn: `CN=a\,1.2.3=b`},
	{[]rdn{text(private, "#a,b")}, private + `=\#a\,b`, private + "=#0c0423612c62", private + "=#0C0423612C62"},
	{[]rdn{typed("2.5.4.45", asn1.TagBitString, "\x00\xab")}, "2.5.4.45=#030200ab", "", "x500UniqueIdentifier=#030200AB"},
	{[]rdn{typed(private, asn1.TagGeneralizedTime, "20200102030405Z")},
		private + "=#170d3230303130323033303430355a", "", private + "=#180F32303230303130323033303430355A"},
}

func TestExactNames(t *testing.T) {
	for _, c := range samples {
		or := func(want string) string {
			if want == "" {
				return c.dn
			}
			return want
		}
		s := Parse(issue(t, c.subject...))
		for _, pair := range [][2]string{
			{s.DN(), c.dn}, {s.RFC2253(), or(c.rfc2253)}, {ToEarlier(c.dn), or(c.earlier)}, {FromEarlier(or(c.earlier)), c.dn}, {FromEarlier(c.dn), c.dn},
			{ToEarlier("acme:" + c.dn), "acme:" + or(c.earlier)},
		} {
			if pair[0] != pair[1] {
				t.Errorf("got %q, want %q", pair[0], pair[1])
			}
		}
	}
	first, last := Parse(issue(t, typed(cn, asn1.TagT61String, "\xfc"), text(org, "a"), text(cn, "b,"))).CommonNames()
	if first != "ü" || last != "b," {
		t.Errorf("got the common names %q and %q, want ü and b,", first, last)
	}
}

func TestOtherNamesHaveNoEarlierSpelling(t *testing.T) {
	for _, name := range []string{"", "pump", "a=b", "1=b", `CN=a\`, "1.2=#", "1.2=#0c0161zz", "1.2=#0C012A", "1.2=#160161", "CN=#0c012a"} {
		if to, from := ToEarlier(name), FromEarlier(name); to != name || from != name {
			t.Errorf("%q became %q and %q", name, to, from)
		}
	}
}

// randomSubject returns a subject that both Go and OpenSSL accept.
func randomSubject(r *rand.Rand, oids []string) (subject []rdn) {
	alphabets := map[int]string{
		asn1.TagPrintableString: "aZ0 '()+,-./:=?*&", asn1.TagNumericString: "09 ", asn1.TagIA5String: "a@# =\x00\n\x7f" + special,
		asn1.TagT61String: "a #,üÿ\u0080", asn1.TagBMPString: "a #,\x00ü中", asn1.TagUTF8String: "a1. #=\x00\tü中😀" + special, tagUniversalString: "a #+ü😀",
	}
	tags := []int{asn1.TagPrintableString, asn1.TagNumericString, asn1.TagIA5String, asn1.TagT61String, asn1.TagBMPString, asn1.TagUTF8String, tagUniversalString}
	for range 1 + r.IntN(8) {
		oid, tag := oids[r.IntN(len(oids))], tags[r.IntN(len(tags))]
		if r.IntN(2) == 0 {
			oid = dnKeys[r.IntN(len(dnKeys))].oid
		}
		var content []byte
		for alphabet, n := []rune(alphabets[tag]), r.IntN(6); n > 0; n-- {
			switch c := alphabet[r.IntN(len(alphabet))]; tag {
			case asn1.TagUTF8String:
				content = append(content, string(c)...)
			case asn1.TagBMPString:
				content = binary.BigEndian.AppendUint16(content, uint16(c))
			case tagUniversalString:
				content = binary.BigEndian.AppendUint32(content, uint32(c))
			default:
				content = append(content, byte(c))
			}
		}
		next := typed(oid, tag, string(content))
		switch r.IntN(30) {
		case 0:
			next = typed(oid, asn1.TagBitString, "\x00"+string(content))
		case 1:
			next = typed(oid, asn1.TagSequence, "\x0c\x01a")
		}
		if last := len(subject) - 1; last >= 0 && r.IntN(5) == 0 {
			subject[last] = append(subject[last], next...)
		} else {
			subject = append(subject, next)
		}
	}
	return subject
}

func FuzzParse(f *testing.F) {
	for _, c := range samples {
		f.Add(issue(f, c.subject...))
	}
	f.Add(issue(f, typed(private, asn1.TagNull, ""), typed(mail, asn1.TagInteger, "\x01"), rdn{}))
	r := rand.New(rand.NewPCG(1, 0))
	for range 200 {
		f.Add(issue(f, randomSubject(r, []string{mail, domain, private})...))
	}
	f.Fuzz(func(t *testing.T, der []byte) {
		s := Parse(der)
		dn, rfc2253 := s.DN(), s.RFC2253()
		cert, err := x509.ParseCertificate(der)
		if err != nil {
			return
		}
		if (rfc2253 == "") != (len(cert.Subject.Names) == 0) {
			t.Errorf("got %q for %v", rfc2253, cert.Subject)
		}
		if back := FromEarlier(ToEarlier(dn)); back != dn {
			t.Errorf("%q became %q", dn, back)
		}
		_, name := s.CommonNames()
		isReference := strings.HasPrefix(runtime.Version(), "go1.27") // a later release may have other names
		if isReference && (dn != cert.Subject.String() || name != cert.Subject.CommonName) {
			t.Errorf("got %q and %q, want %q and %q", dn, name, cert.Subject, cert.Subject.CommonName)
		}
	})
}

func FuzzSpellings(f *testing.F) {
	for _, c := range samples {
		f.Add(c.dn)
		f.Add(c.earlier)
	}
	f.Fuzz(func(t *testing.T, name string) {
		earlier := ToEarlier(name)
		if present := FromEarlier(name); present != name && (earlier != name || ToEarlier(present) != name) {
			t.Errorf("%q has the spellings %q and %q", name, earlier, present)
		}
	})
}
