package userfile

import (
	"slices"
	"strings"
)

// A program that was written for EMQX relies on what EMQX refuses and ignores. A lenient reading could make a hash the password,
// or an ordinary user a superuser.

func (f *File) isForEMQX() bool { return f.options.EMQXField != "" }

// findColumns is Kind.findColumns, or its exact form for EMQX.
func (f *File) findColumns(headings []string) (c columns, repeated string) {
	if !f.isForEMQX() {
		return f.kind.findColumns(headings)
	}
	labels := [fieldCount]string{fieldName: "user_id", fieldSuperuser: "is_superuser", fieldNamespace: "namespace"}
	if f.options.EMQXField == HashField {
		labels[fieldHash], labels[fieldSalt] = HashField, "salt"
	} else {
		labels[fieldPassword] = PasswordField
	}
	for field, label := range labels {
		c[field] = -1
		if i := slices.Index(headings, label); label != "" && i >= 0 {
			if c[field] = i; slices.Contains(headings[i+1:], label) {
				repeated = label
			}
		}
	}
	return c, repeated
}

// requiredFields names the fields that each user needs.
func (f *File) requiredFields() string {
	switch f.options.EMQXField {
	case PasswordField:
		return "user_id and password (for password_hash, use type=hash)"
	case HashField:
		return "user_id and password_hash (for password, use type=plain)"
	}
	return string(f.kind) + " and password (or password_hash)"
}

// readSuperuser reads the cell is_superuser of a line. EMQX takes everything but true for false.
func (f *File) readSuperuser(line int, cell string) (superuser, valid bool) {
	superuser, valid = flags[strings.ToLower(strings.TrimSpace(cell))]
	if !f.isForEMQX() {
		return superuser, valid
	}
	if cell != "true" && (superuser || !valid) {
		f.warn("line %d: is_superuser is not exactly true, so the user is an ordinary one", line)
	}
	return cell == "true", true
}
