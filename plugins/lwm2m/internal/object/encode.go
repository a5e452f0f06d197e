package object

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"

	"github.com/fxamacker/cbor/v2"
)

// IsFirmware reports whether v is the firmware package, which devices accept only in the opaque format.
func (v *Values) IsFirmware() bool { return v.at.isFirmwarePackage() && v.isSingle() }

func (v *Values) isSingle() bool { return len(v.leaves) == 1 && len(v.leaves[0].path) == len(v.at) }

// Plain returns the format that carries v without any structure: Opaque or Text. ok is false unless v is the one value
// of the path that is written.
func (v *Values) Plain() (f Format, ok bool) {
	if !v.isSingle() {
		return 0, false
	}
	if _, opaque := v.leaves[0].value.([]byte); opaque {
		return Opaque, true
	}
	return Text, true
}

// Encode returns v as a payload in one of the formats TLV, Text, Opaque, SenMLJSON and SenMLCBOR.
func (v *Values) Encode(f Format) ([]byte, error) {
	switch plain, single := v.Plain(); {
	case f == TLV && v.depth == atInstance && len(v.leaves) == 0:
		return appendTLV(nil, tlv{typ: tlvInstance, id: v.at[1]})
	case f == TLV:
		return nest(v.leaves, v.depth)
	case f == SenMLJSON || f == SenMLCBOR:
		return v.encodeSenML(f)
	case f == Text && single:
		return []byte(toText(v.leaves[0].value)), nil
	case f == Opaque && plain == Opaque:
		return v.leaves[0].value.([]byte), nil
	}
	return nil, fmt.Errorf("content format %d cannot carry these values", f)
}

// toText returns the plain text for the value of a leaf.
func toText(value any) string {
	switch value := value.(type) {
	case []byte:
		return base64.StdEncoding.EncodeToString(value)
	case float64:
		return strconv.FormatFloat(value, 'f', -1, 64)
	case bool:
		return strconv.Itoa(int(toBinary(value)[0]))
	}
	return fmt.Sprint(value)
}

// senMLRecord has one value (RFC 8428, sections 5 and 6). LwM2M adds the field vlo.
type senMLRecord struct {
	Name   string  `json:"n" cbor:"0,keyasint"`
	Number any     `json:"v,omitzero" cbor:"2,keyasint,omitzero"`
	String *string `json:"vs,omitzero" cbor:"3,keyasint,omitzero"`
	Bool   *bool   `json:"vb,omitzero" cbor:"4,keyasint,omitzero"`
	Data   any     `json:"vd,omitzero" cbor:"8,keyasint,omitzero"`
	Link   string  `json:"vlo,omitzero" cbor:"vlo,omitzero"`
}

func (v *Values) encodeSenML(f Format) ([]byte, error) {
	if v.noID || len(v.leaves) == 0 {
		return nil, errors.New("SenML can create an instance only with an instance ID and at least one value")
	}
	records := make([]senMLRecord, len(v.leaves))
	for i, l := range v.leaves {
		r := &records[i]
		r.Name = l.path.String()
		switch value := l.value.(type) {
		case string:
			r.String = &value
		case bool:
			r.Bool = &value
		case link:
			r.Link = value.String()
		case []byte:
			r.Data = append([]byte{}, value...)
			if f == SenMLJSON { // not nil, which would become null
				r.Data = base64.RawURLEncoding.EncodeToString(value)
			}
		default:
			r.Number = value
		}
	}
	if f == SenMLCBOR {
		return cbor.Marshal(records)
	}
	var out bytes.Buffer
	enc := json.NewEncoder(&out)
	enc.SetEscapeHTML(false) // small parsers do not decode such escapes
	err := enc.Encode(records)
	return bytes.TrimSpace(out.Bytes()), err
}
