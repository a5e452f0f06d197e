package object

import (
	"encoding/json"
	"errors"
	"fmt"

	"github.com/lacewing-mqtt/lacewing/internal/cborwire"
)

// senMLLabels has the fields of RFC 8428, section 6, that a record keeps.
var senMLLabels = map[json.Number]string{
	"-5": "bv", "-3": "bt", "-2": "bn", "-1": "bver", "0": "n", "2": "v", "3": "vs", "4": "vb", "6": "t", "8": "vd",
}

func (a *answer) readCBOR(payload []byte) error {
	c := cborwire.NewReader(string(payload))
	v := readScalar(c)
	if err := c.Finish(); err != nil {
		return err
	}
	return a.add(a.at, func(k kind) (any, error) { return fromScalar(k, v) })
}

func (a *answer) readSenMLCBOR(payload []byte) error {
	c := cborwire.NewReader(string(payload))
	var r record
	for pack := expectCBOR(c, cborwire.Array, "an array of records"); c.More(&pack); {
		for fields := expectCBOR(c, cborwire.Map, "a map for each record"); c.More(&fields); {
			key := readScalar(c)
			label, _ := key.(string)
			if n, ok := key.(json.Number); ok {
				label = senMLLabels[n]
			}
			c.Fail(r.set(label, readScalar(c)))
		}
		c.Fail(a.addRecord(&r))
	}
	return c.Finish()
}

func expectCBOR(c *cborwire.Reader, major byte, what string) cborwire.Head {
	h := c.Next()
	if h.Major != major {
		c.Fail(fmt.Errorf("CBOR must have %s", what))
	}
	return h
}

// readScalar reads an item as the value of a record. The tags of times need no handling: the definition tells the same.
func readScalar(c *cborwire.Reader) any {
	switch h := c.Next(); h.Major {
	case cborwire.Unsigned, cborwire.Negative:
		return json.Number(c.Integer(h))
	case cborwire.Bytes:
		return []byte(c.Content(h))
	case cborwire.Text:
		return c.Content(h)
	case cborwire.Tag:
		if h.Argument == cborwire.TagDecimal {
			return json.Number(c.Decimal())
		}
		c.Fail(errors.New("CBOR bignums are not supported"))
	case cborwire.Simple:
		switch h.Info {
		case cborwire.False, cborwire.True:
			return h.Info == cborwire.True
		case cborwire.Null, cborwire.Undefined:
			return nil
		}
		return floatNumber(h.Float())
	}
	c.Fail(errors.New("a CBOR value must be a number, string or boolean"))
	return nil
}
