package sink

import (
	"context"
	"encoding/hex"
	"fmt"
	"strconv"

	"github.com/lacewing-mqtt/lacewing/internal/rulesql"
)

// The OIDs of the built-in types whose text format needs special treatment.
const pgBytea, pgJSON, pgJSONB = 17, 114, 3802

// pgType is what the sink needs to know about a type. A domain has the pgType of its base type.
type pgType struct {
	oid       uint32
	element   *pgType // of an array, and otherwise nil
	delimiter byte    // between values of this type in an array
}

func (t *pgType) isJSON() bool { return t.oid == pgJSON || t.oid == pgJSONB }

// isBinary reports whether the type, or the element of an array, can hold any bytes.
func (t *pgType) isBinary() bool { return t.oid == pgBytea || t.element != nil && t.element.isBinary() }

// lookUpType reads a type from the catalog, once for each connection.
func (db *postgreSQL) lookUpType(ctx context.Context, oid uint32) (*pgType, error) {
	if t := db.catalog[oid]; t != nil {
		return t, nil
	}
	r := db.conn.ExecParams(ctx, "SELECT typbasetype, typcategory, typelem, typdelim FROM pg_catalog.pg_type WHERE oid = $1",
		texts(fmt.Sprint(oid)), nil, nil, nil).Read()
	if r.Err != nil {
		return nil, fmt.Errorf("look up type %d in pg_type: %w", oid, r.Err)
	}
	if len(r.Rows) != 1 || len(r.Rows[0]) != 4 || len(r.Rows[0][3]) == 0 {
		return nil, fmt.Errorf("pg_type does not describe type %d", oid)
	}
	row := r.Rows[0]
	base, _ := strconv.ParseUint(string(row[0]), 10, 32) // 0 means none
	element, _ := strconv.ParseUint(string(row[2]), 10, 32)
	t := &pgType{oid: oid, delimiter: row[3][0]}
	var err error
	switch {
	case base != 0:
		t, err = db.lookUpType(ctx, uint32(base))
	case string(row[1]) == "A" && element != 0:
		t.element, err = db.lookUpType(ctx, uint32(element))
	}
	if err != nil {
		return nil, err
	}
	db.catalog[oid] = t
	return t, nil
}

// appendParameter appends v, which is the argument for t, in the text format of a type.
func appendParameter(dst []byte, typ *pgType, v rulesql.Value, t template, r *queuedRow) []byte {
	p, sole := t.sole()
	switch {
	case typ.oid == pgBytea:
		return appendBytea(dst, appendScalar(nil, v))
	case !sole || v.Kind() != rulesql.String:
	case typ.isJSON():
		return appendJSONArgument(dst, v, t, r)
	case typ.element != nil && r.value(p).Kind() == rulesql.Array:
		return appendArray(dst, typ.element, r.value(p))
	}
	return appendScalar(dst, v)
}

func appendBytea(dst, data []byte) []byte { return hex.AppendEncode(append(dst, `\x`...), data) }

// appendArray appends the literal of an array. A nested array is another dimension, unless the element type can hold it.
func appendArray(dst []byte, element *pgType, array rulesql.Value) []byte {
	dst = append(dst, '{')
	for i := range array.Len() {
		if i > 0 {
			dst = append(dst, element.delimiter)
		}
		var text []byte
		switch v := array.Index(i); {
		case isMissing(v):
			dst = append(dst, "NULL"...)
			continue
		case element.isJSON() || v.Kind() == rulesql.Object:
			text = rulesql.Row{Value: v}.AppendJSON(nil)
		case v.Kind() != rulesql.Array:
			text = appendScalar(nil, v)
		case element.element != nil: // a domain over an array
			text = appendArray(nil, element.element, v)
		default:
			dst = appendArray(dst, element, v)
			continue
		}
		if element.oid == pgBytea {
			text = appendBytea(nil, text)
		}
		dst = append(append(append(dst, '"'), stringEscaper.Replace(string(text))...), '"')
	}
	return append(dst, '}')
}
