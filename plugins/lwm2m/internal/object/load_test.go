package object

import (
	_ "embed"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"unicode/utf16"
)

//go:embed testdata/30000.xml
var sampleXML string

func edited(oldNew ...string) string { return strings.NewReplacer(oldNew...).Replace(sampleXML) }

func loadFiles(t *testing.T, files map[string]string) (*Definitions, error) {
	dir := t.TempDir()
	for name, text := range files {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return Load(dir)
}

func TestLoad(t *testing.T) {
	wide := must(binary.Append(nil, binary.LittleEndian, utf16.Encode([]rune("\ufeff"+edited("UTF-8", "UTF-16")))))
	for _, c := range []struct{ name, text, want string }{
		{"BOM and CRLF", "\ufeff" + edited("\n", "\r\n"), ""},
		{"UTF-16", string(wide), ""},
		{"Latin-1", edited("UTF-8", "ISO-8859-1", "é", "\xe9", "°", "\xb0"), ""},
		{"padded", edited("<Type>", "<Type>\n ", "30000", " 30000 ", "Float", "float"), ""},
		{"bad type", edited("Float", "Real"), `!a.XML: line 12: resource 4: unknown type "Real"`},
		{"bad resource ID", edited(`"300"`, `"x"`), `!line 18: resource ID "x"`},
		{"no object ID", edited("30000", ""), "!line 3: ObjectID"},
		{"syntax", edited("</Name>", "</Nom>"), "!a.XML: XML syntax error on line 4"},
		{"empty", "", "!no XML"},
		{"large", strings.Repeat(" ", 4<<20+1), "!larger than 4 MB"},
	} {
		t.Run(c.name, func(t *testing.T) {
			d, err := loadFiles(t, map[string]string{"a.XML": c.text})
			check(t, "", err, c.want)
			if err == nil && !reflect.DeepEqual(d, sample) {
				t.Errorf("got %v, want %v", d, sample)
			}
		})
	}
}

func TestLoadPassesOver(t *testing.T) {
	d, err := loadFiles(t, map[string]string{
		"DDF.xml":    "<DDFList><Item><ObjectID>9</ObjectID></Item></DDFList>",
		"Common.xml": edited("MODefinition", "CommonResources"),
		"._a.xml":    "\x00\x05",
		"a.xml.bak":  sampleXML,
	})
	if err != nil || !reflect.DeepEqual(d, Core()) {
		t.Errorf("got %v, %v; want the core objects", d, err)
	}
}

func TestLoadOverrides(t *testing.T) {
	d := must(loadFiles(t, map[string]string{"a.xml": edited("30000", "3"), "b.xml": edited("30000", "3", "Corelnk", "Float")}))
	check(t, fmt.Sprint(d.objects[3][9].kind, d.objects[3][13].kind, Core().objects[3][9].kind), nil, "Float Time Integer")
}

func TestObjectVersions(t *testing.T) {
	d := must(loadFiles(t, map[string]string{
		"a.xml": sampleXML,
		"b.xml": edited("</ObjectID>", "</ObjectID><ObjectVersion>2.0</ObjectVersion>", "<Type>Integer", "<Type>Float"),
	}))
	for version, want := range map[string]string{"": "1069547520", "1.0": "1069547520", "2.0": "1.5", "3.0": "1.5"} {
		var v Versions
		if version != "" {
			d.Announce(&v, 30000, version)
		}
		items, err := d.For(v).Decode(path("30000/0"), TLV, []byte(unhex("c4023fc00000")))
		check(t, show(items), err, "/30000/0/2="+want)
	}
}

func TestLoadMissing(t *testing.T) {
	if _, err := Load(filepath.Join(t.TempDir(), "none")); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("got %v, want fs.ErrNotExist", err)
	}
}
