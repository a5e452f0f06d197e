package sink

import (
	"encoding/json"
	"maps"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/internal/rulesql"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/placeholder"
)

// valid returns valid settings of a type, with changes that are given as keys and values.
func valid(kind string, changes ...string) Settings {
	s := map[string]Settings{
		"postgresql": {"url": "postgres://u:hush@a:1,b:2/db", "sql": "INSERT INTO t VALUES (${a})"},
		"mysql":      {"url": "mysql://u:hush@h/db", "sql": "INSERT INTO t VALUES (${a})"},
		"influxdb":   {"url": "http://h/write?db=x&p=hush", "line": "m f=${a}"},
		"kafka":      {"url": "kafka://a:1,b:2", "topic": "t"},
		"http":       {"url": "http://u:hush@h/base", "headers.Authorization": "hush"},
		"mqtt":       {"url": "mqtt://u:hush@h", "topic": "t"},
	}[kind]
	s["type"] = kind
	for i := 0; i < len(changes); i += 2 {
		s[changes[i]] = changes[i+1]
	}
	return s
}

func TestCheck(t *testing.T) {
	for _, kind := range Types() {
		testkit.Must(t, Check(valid(kind.Name)))
	}
	for want, s := range map[string]Settings{
		"type must be":          {"type": "redis"},
		"sql is required":       valid("mysql", "sql", " "),
		"topic does not apply":  valid("mysql", "topic", "t"),
		"unknown key":           valid("http", "colour", "red"),
		"batch_size":            valid("kafka", "batch_size", "0"),
		"one of the schemes":    valid("mysql", "url", "postgres://u:hush@h/db"),
		"without TLS":           valid("mysql", "ssl.cacertfile", "ca.pem"),
		"position_table":        valid("mysql", "position_table", "a; drop table b"),
		"single statement":      valid("mysql", "sql", "INSERT INTO t VALUES (1); COMMIT"),
		"must begin with":       valid("postgresql", "sql", "COMMIT"),
		"quoted identifier":     valid("postgresql", "sql", `INSERT INTO "${a}" VALUES (1)`),
		"in place of $1":        valid("postgresql", "sql", "INSERT INTO t VALUES ($1)"),
		"not a placeholder":     valid("postgresql", "sql", "INSERT INTO t VALUES (${a b})"),
		"write URL":             valid("influxdb", "url", "http://h:8086"),
		"must have the form":    valid("influxdb", "line", "m"),
		"must be a placeholder": valid("influxdb", "line", "m f=1${a}"),
		"without placeholders":  valid("kafka", "topic", "${a}"),
		"Name: value":           valid("http", "header.1", "hush"),
		"valid topic name":      valid("mqtt", "topic", "a/#"),
		"longer than":           valid("http", "body", strings.Repeat("x", 10*maxTemplate)),
	} {
		if err := Check(s); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hush") {
			t.Errorf("got %v, want an error with %q", err, want)
		}
	}
}

func TestSecrets(t *testing.T) {
	for _, kind := range Types() {
		s := valid(kind.Name, "password", "hush")
		masked := Redact(s)
		text, err := json.Marshal(masked)
		preview, _ := Preview(s, rowOf(t, `{"a":1}`))
		if err != nil || strings.Contains(string(text)+preview, "hush") {
			t.Errorf("got %s and %s, %v", text, preview, err)
		}
		if kept, err := KeepSecrets(masked, s); err != nil || !maps.Equal(kept, s) {
			t.Errorf("got %v, %v; want %v", kept, err, s)
		}
		masked["url"] = strings.Replace(masked["url"], "://", "://other", 1)
		if _, err := KeepSecrets(masked, s); err == nil {
			t.Errorf("%s: a stored secret goes to another server", kind.Name)
		}
	}
}

func TestFromConfig(t *testing.T) {
	cfg, err := config.Load(standalone().Table(), config.LoadOptions{Set: []string{
		"sink.a.type=http", "sink.a.url=http://u:p@h", "sink.a.header.1=A: b", "sink.a.timeout=2s", `sink.a.body={"a": "${a}"}`,
	}})
	testkit.Must(t, err)
	want := Settings{"type": "http", "url": "http://u:p@h", "header.1": "A: b", "timeout": "2s", "body": `{"a": "${a}"}`}
	if got := FromConfig(cfg); len(got) != 1 || !maps.Equal(got["a"], want) {
		t.Errorf("got %v", got)
	}
}

func TestPreview(t *testing.T) {
	row := rowOf(t, `{"s":"a\" b,c=d'/&","n":21.5,"i":7,"j":"{\"k\":1}","o":{"x":[1]},"z":null,"up":"..","nl":"a\nb","empty":"","nul":"\u0000",
		"text":"21.5","ms":1700000000123,"seconds":1700000000.12,"iso":"2023-11-14T22:13:20.000000005Z",
		"all":{"a b":1,"on":true,"c":{"d":"2"},"l":[1],"z":null,"time":5}}`)
	for _, c := range []struct {
		settings Settings
		want     string
	}{
		{
			valid("postgresql", "sql", "INSERT INTO t VALUES ('${s}', 'it''s ${i}', ${none}, ${o}, '$1'); "),
			"INSERT INTO t VALUES ($1, $2, $3, $4, '$1')\n-- parameter 1: \"a\\\" b,c=d'/&\"\n-- parameter 2: \"it's 7\"\n-- parameter 3: NULL\n-- parameter 4: \"{\\\"x\\\":[1]}\"",
		},
		{
			valid("influxdb", "line", `m,t=${s},gone=${z} gone=${none},n=${n},i=${i}i,s=${s},q="x ${i}",on=true`),
			`m,t=a"\ b\,c\=d'/& n=21.5,i=7i,s="a\" b,c=d'/&",q="x 7",on=true 1700000000000000000`,
		},
		{valid("influxdb", "line", "m f=${i} ${i}"), "m f=7 7000000000"},
		{valid("influxdb", "line", "m f=${text}f ${ms}"), "m f=21.5 1700000000123000000"},
		{valid("influxdb", "line", "m f=1 ${seconds}", "url", "http://h/api/v3/write_lp?db=x&precision=ms"), "m f=1 1700000000120000000"},
		{valid("influxdb", "line", "m f=1 ${iso}"), "m f=1 1700000000000000005"},
		{valid("influxdb", "line", "m f=1 ${s}"), "the timestamp ${s} is neither a Unix time nor a time in RFC 3339, or is out of range"},
		{valid("influxdb", "line", "m f=${up}f"), `the value ".." of ${up} is not a number`},
		{valid("influxdb", "line", "m ${all},${j}"), `m a\ b=1,on=true,c_d="2",l="[1]",k=1 1700000000000000000`},
		{valid("influxdb", "line", "m ${all}f"), `m a\ b=1,c_d=2 1700000000000000000`},
		{valid("http", "path", "dev/${none}/r"), "${none} in path is empty or has no value"},
		{valid("http", "path", "dev/${empty}"), "${empty} in path is empty or has no value"},
		{valid("influxdb", "line", "m f=${i}", "url", "http://h/write?precision=s"), "m f=7 1700000000000000000"},
		{valid("influxdb", "line", "m,t=${nl} f=1"), `the value "a\nb" of ${nl} cannot be a name or tag in line protocol`},
		{valid("influxdb", "line", "m f=${n}i"), `the value "21.5" of ${n} is not a valid integer`},
		{valid("influxdb", "line", "m f=${none}"), "the row has a value for none of the fields"},
		{
			valid("http", "path", "/d/${s}?id=${lacewing_id}", "body", `{"a":"<${s}>","b":${s},"c":${j},"d":${none},"e":${o}}`),
			"POST http://h/base/d/a%22%20b%2Cc%3Dd%27%2F%26?id=TRIAL-1\nAuthorization: ******\n\n" +
				`{"a":"<a\" b,c=d'/&>","b":"a\" b,c=d'/&","c":{"k":1},"d":null,"e":{"x":[1]}}`,
		},
		{valid("http", "path", "${up}/admin"), `path has a segment "." or ".."`},
		{valid("http", "headers.X", "${nl}"), "the value of the header X contains a control character"},
		{valid("kafka", "value", "<v>${s}</v>"), "topic t, key \"pump\"\n\n<v>a&#34; b,c=d&#39;/&amp;</v>"},
		{valid("mqtt", "topic", "up/${i}", "payload", "${s}"), "PUBLISH up/7 (QoS 1, retain false)\n\na\" b,c=d'/&"},
	} {
		got, err := Preview(c.settings, row)
		if err != nil {
			got = err.Error()
		}
		if got != c.want {
			t.Errorf("got\n%s\nwant\n%s", got, c.want)
		}
	}
}

func TestSeveralRowsInOneStatement(t *testing.T) {
	for text, want := range map[string]string{
		"insert into t (a) values (f(${a}), 1) on conflict do nothing":          "insert into t (a) values (f($1), 1),(f($2), 1) on conflict do nothing",
		"insert into t values (${a}) on conflict (a) do update set n = n + 1":   "",
		"insert into t values (${a}, (select max(n) from t))":                   "",
		"insert into t values (${a}), (${b})":                                   "",
		"insert into t values (${a}) on conflict (a) where b = ${b} do nothing": "",
		"update t set a = ${a}":                                                 "",
	} {
		s, err := parseStatement(text, placeholder.PostgreSQL)
		testkit.Must(t, err)
		if (s.maxRows() > 1) != (want != "") || want != "" && s.text(2) != want {
			t.Errorf("%s: got %d rows and %s", text, s.maxRows(), s.text(s.maxRows()))
		}
	}
}

func TestTargetTable(t *testing.T) {
	for text, want := range map[string]string{
		"INSERT /* x */ IGNORE INTO Iot.`a b` VALUES (${a})": "Iot|a b",
		"update low_priority t set a = ${a}":                 "t",
		"DELETE FROM t WHERE a = ${a}":                       "t",
		"CALL p(${a})":                                       "p",
	} {
		s, err := parseStatement(text, placeholder.MySQL)
		testkit.Must(t, err)
		if got := strings.Join(s.targetName(), "|"); got != want {
			t.Errorf("%s: got %q, want %q", text, got, want)
		}
	}
}

func TestPosition(t *testing.T) {
	random, model := rand.New(rand.NewPCG(1, 2)), map[uint64]bool{}
	var p position
	for range 3000 {
		n := 1 + random.Uint64N(300)
		if p.add(n) == model[n] {
			t.Fatalf("%s: wrong result for %d", p, n)
		}
		model[n] = true
		var err error
		p, err = parsePosition(p.String())
		testkit.Must(t, err)
	}
	if p.String() != "1-300" {
		t.Errorf("got %s", p)
	}
	for n := range uint64(maxSpans) {
		p.add(302 + 2*n)
	}
	if text := p.String(); !strings.HasPrefix(text, "1-302,304-304,") || strings.Count(text, "-") != maxSpans {
		t.Errorf("got %.50s", text)
	}
	p = position{{1, 3}, {6, 9}, {20, 20}}
	if p.addAll(position{{4, 5}, {7, 8}, {11, 12}}); p.String() != "1-9,11-12,20-20" {
		t.Errorf("got %s", p)
	}
}

func FuzzPosition(f *testing.F) {
	f.Add("1-5,7-9", uint32(6))
	f.Fuzz(func(t *testing.T, text string, n uint32) {
		p, err := parsePosition(text)
		if err != nil {
			return
		}
		p.add(uint64(n))
		if p, err = parsePosition(p.String()); err != nil || p.add(uint64(n)) {
			t.Errorf("%d is missing from %s: %v", n, p, err)
		}
	})
}

// FuzzTemplates checks that no template panics, and that a value cannot change the structure of a document or line.
func FuzzTemplates(f *testing.F) {
	f.Add(`m,t=${a} f="${a}",g=${a}i ${a}`, `a\`)
	f.Add(`m ${a},${a}f`, `{"a b":{"c":"\n"}}`)
	f.Add("insert into t values ('${a}', $$${a}$$) -- ${a}", "\" x=1\n")
	body := parseDocument(`{"a":"${a}","b":${a}}`, "")
	line, err := parseLine("m,t=${a} f=${a}")
	testkit.Must(f, err)
	f.Fuzz(func(t *testing.T, text, value string) {
		r := &queuedRow{Value: rulesql.ObjectValue(rulesql.Member{Key: "a", Value: rulesql.StringValue(value)})}
		for _, d := range []placeholder.Dialect{placeholder.MySQL, placeholder.PostgreSQL} {
			if s, err := parseStatement(text, d); err == nil && s.text(s.maxRows()) == "" {
				t.Error("the statement is empty")
			}
		}
		if l, err := parseLine(text); err == nil {
			_, _ = l.append(nil, r, 1) // it may reject the row
		}
		var fields map[string]json.RawMessage
		if out := body.render(r); len(value) < 5000 && (json.Unmarshal(out, &fields) != nil || len(fields) != 2) {
			t.Errorf("got the body %s", out)
		}
		if out, err := line.append(nil, r, 1); err == nil {
			sections := splitLine(string(out), ' ', false, 2)
			if rest := splitLine(sections[1], ' ', true, 0); len(splitLine(sections[0], ',', false, 0)) > 2 || len(rest) != 2 || rest[1] != "0\n" {
				t.Errorf("got the line %q", out)
			}
		}
	})
}
