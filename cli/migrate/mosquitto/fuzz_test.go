package mosquitto

import (
	"strings"
	"testing"
)

func fuzzText(f *testing.F, seed string, parse func(r *reader, text string)) {
	f.Add(sample(f, seed))
	dir := f.TempDir()
	f.Fuzz(func(t *testing.T, text string) {
		sniff(seed, []byte(text))
		r := newReader(dir, table)
		parse(r, text)
		check(t, r.inv)
	})
}

func FuzzConf(f *testing.F) {
	inside := strings.NewReplacer(" /", " _", "\t/", " _", `\`, "_", "..", "_", "\v", "_", "\f", "_") // no file outside of the folder
	fuzzText(f, "mosquitto.conf", func(r *reader, text string) { r.readBroker("mosquitto.conf", inside.Replace(text)) })
}

func FuzzPasswords(f *testing.F) {
	fuzzText(f, "passwd", func(r *reader, text string) { r.passwords("passwd", text) })
}

func FuzzACL(f *testing.F) {
	fuzzText(f, "acl", func(r *reader, text string) {
		r.policy = newPolicy()
		r.aclFile(r.policy, "acl", text)
		r.rules(true)
	})
}

func FuzzDynsec(f *testing.F) {
	fuzzText(f, "dynamic-security.json", func(r *reader, text string) {
		r.policy = newPolicy()
		if r.dynsec("json", text) == nil {
			r.rules(true)
		}
	})
}

func FuzzDB(f *testing.F) {
	for _, name := range []string{"1.4.db", "1.5.db", "1.6.db", "2.1.db"} {
		f.Add([]byte(sample(f, name)))
	}
	f.Fuzz(func(t *testing.T, data []byte) { restored(t, data) })
}
