package userfile

import (
	"cmp"
	"strings"

	"github.com/lacewing-mqtt/lacewing/internal/lazyregexp"
)

var (
	// formulaError matches what Excel, LibreOffice and Google Sheets save for a failed formula or a narrow column. The
	// errors are translated, and all translations but those of #N/A end in ! or ?.
	formulaError = lazyregexp.New(`^(#[¡¿]?[\p{Lu}/0_. ]{3,16}[!?]|#(N/[ADB]|N\.A\.|NV|NAME|GETTING_DATA|SAKNAS|Н/Д|I/T)|#{3,}|(Err|Fehler) ?:5\d\d)$`)
	// noValue matches what databases and scripts write for a missing value.
	noValue = lazyregexp.New(`(?i)^(null|\\N|\(null\)|<null>|\[null\]|nil|<nil>|none|nan|n/a|undefined)$`)
	// hexDigest matches the lengths of MD5, SHA-1 and SHA-2, also with the prefix that a dump gives binary columns.
	hexDigest = lazyregexp.New(`^(?:\\{1,2}x|0x)?((?i:[0-9a-f]{32}|[0-9a-f]{40}|[0-9a-f]{56}|[0-9a-f]{64}|[0-9a-f]{96}|[0-9a-f]{128}))$`)
	// base64Digest matches the lengths of MD5, SHA-1, SHA-256 and SHA-512.
	base64Digest = lazyregexp.New(`^([A-Za-z0-9+/]{22}==|[A-Za-z0-9+/]{27}=|[A-Za-z0-9+/]{43}=|[A-Za-z0-9+/]{86}==)$`)
	// masked matches what an export shows in place of a password.
	masked = lazyregexp.New(`^[*•●]{3,}$`)
	// labeledHash matches the hashes of crypt, MySQL, LDAP, PostgreSQL, Django, Spring and Werkzeug.
	labeledHash = lazyregexp.New(`^(\$(1|2[abxy]?|5|6|7|y|apr1|argon2(i|d|id)|scrypt|pbkdf2[\w-]*)\$\S{20,}|\*[0-9A-F]{40}|\{(S?SHA\d*|S?MD5|CRYPT)\}\S{13,}|(SCRAM-SHA-256|pbkdf2_sha\d+|PBKDF2)\$\S{20,}|` +
		`md5[0-9a-f]{32}|\{(bcrypt|scrypt|pbkdf2|argon2|sha256|SHA-\d+)(@\w+)?\}\S{20,}|(scrypt|pbkdf2:sha\d+)(:\d+)*\$\S{20,})$`)
)

// Options say how to read the hashes of the rows that do not say it themselves.
type Options struct {
	// Memory, if not 0, limits the number of rows to what fits into that many bytes.
	Memory int64
	// Algorithm is the name of a hash, or "plain". With a hash, a file that has no column for hashes has them in its
	// column for passwords.
	Algorithm    string
	SaltPosition string // "prefix", "suffix" or "disable"

	// EMQXField, if it is not empty, is the field that must have the passwords. The file is then read as strictly as EMQX
	// reads it, and the other options do not apply.
	EMQXField string
}

// The values of Options.EMQXField.
const (
	PasswordField = "password"
	HashField     = "password_hash"
)

// interpret applies the options to a row, and checks that its password is one. It returns the problem, or "".
func (f *File) interpret(u *User, c columns) string {
	for _, cell := range []*string{&u.Hash, &u.Salt, &u.Algorithm, &u.SaltPosition} {
		if !f.isForEMQX() && noValue().MatchString(strings.TrimSpace(*cell)) {
			*cell = ""
		}
	}
	password := strings.TrimSpace(u.Password)
	switch {
	case formulaError().MatchString(u.Name) || formulaError().MatchString(password) || formulaError().MatchString(u.Salt):
		return "a value is a spreadsheet's error text; fix the formula, or format the column as text and enter the value again"
	case noValue().MatchString(password) && u.Hash == "":
		return "the password is a marker for a missing value; enter a password, or remove the line"
	case noValue().MatchString(password):
		u.Password = ""
	case strings.Contains(u.Name+u.Password, "\ufeff"):
		return "a value contains a byte order mark; if you joined two files, put a line break between them"
	}
	if f.isForEMQX() {
		if u.Password != "" {
			u.Algorithm = "plain"
		}
		return ""
	}
	u.Algorithm, u.SaltPosition = normalLabel(u.Algorithm), cmp.Or(normalLabel(u.SaltPosition), f.options.SaltPosition)
	if u.Algorithm == "" && (u.Hash != "" || c[fieldHash] < 0 || f.options.Algorithm == "plain") {
		if u.Algorithm = f.options.Algorithm; u.Algorithm != "" && u.Algorithm != "plain" && u.Hash == "" {
			u.Password, u.Hash = "", password
		}
	}
	if u.SaltPosition == "disable" {
		u.Salt = ""
	}
	if u.Algorithm == "plain" && u.Password == "" {
		u.Password, u.Hash = u.Hash, ""
	}
	if m := hexDigest().FindStringSubmatch(u.Hash); m != nil {
		u.Hash = m[1]
	}
	return f.checkHash(u, c)
}

// checkHash looks for a hash in place of a password, and for a salt whose position is unknown.
func (f *File) checkHash(u *User, c columns) string {
	salted := u.Salt != "" && u.Hash != "" && !strings.HasPrefix(u.Hash, "$")
	switch {
	case u.SaltPosition != "" && u.SaltPosition != "prefix" && u.SaltPosition != "suffix" && u.SaltPosition != "disable":
		return "the salt_position must be prefix, suffix or disable"
	case salted && u.SaltPosition == "" && f.options.Algorithm != "":
		return "there is a salt, so choose its position: prefix or suffix"
	case salted && u.SaltPosition == "" && u.Algorithm != "":
		f.warn("the salts are taken to precede the passwords; if they follow them, choose the salt position suffix")
	case u.Algorithm == "plain":
	case masked().MatchString(u.Password):
		return "the password is masked; export the file again with the passwords or their hashes"
	case labeledHash().MatchString(u.Password):
		return "the password is a hash; put hashes into password_hash"
	case hexDigest().MatchString(u.Password) && c[fieldSalt] >= 0 && c[fieldHash] < 0:
		return "the password looks like a hash; choose its algorithm, or the algorithm plain if it is the password itself"
	case !f.warnedOfDigest && base64Digest().MatchString(u.Password):
		f.warnedOfDigest = true
		f.warn("line %d and possibly others: the password looks like a hash in Base64, but is imported as the password itself; if it is a hash, convert it to hexadecimal and choose its algorithm", u.Line)
	case hexDigest().MatchString(u.Password) && !f.warnedOfDigest:
		f.warnedOfDigest = true
		f.warn("line %d and possibly others: the password looks like a hash, but is imported as the password itself; if it is a hash, choose its algorithm", u.Line)
	}
	return ""
}
