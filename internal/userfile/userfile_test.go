package userfile

import (
	"bytes"
	"encoding/csv"
	"fmt"
	"io"
	"iter"
	"runtime"
	"slices"
	"strings"
	"testing"
	"unicode"
	"unicode/utf8"
)

func describe(f *File) string {
	var parts []string
	for _, u := range f.Users {
		parts = append(parts, fmt.Sprintf("%d:%s=%s", u.Line, u.Name, u.Password+u.Hash))
	}
	return strings.Join(parts, " ")
}

var accepted = []struct{ name, file, want string }{
	{"plain", "username,password\na,1\nb,2", "2:a=1 3:b=2"},
	{"spreadsheet", "\ufeffUser Name;PASSWORD;Site\r\na;1,5;x\r\n;;\r\n\r\nb;\"2;\"\"3\";\r\n", `2:a=1,5 5:b=2;"3`},
	{"title and sep line", "sep=;\nDevices, March\n\npassword;user\n1;a\n", "5:a=1"},
	{"UTF-16 with tabs", "\xff\xfeu\x00s\x00e\x00r\x00\t\x00p\x00w\x00d\x00\n\x00\xe4\x00\t\x001\x00", "2:ä=1"},
	{"aligned", "username , password\na        , 1 \nb        , \" 2\"\n", "2:a=1 3:b= 2"},
	{"appended files", "username,password\na,1\n# more\nusername,password\n#b,2\n", "2:a=1 5:#b=2"},
	{"appended files in another case", "username,password\na,1\nUsername,Password\nb,2\n", "2:a=1 4:b=2"},
	{"appended files with byte order marks", "\ufeffusername,password\r\na,1\r\n\ufeff\"username\",password\r\nb,2\r\n", "2:a=1 4:b=2"},
	{"title in brackets", "[Devices]\nusername,password\na,#1!\n", "3:a=#1!"},
	{"null beside a hash", "username,password,password_hash\na,NULL,$x\nb,2,\\N\n", "2:a=$x 3:b=2"},
	{"guarded formula", "username,password\n'=a,'=1\n'b,2\n", "2:=a='=1 3:'b=2"},
	{"note with line breaks", "note,username,password\n\"x\ny\",a,\" 1\"\n,b,2\n", "2:a= 1 4:b=2"},
	{"username before name", "name,username,password_hash\nPump,a,$x\n", "2:a=$x"},
	{"JSON array", "[\n{\"username\": \"a\", \"password\": \" 1\"},\n{\"UserName\": 7, \"password\": 2, \"tags\": [1]}\n]", "2:a= 1 3:7=2"},
	{"JSON Lines", "{\"user_id\":\"a\",\"password\":\"1\"}\r\n{\"user_id\":\"b\",\"password\":null,\"password_hash\":\"$x\"}\r\n", "1:a=1 2:b=$x"},
	{"wrapped JSON", "{\"count\": 1, \"users\":\n[{\"name\":\"a\",\"password\":\"1\"}]}", "2:a=1"},
}

func TestAcceptedFiles(t *testing.T) {
	for _, c := range accepted {
		if f := Parse([]byte(c.file), Usernames, Options{}); f.ErrorCount > 0 || describe(f) != c.want {
			t.Errorf("%s: got %q with errors %v, want %q", c.name, describe(f), f.Errors, c.want)
		}
	}
}

var rejected = []struct{ file, want string }{
	{"", "1 the file has no header"},
	{"a,hunter2\n", "1 the file has no header"},
	{"a:$7$101$c2FsdA==$aGFzaA==\n", "1 the file has no header line, and looks like a password file of mosquitto"},
	{`"username,password\na,hunter2\n"`, "1 the whole file is one quoted JSON string"},
	{` "[{\"username\": \"a\", \"password\": \"hunter2\"}]"` + "\n", "1 the whole file is one quoted JSON string"},
	{"clientid,password\na,hunter2\n", "1 the file has no header line with the columns username"},
	{"PK\x03\x04", "1 the file is a workbook"},
	{"username,password\n,\n", "1 the file contains no users"},
	{"username,password,Password\n", "1 the column \"password\" appears twice"},
	{"username,password\na,hunter2\n\na,hunter2\n", `4 username "a" is also on line 2`},
	{"username,password\na\n", "2 the password is empty"},
	{"username,password\n,hunter2\n", "2 the username is empty"},
	{"username,password\na,hunter2,3\n", "2 the line has more columns"},
	{"username,password\na, hunter2\n", "2 the password begins or ends with a space"},
	{"username,password\na,hunter2\"\nb,2\n", "2 a quote is misplaced"},
	{"username,password\na,\"hunter2\nb,2\"\n", "2 a value contains a line break"},
	{"username,password\nM\xfcller,hunter2\n", "2 the line is not valid UTF-8"},
	{"username;password\n8,61234E+14;hunter2\n", "2 a spreadsheet has shortened"},
	{"username,password,password_hash\na,hunter2,$x\n", "2 there is both"},
	{"username;password\nvalve;#NAME?\n", "2 a value is a spreadsheet's error"},
	{"username;password\nvalve;#N/A\n", "2 a value is a spreadsheet's error"},
	{"username;password\n#WERT!;hunter2\n", "2 a value is a spreadsheet's error"},
	{"username,password\nvalve,NULL\n", "2 the password is a marker"},
	{`[{"username": "valve", "password": "null"}]`, "1 the password is a marker"},
	{"username,password\nNULL,hunter2\n", "2 the username is a marker"},
	{"username,password\na,1\npassword,login\n", "3 the line looks like the header"},
	{"id,username,password,salt\n1,a," + strings.Repeat("5e", 32) + ",\n", "2 the password looks like a hash"},
	{"username,password\na,*" + strings.Repeat("5E", 20) + "\n", "2 the password is a hash"},
	{"username,password\na,{bcrypt}$2b$10$" + strings.Repeat("x", 53), "2 the password is a hash"},
	{"username,password\na,scrypt:32768:8:1$salt$" + strings.Repeat("5e", 64), "2 the password is a hash"},
	{"username,password\na,pbkdf2:sha256:600000$salt$" + strings.Repeat("5e", 32), "2 the password is a hash"},
	{"username,password\na,md5" + strings.Repeat("5e", 16), "2 the password is a hash"},
	{"username,password\na,********", "2 the password is masked"},
	{"username,password,password_salt\na,hunter2,x\n", "2 there is a salt"},
	{"username,password_hash,salt_position\na,5e,behind\n", "2 the salt_position must be"},
	{"username,password,salt\na,hunter2,x\n", "2 there is a salt"},
	{"[\n{\"username\": \"a\",\n\"password\": hunter2}]", "3 the text is not valid JSON"},
	{"// pumps\n[]", "1 JSON does not allow comments; remove this one"},
	{"[{\"username\": \"a\",\n/* new */ \"password\": \"b\"}]", "2 JSON does not allow comments; remove this one"},
	{`[{"username": "a", "password": "hunter2"}`, "1 the JSON text is incomplete"},
	{`["hunter2"]`, "1 expected a user"},
	{`[{"username": "a", "password": "hunter2`, "1 the JSON text is incomplete"},
	{`[{"username": "a", "password": true}]`, `1 the field "password" must be a string`},
	{`[{"username": "a", "password": "1", "password": "hunter2"}]`, `1 the field "password" appears twice`},
	{`[{"username": "a"}]`, "1 the user needs the fields"},
}

func TestRejectedFiles(t *testing.T) {
	for _, c := range rejected {
		f := Parse([]byte(c.file), Usernames, Options{})
		if got := fmt.Sprint(f.Errors, f.Warnings); f.ErrorCount != 1 || !strings.HasPrefix(got, "[{"+c.want) || strings.Contains(got, "hunter2") {
			t.Errorf("%q: got %s, want one error %q that does not quote the password", c.file, got, c.want)
		}
	}
}

func TestTooManyRowsAreRefusedBeforeTheyAreKept(t *testing.T) {
	f := Parse([]byte("username,password\n"+strings.Repeat("a,1\n", MaxUsers+1)), Usernames, Options{})
	if f.ErrorCount != 1 || len(f.Users) > 0 || f.Errors[0].Message != (Options{}).describeTooManyRows() {
		t.Errorf("got %d users and %d errors, want only %q", len(f.Users), f.ErrorCount, Options{}.describeTooManyRows())
	}
}

func TestMemoryStaysNearTheSizeOfTheFile(t *testing.T) {
	many := func(s string) string { return strings.Repeat(s, (4<<20)/len(s)) }
	for _, c := range [][2]string{
		{"username,password\na,1\n" + many(","), "{3 the row is longer than 256 KB"},
		{"username,password\n" + many("\"\n\",,,,"), "{2 the row is longer"},
		{"a" + many(",") + "\n", "no header line"},
		{`{"username":"a","password":[` + many("{},") + "0]}", "must be a string"},
		{`{"username":"a"` + many(`,"":0`) + "}", "expected a user"},
		{"username,password\n" + many("pump-0042,secret\n"), "the 1000 rows that fit"},
	} {
		var before, after runtime.MemStats
		data := []byte(c[0])
		runtime.ReadMemStats(&before)
		f := Parse(data, Usernames, Options{Memory: 1000 * rowMemory})
		runtime.ReadMemStats(&after)
		if got, times := fmt.Sprint(f.Errors), (after.TotalAlloc-before.TotalAlloc)/uint64(len(data)); !strings.Contains(got, c[1]) || times > 30 {
			t.Errorf("%.40q: got %.200s after allocating %d times its size, want %q", c[0], got, times, c[1])
		}
	}
}

func TestInvisibleDifferencesAreWarnings(t *testing.T) {
	f := Parse([]byte("{\"user\": \"a \", \"password\": \"1\"}\n{\"user\": \"u\u0308\", \"password\": \"1\"}"), Usernames, Options{})
	if len(f.Users) != 2 || len(f.Warnings) != 2 || !strings.Contains(f.Warnings[0], "space") || !strings.HasPrefix(f.Warnings[1], "line 2") {
		t.Errorf("got %d users and the warnings %q", len(f.Users), f.Warnings)
	}
}

func TestDigestsFromDumps(t *testing.T) {
	digest := strings.Repeat("5e", 32)
	for _, value := range []string{`\x` + digest, `\\x` + digest, "0x" + digest, strings.Repeat("X", 43) + "="} {
		file := []byte("username,password\na," + value)
		if f := Parse(file, Usernames, Options{}); !strings.Contains(fmt.Sprint(f.Warnings), "looks like a hash") {
			t.Errorf("%s: got the warnings %q, want one about a hash", value, f.Warnings)
		}
		if f := Parse(file, Usernames, Options{Algorithm: "sha256"}); strings.HasSuffix(value, digest) && describe(f) != "2:a="+digest {
			t.Errorf("%s: got %q, want the bare digest", value, describe(f))
		}
	}
}

func TestSuperuserFlag(t *testing.T) {
	users := []User{{Name: "a", Hash: "$x"}, {Name: "b", Hash: "$y", Superuser: true}}
	files := []string{"user_id;password;Is Superuser\na;1;\nb;2; TRUE\n"}
	for _, write := range []func(io.Writer, Kind, iter.Seq[User]) error{WriteCSV, WriteJSON} {
		var b strings.Builder
		if err := write(&b, Usernames, slices.Values(users)); err != nil {
			t.Fatal(err)
		}
		files = append(files, b.String())
	}
	for _, file := range files {
		if f := Parse([]byte(file), Usernames, Options{}); len(f.Users) != 2 || f.Users[0].Superuser || !f.Users[1].Superuser || len(f.Warnings) != 1 {
			t.Errorf("%q: got %+v, errors %v and warnings %q", file, f.Users, f.Errors, f.Warnings)
		}
	}
	if f := Parse([]byte("username,password,is_superuser\na,1,maybe"), Usernames, Options{}); f.ErrorCount != 1 {
		t.Errorf("an unclear flag gave the errors %v", f.Errors)
	}
}

func TestFilesForEMQX(t *testing.T) {
	for _, c := range []struct{ field, file, want string }{
		{PasswordField, `[{"user_id": "a", "password_hash": "0a"}]`, "needs the fields user_id and password"},
		{PasswordField, "user_id,password_hash\na,0a", "no header line"},
		{HashField, `[{"user_id": "a", "password": "` + strings.Repeat("0a", 32) + `"}]`, "needs the fields user_id and password_hash"},
		{PasswordField, `[{"user_id": "a", "password": "1", "namespace": "n"}]`, "namespaces are not supported"},
		{PasswordField, "user_id,password,namespace\na,1,n", "namespaces are not supported"},
		{PasswordField, "username,password\na,1", "no header line"},
		{PasswordField, "user_id;password\na;1", "no header line"},
		{PasswordField, `[{"user_id": "a", "password": "1", "password_hash": "0a", "salt": "s", "namespace": null}]`, "1//false"},
		{HashField, `[{"user_id": "a", "password": "1", "password_hash": "0a", "is_superuser": true}]`, "/0a/true"},
		{PasswordField, "user_id, password, is_superuser\na, 1, true", "1//true"},
		{PasswordField, "user_id,password,is_superuser\na,1,TRUE", "1//false"},
		{PasswordField, "user_id,password,superuser\na,1,true", "1//false"},
		{PasswordField, `[{"user_id": "a", "password": "1", "is_superuser": 1}]`, "1//false"},
	} {
		f := Parse([]byte(c.file), Usernames, Options{EMQXField: c.field})
		got := fmt.Sprint(f.Errors)
		if f.ErrorCount == 0 {
			got = fmt.Sprintf("%s/%s/%t", f.Users[0].Password, f.Users[0].Hash, f.Users[0].Superuser)
		}
		if !strings.Contains(got, c.want) {
			t.Errorf("%s: got %s, want %s", c.file, got, c.want)
		}
	}
}

func TestErrorsAreLimitedAndCounted(t *testing.T) {
	f := Parse([]byte("username,password\n"+strings.Repeat("a,\n", 2*MaxErrors)), Usernames, Options{})
	if len(f.Errors) != MaxErrors || f.ErrorCount != 2*MaxErrors {
		t.Errorf("got %d errors of %d", len(f.Errors), f.ErrorCount)
	}
}

// FuzzRoundTrip also checks that a spreadsheet would not run an exported name.
func FuzzRoundTrip(f *testing.F) {
	for _, name := range []string{"a", "=1+1", "'=x", "''+x", " @x", "-1", `a";=1;"`, " a ", "'", "#a", "＝1", "username"} {
		f.Add(name)
	}
	f.Fuzz(func(t *testing.T, name string) {
		if strings.TrimSpace(name) == "" || strings.ContainsRune(name, utf8.RuneError) || strings.ContainsFunc(name, unicode.IsControl) || scientific().MatchString(name) {
			return
		}
		for i, write := range []func(io.Writer, Kind, iter.Seq[User]) error{WriteCSV, WriteJSON} {
			var b bytes.Buffer
			if err := write(&b, ClientIDs, slices.Values([]User{{Name: name, Hash: "$x"}})); err != nil {
				t.Fatal(err)
			}
			if file := Parse(b.Bytes(), ClientIDs, Options{}); describe(file) != "2:"+name+"=$x" {
				t.Errorf("%q was read as %q with errors %v", b.String(), describe(file), file.Errors)
			}
			if rows, _ := csv.NewReader(&b).ReadAll(); i == 0 && strings.IndexAny(strings.TrimSpace(rows[1][0]), "=+-@") == 0 {
				t.Errorf("the cell %q is a formula", rows[1][0])
			}
		}
	})
}

func FuzzParse(f *testing.F) {
	for _, c := range accepted {
		f.Add([]byte(c.file))
	}
	for _, c := range rejected {
		f.Add([]byte(c.file))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		field := []string{"", PasswordField, HashField}[len(data)%3]
		file, seen := Parse(data, Usernames, Options{EMQXField: field}), map[string]bool{}
		if file.ErrorCount == 0 && len(file.Users) == 0 {
			t.Error("neither users nor an error")
		}
		for _, u := range file.Users {
			if u.Name == "" || seen[u.Name] || (u.Password == "") == (u.Hash == "") || !utf8.ValidString(u.Name+u.Password) {
				t.Errorf("accepted %+v", u)
			}
			seen[u.Name] = true
		}
	})
}
