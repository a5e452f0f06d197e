package mnesia

import (
	"encoding/binary"
	"fmt"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/lacewing-mqtt/lacewing/cli/migrate/emq/internal/term"
)

func word(n int) string                  { return string(binary.BigEndian.AppendUint32(nil, uint32(n))) }
func atom(name string) string            { return string([]byte{119, byte(len(name))}) + name }
func tuple(of ...string) string          { return string([]byte{104, byte(len(of))}) + strings.Join(of, "") }
func record(key int) string              { return tuple(atom("t"), "b"+word(key)) }
func change(op string, key int) string   { return tuple(record(key), record(key), atom(op)) }
func decision(id, outcome string) string { return tuple(atom("decision"), atom(id), atom(outcome)) }

func commit(decision, change string) string {
	return tuple(atom("commit"), atom("node"), decision, "j", "l"+word(1)+change+"j", "j")
}

func logOf(terms ...string) []byte {
	b := []byte(logMagic + logOpen)
	for _, t := range terms {
		b = append(b, word(len(t)+1)+itemMagic+"\x83"+t...)
	}
	return b
}

// detsOf makes a file that was not closed.
func detsOf(terms ...string) []byte {
	b := make([]byte, partsAt+4*parts)
	copy(b[magicAt:], word(detsMagic))
	copy(b[versionAt:], word(detsVersion))
	for _, t := range terms {
		b = append(b, word(len(t)+13)+inUse+word(len(t)+5)+"\x83"+t...)
	}
	return b
}

var files = []struct {
	name, file string
	data       []byte
	want       string
	damaged    bool
}{
	{"damage between items", "t.DCD", logOf(record(1), "?", record(2)), "[[t 1] [t 2]]", true},
	{"cut off", "t.DCD", logOf(record(1), record(2))[:40], "[[t 1]]", true},
	{"empty", "t.DCD", nil, "[]", true},
	{"changes", "t.DCL", logOf(change("write", 1), change("clear_table", 0), change("write", 2), change("write", 3), change("delete", 2)), "[[t 3]]", false},
	{"unknown change", "t.DCL", logOf(change("update_counter", 1)), "[]", true},
	{"decisions", "LATEST.LOG", logOf(
		commit(decision("a", "presume_abort"), change("write", 1)), commit(decision("b", "presume_abort"), change("write", 2)),
		decision("a", "aborted"), decision("b", "committed")), "[[t 2]]", false},
	{"open dets", "t.DAT", detsOf(record(1), record(2)), "[[t 1] [t 2]]", false},
	{"damaged dets", "t.DAT", detsOf("?", record(2)), "[[t 2]]", true},
}

func read(t *testing.T, file string, data []byte) ([]term.Tuple, error) {
	t.Helper()
	db, err := Read(fstest.MapFS{file: {Data: data}})
	if err != nil {
		t.Fatal(err)
	}
	return db.table("t").Records(), db.Damaged[file]
}

func TestRead(t *testing.T) {
	for _, c := range files {
		t.Run(c.name, func(t *testing.T) {
			if got, err := read(t, c.file, c.data); fmt.Sprint(got) != c.want || (err != nil) != c.damaged {
				t.Errorf("got %v, %v; want %s, damaged: %v", got, err, c.want, c.damaged)
			}
		})
	}
}

func TestManyRecords(t *testing.T) {
	all := make([]string, 100_000)
	for i := range all {
		all[i] = record(i)
	}
	for file, data := range map[string][]byte{"t.DCD": logOf(all...), "t.DAT": detsOf(all...)} {
		if got, err := read(t, file, data); len(got) != len(all) || err != nil {
			t.Errorf("%s: got %d records, %v; want %d", file, len(got), err, len(all))
		}
	}
}

func FuzzRead(f *testing.F) {
	for _, c := range files {
		f.Add(c.data)
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		for _, file := range []string{Schema, "t.DAT", "t.DCD", "t.DCL", "LATEST.LOG"} {
			if got, _ := read(t, file, b); len(got) > len(b) {
				t.Errorf("%s: %d records from %d bytes", file, len(got), len(b))
			}
		}
	})
}
