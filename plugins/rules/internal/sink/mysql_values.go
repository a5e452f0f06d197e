package sink

import (
	"strconv"
	"strings"

	"github.com/lacewing-mqtt/lacewing/internal/rulesql"
)

// mysqlKind says how a column reads a parameter.
type mysqlKind int

const (
	mysqlOther mysqlKind = iota
	mysqlText
	mysqlBytes
	mysqlJSON
	mysqlMembers // ENUM and SET
)

// mysqlColumn is the type of a column. Its zero value stands for a parameter that is part of an expression.
type mysqlColumn struct {
	kind       mysqlKind
	definition string // such as enum('off','on')
	isFlag     bool   // it is too short for the text "false", so it gets a boolean as 1 or 0
}

// newMySQLColumn takes the data_type, the column_type and the character_maximum_length of the catalog.
func newMySQLColumn(dataType, definition string, length int64) mysqlColumn {
	c := mysqlColumn{definition: definition}
	switch {
	case dataType == "json":
		c.kind = mysqlJSON
	case dataType == "enum", dataType == "set":
		c.kind = mysqlMembers
	case strings.HasSuffix(dataType, "text"), strings.HasSuffix(dataType, "char"):
		c.kind, c.isFlag = mysqlText, length < int64(len("false"))
	case strings.HasSuffix(dataType, "blob"), strings.HasSuffix(dataType, "binary"):
		c.kind, c.isFlag = mysqlBytes, length < int64(len("false"))
	}
	return c
}

func (c mysqlColumn) needsText() bool { return c.kind != mysqlOther && c.kind != mysqlBytes }

// argument returns the value that is bound to the parameter t.
func (c mysqlColumn) argument(t template, r *queuedRow) any {
	v := argument(t, r)
	switch {
	case isMissing(v):
		return nil
	case c.kind == mysqlJSON: // MySQL accepts only text for it
		return string(appendJSONArgument(nil, v, t, r))
	case v.Kind() == rulesql.Bool && (c.kind == mysqlOther || c.isFlag):
		return v.Bool()
	case c.kind != mysqlOther:
		// The server has no booleans. It would round a number to the length of the column, or read it as the position of a member.
		return string(appendScalar(nil, v))
	case v.Kind() == rulesql.Int:
		return v.Int()
	case v.Kind() == rulesql.Float && v.ExactText() != "":
		return v.ExactText()
	case v.Kind() == rulesql.Float:
		return v.Float()
	}
	return v.Str()
}

// checkMembers is like checkRows for the ENUM and SET columns. If an integer is not one of their members, the server reads it as a
// position even as text, and stores another value without an error.
func (db *mySQL) checkMembers(rows []*queuedRow) (fault error) {
	for i, t := range db.parameters {
		c := db.columns[i]
		if c.kind != mysqlMembers {
			continue
		}
		for _, r := range rows {
			text, _ := c.argument(t, r).(string)
			if isInteger(text) && !c.hasMember(text) {
				r.fault = unfitf("%.40q is not a member of %.200s", text, c.definition)
				fault = r.fault
			}
		}
	}
	return fault
}

// isInteger reports whether the server can read text as the position of a member, or as the bits of a SET.
func isInteger(text string) bool {
	_, err := strconv.ParseUint(strings.TrimLeft(strings.TrimSpace(text), "+-"), 10, 64)
	return err == nil
}

// hasMember takes a text without quotes and commas.
func (c mysqlColumn) hasMember(text string) bool {
	return strings.Contains(c.definition, "('"+text+"'") || strings.Contains(c.definition, ",'"+text+"'")
}
