// Package object implements the data model of LwM2M 1.0 and 1.1: paths, the definitions that give resources their
// types, and the encodings of values. It decodes a device's response into Items and encodes a command's Inputs as a
// payload. Time and memory are linear in the input, and errors are worded for the sender of the command.
package object

import (
	"fmt"
	"strings"
)

// Definitions holds the types of resources. It is immutable, so it is safe for concurrent use.
type Definitions struct {
	objects map[uint16]resources
}

type resources map[uint16]resource

type resource struct {
	kind     kind
	multiple bool
}

// A kind is a data type of the standard.
type kind uint8

const (
	kindNone kind = iota // executable, or not defined
	kindString
	kindInteger
	kindUnsigned
	kindFloat
	kindBoolean
	kindOpaque
	kindTime
	kindObjlnk
	kindCorelnk
)

var kindNames = [...]string{"None", "String", "Integer", "Unsigned Integer", "Float", "Boolean", "Opaque", "Time", "Objlnk", "Corelnk"}

func (k kind) String() string { return kindNames[k] }

var noSeparators = strings.NewReplacer(" ", "", "_", "", "-", "")

// parseKind reads the name of a type, whatever its letter case and word separator.
func parseKind(name string) (kind, error) {
	bare := noSeparators.Replace(strings.TrimSpace(name))
	if bare == "" {
		return kindNone, nil
	}
	for k, known := range kindNames {
		if strings.EqualFold(bare, noSeparators.Replace(known)) {
			return kind(k), nil
		}
	}
	return kindNone, fmt.Errorf("unknown type %.40q: the types of LwM2M are %s", name, strings.Join(kindNames[1:], ", "))
}

// resource returns the definition for a path that holds a value, or the zero resource.
func (d *Definitions) resource(p Path) resource {
	return d.objects[p[0]][p[2]]
}
