package object

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"math/big"
	"strconv"
	"strings"
)

// maxName limits the length of a record's name. Otherwise a long base name would be copied for every record.
const maxName = 255

// A record is an entry of SenML or OMA JSON. The base fields stay in force for the records that follow.
type record struct {
	baseName  string
	baseValue json.Number
	name      string
	value     any // a scalar: nil, bool, string, []byte or json.Number
}

// set stores one field. Times, units and sums are ignored, because an Item does not have them.
func (r *record) set(label string, v any) (err error) {
	ok := true
	switch label {
	case "bn":
		r.baseName, ok = v.(string)
	case "n":
		r.name, ok = v.(string)
	case "bv":
		r.baseValue, ok = v.(json.Number)
		ok = ok && len(r.baseValue) <= maxName
	case "v", "vs", "vb", "vlo":
		r.value = v
	case "vd":
		r.value = v
		if s, isText := v.(string); isText {
			r.value, err = parseBase64(s)
		}
	default:
		if strings.HasSuffix(label, "_") {
			return fmt.Errorf("field %.40q is mandatory and not supported", label)
		}
	}
	if !ok {
		return fmt.Errorf("field %q has a value of the wrong type", label)
	}
	return err
}

// addRecord adds the value of r, if it has one, and readies r for the next record.
func (a *answer) addRecord(r *record) error {
	name, v := r.name, r.value
	r.name, r.value = "", nil
	if v == nil {
		return nil
	}
	if len(r.baseName)+len(name) > maxName {
		return fmt.Errorf("a name is longer than %d bytes", maxName)
	}
	p, err := ParsePath(trimAlternatePath(r.baseName + name))
	if err != nil {
		return err
	}
	if n, ok := v.(json.Number); ok && r.baseValue != "" {
		v = sum(r.baseValue, n)
	}
	return a.add(p, func(k kind) (any, error) { return fromScalar(k, v) })
}

// trimAlternatePath cuts a prefix such as /lwm2m off a name. No segment of such a prefix is a number.
func trimAlternatePath(name string) string {
	for {
		segment, rest, more := strings.Cut(name, "/")
		if !more || segment != "" && strings.Trim(segment, "0123456789") == "" {
			return name
		}
		name = rest
	}
}

// fromScalar returns the value of an Item for a scalar of JSON or CBOR. These formats tell types themselves,
// so the definition only says which kind of number a number is, and what a string stands for.
func fromScalar(k kind, v any) (any, error) {
	switch v := v.(type) {
	case []byte:
		return base64.StdEncoding.EncodeToString(v), nil
	case string:
		if k != kindNone {
			return fromText(k, v)
		}
	case json.Number:
		if n, whole := parseWhole(string(v)); whole && k != kindFloat {
			if n.IsUint64() && (k == kindUnsigned || !n.IsInt64()) {
				return n.Uint64(), nil
			}
			if n.IsInt64() {
				return n.Int64(), nil
			}
		}
		return parseScalar(kindFloat, string(v))
	}
	return v, nil
}

// sum adds two numbers, exactly if both are whole.
func sum(a, b json.Number) json.Number {
	if x, ok := parseWhole(string(a)); ok {
		if y, ok := parseWhole(string(b)); ok {
			return json.Number(new(big.Int).Add(x, y).String())
		}
	}
	// The only error is one of range, and then the result is an infinity.
	x, _ := a.Float64()
	y, _ := b.Float64()
	return floatNumber(x + y)
}

func floatNumber(f float64) json.Number {
	return json.Number(strconv.FormatFloat(f, 'g', -1, 64))
}
