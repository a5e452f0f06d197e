package certname

import (
	"encoding/asn1"
	"encoding/hex"
	"strings"
)

// Release 0.11.0 and earlier ones wrote the value of each type without a name as # and hexadecimal DER. Stored bans, rules and lists can
// still have that spelling.

// ToEarlier returns the earlier spelling of a result of [Subject.DN], which may have a tenant's prefix. It returns other names unchanged.
func ToEarlier(name string) string {
	return mapNumberedValues(name, func(value string) string {
		if strings.HasPrefix(value, "#") {
			return value
		}
		text := asn1.RawValue{Tag: asn1.TagUTF8String}
		for i := 0; i < len(value); i++ {
			if value[i] == '\\' && i+1 < len(value) {
				i++
			}
			text.Bytes = append(text.Bytes, value[i])
		}
		if strings.Trim(string(text.Bytes), printable) == "" { // the text chose the type, and not the certificate
			text.Tag = asn1.TagPrintableString
		}
		der, _ := asn1.Marshal(text) // a raw value always encodes
		return "#" + hex.EncodeToString(der)
	})
}

// printable has the characters of a PrintableString.
const printable = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789 '()+,-./:=?"

// FromEarlier is the reverse of [ToEarlier]. It returns a name that is not in the earlier spelling unchanged.
func FromEarlier(name string) string {
	present := mapNumberedValues(name, func(value string) string {
		digits, isEncoded := strings.CutPrefix(value, "#")
		der, _ := hex.DecodeString(digits) // the comparison below rejects a part
		var v asn1.RawValue
		if _, err := asn1.Unmarshal(der, &v); err != nil || !isEncoded {
			return value
		}
		if text, isText := decodeText(v); isText {
			return escapeDN(text)
		}
		return value
	})
	if ToEarlier(present) != name {
		return name
	}
	return present
}

// mapNumberedValues replaces the values whose key is an OID. Most names have no =, and cost one scan.
func mapNumberedValues(name string, replace func(value string) string) string {
	if !strings.Contains(name, "=") {
		return name
	}
	parts := splitAtCommas(name)
	for i, part := range parts {
		key, value, hasValue := strings.Cut(part, "=")
		oid := key[strings.LastIndexByte(key, ':')+1:]
		if isOID := strings.Contains(oid, ".") && strings.Trim(oid, "0123456789.") == ""; isOID && hasValue {
			parts[i] = key + "=" + replace(value)
		}
	}
	return strings.Join(parts, ",")
}

// splitAtCommas splits a name at the commas that are not escaped.
func splitAtCommas(name string) (parts []string) {
	begin := 0
	for i := 0; i < len(name); i++ {
		switch name[i] {
		case '\\':
			i++
		case ',':
			parts, begin = append(parts, name[begin:i]), i+1
		}
	}
	return append(parts, name[begin:])
}
