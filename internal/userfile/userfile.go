// Package userfile reads and writes lists of MQTT users as CSV and JSON. It accepts files as spreadsheets and editors
// save them, and reports anything ambiguous as an error instead of guessing, because a misread password locks a device
// out. No message quotes a password or a hash.
package userfile

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/lacewing-mqtt/lacewing/internal/lazyregexp"
	"github.com/lacewing-mqtt/lacewing/internal/textfile"
)

// Kind is the name of the column that identifies a user.
type Kind string

// The kinds of files.
const (
	Usernames Kind = "username"
	ClientIDs Kind = "clientid"
)

// Limits of a file.
const (
	MaxSize     = 1 << 30   // enough for an export of MaxUsers
	MaxUsers    = 2_000_000 // as many as a cluster holds
	MaxErrors   = 1000      // further errors are only counted
	maxWarnings = 20
	maxRow      = 256 << 10 // bytes; each cell of a row takes memory, even if it is empty
	maxFields   = 1000      // of a user in JSON
	maxPassword = 65535     // the most that a CONNECT packet can carry
)

// User is one row. Exactly one of Password and Hash is set.
type User struct {
	Line           int
	Name           string
	Password, Hash string
	// Algorithm, Salt and SaltPosition describe a Hash that is a bare digest.
	Algorithm, Salt, SaltPosition string
	Superuser                     bool
}

// LineError is an error in one line of a file.
type LineError struct {
	Line    int
	Message string
}

// File is the content of a file. It must not be used unless ErrorCount is 0.
type File struct {
	Users      []User
	Errors     []LineError // at most MaxErrors
	ErrorCount int
	Warnings   []string
	// StatesSuperusers says that the file has a column or field for the flag, or follows EMQX, for which its absence means false.
	StatesSuperusers bool

	kind           Kind
	options        Options
	lines          map[string]int // where each name first appears
	rows           int
	counting       bool // the rows are only counted
	warnedOfDigest bool
}

// Parse reads a CSV or JSON file in UTF-8, or in UTF-16 with a byte order mark.
func Parse(data []byte, kind Kind, o Options) *File {
	f := &File{kind: kind, options: o, lines: map[string]int{}}
	switch {
	case len(data) > MaxSize:
		f.Fail(1, "the file is larger than %d MB", MaxSize>>20)
		return f
	case bytes.HasPrefix(data, []byte("PK\x03\x04")), bytes.HasPrefix(data, []byte("\xd0\xcf\x11\xe0")):
		f.Fail(1, "the file is a workbook or an archive; save it as CSV UTF-8")
		return f
	case bytes.HasPrefix(data, []byte("\x1f\x8b")):
		f.Fail(1, "the file is compressed with gzip; decompress it first")
		return f
	case bytes.HasPrefix(bytes.TrimSpace(data), []byte(`"`)) && json.Valid(data): // as generated clients send a body of the type string
		f.Fail(1, "the whole file is one quoted JSON string; send its text as the request body, without encoding it as JSON")
		return f
	}
	text := strings.TrimRight(strings.TrimLeft(textfile.Decode(data), "\ufeff"), "\x1a")
	text = strings.ReplaceAll(text, "\n\ufeff", "\n") // of a file that was appended
	if heading, _, _ := strings.Cut(text, "\n"); strings.Contains(heading, "\x00") {
		f.Fail(1, "the file contains zero bytes, as UTF-16 without a byte order mark does; save it as UTF-8")
		return f
	}
	read := (*File).readCSV
	if isJSON(text, kind) {
		read = (*File).readJSON
	}
	if most := o.maxRows(); strings.Count(text, "\n") >= most || strings.Count(text, "{") > most { // refuse before the rows fill the memory
		counted := &File{kind: kind, options: o, counting: true}
		read(counted, text)
		if counted.rows > most {
			f.Errors, f.ErrorCount = []LineError{{1, o.describeTooManyRows()}}, 1
			return f
		}
	}
	read(f, text)
	if f.ErrorCount == 0 && len(f.Users) == 0 {
		f.Fail(1, "the file contains no users")
	}
	f.lines = nil
	return f
}

// rowMemory is what an import needs for each row, in bytes.
const rowMemory = 400

// maxRows returns the number of rows that a file may have.
func (o Options) maxRows() int {
	if o.Memory == 0 {
		return MaxUsers
	}
	return int(min(o.Memory/rowMemory, MaxUsers))
}

func (o Options) describeTooManyRows() string {
	if o.maxRows() < MaxUsers {
		return fmt.Sprintf("the file has more than the %d rows that fit into the node's memory; split it", o.maxRows())
	}
	return fmt.Sprintf("the file has more than %d rows; split it", MaxUsers)
}

// jsonStart matches the beginning of a JSON list of users, but not a title such as "[Devices]".
var jsonStart = lazyregexp.New(`^\s*[\[{]\s*([\[\]{}"]|$)`)

func isJSON(text string, kind Kind) bool {
	if jsonStart().MatchString(text) {
		return true
	}
	if start := strings.TrimSpace(text); !strings.HasPrefix(start, "[") && !strings.HasPrefix(start, "{") && !isComment(start) {
		return false
	}
	_, isCSV := (&File{kind: kind}).findHeader(text)
	return !isCSV
}

// Fail records an error.
func (f *File) Fail(line int, format string, args ...any) {
	f.ErrorCount++
	if len(f.Errors) < MaxErrors {
		f.Errors = append(f.Errors, LineError{line, fmt.Sprintf(format, args...)})
	}
}

func (f *File) warn(format string, args ...any) {
	if len(f.Warnings) >= maxWarnings {
		return
	}
	if text := fmt.Sprintf(format, args...); !slices.Contains(f.Warnings, text) {
		f.Warnings = append(f.Warnings, text)
	}
}

// flags holds the ways in which files write a Boolean, in lower case.
var flags = map[string]bool{
	"true": true, "t": true, "1": true, "yes": true,
	"false": false, "f": false, "0": false, "no": false, "": false, "null": false, `\n`: false,
}

// add checks a row and adds it. It returns false if the file has too many rows to continue.
func (f *File) add(u User, c columns, cells []string) bool {
	if f.rows++; f.counting {
		return f.rows <= f.options.maxRows()
	}
	superuser, isFlag := f.readSuperuser(u.Line, c.cell(fieldSuperuser, cells))
	u.Superuser = superuser
	f.StatesSuperusers = f.StatesSuperusers || c[fieldSuperuser] >= 0 || f.options.EMQXField != ""
	problem := f.interpret(&u, c)
	first, repeated := f.lines[u.Name]
	if !repeated {
		f.lines[u.Name] = u.Line
	}
	switch all := u.Name + "," + u.Password + "," + u.Salt; {
	case len(f.Users)+f.ErrorCount >= MaxUsers:
		f.Fail(u.Line, "%s", f.options.describeTooManyRows())
		return false
	case strings.ContainsRune(all, utf8.RuneError):
		f.Fail(u.Line, "the line is not valid UTF-8; save the file with the encoding UTF-8 (in Excel, as CSV UTF-8)")
	case c.cell(fieldNamespace, cells) != "":
		f.Fail(u.Line, "namespaces are not supported, and the user must not replace the global user of that name")
	case problem != "":
		f.Fail(u.Line, "%s", problem)
	case u.Name == "":
		f.Fail(u.Line, "the %s is empty", f.kind)
	case u.Password == "" && u.Hash == "":
		f.Fail(u.Line, "the password is empty")
	case u.Password != "" && u.Hash != "":
		f.Fail(u.Line, "there is both a password and a password_hash; leave one of them empty")
	case u.Password != "" && u.Salt != "":
		f.Fail(u.Line, "there is a salt, so the password is probably a hash; choose its algorithm, or put hashes into password_hash")
	case len(u.Password) > maxPassword:
		f.Fail(u.Line, "the password is longer than %d bytes", maxPassword)
	case !isFlag:
		f.Fail(u.Line, "is_superuser must be true or false")
	case repeated:
		f.Fail(u.Line, "%s %.100q is also on line %d", f.kind, u.Name, first)
	default:
		f.Users = append(f.Users, u)
		if u.Superuser {
			f.warn("the file has superusers, which bypass all access rules")
		}
		// A client must send the same bytes, so nothing is normalized, but these differences are easy to overlook.
		if u.Name != strings.TrimSpace(u.Name) || u.Password != strings.TrimSpace(u.Password) || u.Salt != strings.TrimSpace(u.Salt) {
			f.warn("line %d: the %s, the password or the salt begins or ends with a space", u.Line, f.kind)
		}
		if strings.ContainsFunc(all, func(r rune) bool { return r >= 0x300 && r <= 0x36f }) {
			f.warn("line %d: the %s or the password has a combining accent, which does not match the usual single character", u.Line, f.kind)
		}
	}
	return true
}

// The fields of a row.
const (
	fieldName = iota
	fieldPassword
	fieldHash
	fieldAlgorithm
	fieldSalt
	fieldSaltPosition
	fieldSuperuser
	fieldNamespace // only for EMQX
	fieldCount
)

// labels returns the accepted headings of each field in their normal form, best first.
func (k Kind) labels() [fieldCount][]string {
	name := []string{"username", "userid", "user", "login", "name"}
	if k == ClientIDs {
		name = []string{"clientid", "client", "userid", "name"}
	}
	return [...][]string{name, {"password", "passwd", "pass", "pwd"}, {"passwordhash", "hash"}, {"algorithm", "hashalgorithm"}, {"salt", "passwordsalt"}, {"saltposition"},
		{"issuperuser", "superuser"}, nil}
}

// normalLabel reduces a heading to its lower-case letters and digits.
func normalLabel(heading string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsLetter(r) || unicode.IsDigit(r) {
			return unicode.ToLower(r)
		}
		return -1
	}, heading)
}

// columns holds the index of each field among the headings, or -1.
type columns [fieldCount]int

// findColumns assigns headings to fields. repeated is a heading of a field that appears twice.
func (k Kind) findColumns(headings []string) (c columns, repeated string) {
	normal := make([]string, len(headings))
	for i, h := range headings {
		normal[i] = normalLabel(h)
	}
	for field, labels := range k.labels() {
		c[field] = -1
		for _, label := range labels {
			if i := slices.Index(normal, label); i >= 0 {
				c[field] = i
				if slices.Contains(normal[i+1:], label) {
					repeated = headings[i]
				}
				break
			}
		}
	}
	return c, repeated
}

func (c columns) usable() bool {
	return c[fieldName] >= 0 && (c[fieldPassword] >= 0 || c[fieldHash] >= 0)
}

// cell returns the value of a field, or "".
func (c columns) cell(field int, cells []string) string {
	if i := c[field]; i >= 0 && i < len(cells) {
		return cells[i]
	}
	return ""
}

// user builds a row from its cells.
func (c columns) user(line int, cells []string) User {
	cell := func(field int) string { return c.cell(field, cells) }
	return User{
		Line: line, Name: cell(fieldName), Password: cell(fieldPassword), Hash: strings.TrimSpace(cell(fieldHash)),
		Algorithm: cell(fieldAlgorithm), Salt: cell(fieldSalt), SaltPosition: cell(fieldSaltPosition),
	}
}

// warnUnused names the headings that belong to no field.
func (f *File) warnUnused(c columns, what string, headings []string) {
	for i, h := range headings {
		if h = strings.TrimSpace(h); h != "" && !slices.Contains(c[:], i) {
			f.warn("the %s %.40q is ignored", what, h)
		}
	}
}
