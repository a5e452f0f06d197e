package rulesql

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"runtime"
	"strings"
	"testing"
)

// message is an input with a few fields and a payload.
type message string

func (m message) Field(name string, _ Dialect) Value {
	switch name {
	case "payload":
		return StringValue(string(m))
	case "topic":
		return StringValue("t/a/b")
	case "clientid", "client_id":
		return StringValue("c1")
	case "qos":
		return IntValue(1)
	}
	return Value{}
}

func (message) Fields(Dialect) []string { return []string{"topic", "username", "payload"} }

// run returns the rows as JSON lines, or "error: " and the error.
func run(sql string, d Dialect, payload string) string {
	s, err := Compile(sql, d)
	if err != nil {
		return "syntax: " + err.Error()
	}
	var e Evaluator
	e.Reset(message(payload))
	rows, err := e.Run(s)
	if err != nil {
		return "error: " + err.Error()
	}
	var lines []string
	for _, row := range rows {
		lines = append(lines, row.Text())
	}
	return strings.Join(lines, "\n")
}

// check compares a result with want. A want that starts with "error:" or "syntax:" names a part of the message.
func check(t *testing.T, what, got, want string) {
	t.Helper()
	for _, prefix := range []string{"error:", "syntax:"} {
		if part, ok := strings.CutPrefix(want, prefix); ok && strings.HasPrefix(got, prefix) && strings.Contains(got, part) {
			return
		}
	}
	if got != want {
		t.Errorf("%.200s\n got %.300s\nwant %s", what, got, want)
	}
}

// cases splits lines of the form "text => result".
func cases(table string) (all [][2]string) {
	for line := range strings.Lines(table) {
		if text, want, ok := strings.Cut(strings.TrimSpace(line), " ==>"); ok {
			all = append(all, [2]string{text, strings.ReplaceAll(strings.TrimSpace(want), " ;; ", "\n")})
		}
	}
	return all
}

const sample = `{"n":7,"f":2.0,"s":"hi","z":null,"t":true,"l":[10,20,30],"o":{"a":1,"x-y":2,"17":3,"from":4},"j":"{\"k\":5}","i":2,` +
	`"big":18446744073709551615,"e":[{"v":1},{"v":2},{"v":"x"}]}`

const expressions = `
1 + 2 * 3 - -4 ==> 11
10 - 2 - 3 ==> 5
4 / 2 ==> 2.0
-7 div 2 ==> -3
-7 mod 2 ==> -1
div(7, 2) + mod(7, 2) ==> 4
1 / 0 ==> error: division by zero
1 mod 0 ==> error: division by zero
1.5 div 1 ==> error: must be an integer
2.5e3 ==> 2500.0
2e3 ==> syntax: invalid number
9223372036854775807 + 1 ==> error: 64 bits
-9223372036854775808 - 1 ==> error: 64 bits
-9223372036854775808 div -1 ==> error: 64 bits
4294967296 * 4294967296 ==> error: 64 bits
9223372036854775808 ==> syntax: 64 bits
'a' + 1.50 ==> "a1.5"
true + 1 ==> error: must be a number
-payload.n ==> -7
[1, 'a', [true]] ==> [1,"a",[true]]
[1..4] ==> [1,2,3,4]
[1..10001] ==> syntax: at most 10000
[-9223372036854775808..9223372036854775807] ==> syntax: at most 10000
null ==> null
"topic" ==> "t/a/b"
payload.o.'x-y' + payload.o."x-y" + payload.o.17 + payload.o.from ==> 11
payload.j.k ==> 5
payload.s.k ==> null
[payload.l[1], payload.l[-1], payload.l[0], payload.l[4], payload.n[1], payload.l[i]] ==> [10,30,null,null,null,20]
[payload.l[2..-1], payload.l[2..9], payload.l[3..2]] ==> [[20,30],[20,30],[]]
payload.l[0..1] ==> error: start at 1
payload.n[1..2] ==> error: only an array
payload.big ==> 18446744073709551615
[str(payload.big), is_int(payload.big), payload.big > 1, try_int(payload.big), float(payload.big)] ==> ["18446744073709551615",true,true,null,18446744073709552000.0]
payload.big + 1 ==> error: 64 bits
[payload.big != json_decode('18446744073709551614'), payload.big > json_decode('18446744073709551614'), payload.big = payload.big] ==> [true,true,true]
[json_decode('-9223372036854775809') < -9223372036854775808, json_decode('99999999999999999999') < json_decode('100000000000000000000')] ==> [true,true]
[payload.big = '18446744073709551615', payload.big = '18446744073709551614'] ==> [true,false]
json_encode(json_decode('{"a":["x\ud83d", "\ude00\ud83d\ude00"]}')) ==> "{\"a\":[\"x\\ud83d\",\"\\ude00😀\"]}"
payload.big = 18446744073709551616.0 ==> error: 64 bits
json_decode('[0.12345678901234567890, 1e400, 1e-400, 1.50, 1.00000000000000000e2]') ==> [0.12345678901234567890,1e400,1e-400,1.5,100.0]
json_decode('0.50000000000000000001') * 2 ==> 1.0
abs(json_decode('1e400')) ==> error: 64 bits
[str(1.5e-12), 'x' + 1.0e-7, str(0.1 + 0.2), str(123456789.1), str(4.0)] ==> ["0.0000000000015","x0.0000001","0.30000000000000004","123456789.1","4.0"]
[payload.z > 20, payload.z <= 20, 20 < payload.t, payload.l >= 20, payload.o > 20, payload.z != 20, '21' > 20] ==> [false,false,false,false,false,true,true]
json_encode(mput('Correlation-Data', hexstr2bin('9F01C3'), map_new())) ==> "{\"Correlation-Data-Base64\":\"nwHD\"}"
mget('big', payload) ==> 18446744073709551615
[2 = 2.0, '2' = 2, 10 > '9.5', true = 'true', payload.z = 'null', [1] = [1.0], 'a' < 'b'] ==> [true,true,true,true,true,true,true]
[nope = nada, nope != 1, nope = 1, nope < 1, nope <> 'x'] ==> [true,false,false,false,false]
[payload.z > 1000, 1 < false, false < payload.z, payload.z < true, true < payload.o, payload.o < [], [] < ''] ==> [false,false,true,true,true,true,true]
9007199254740993 > 9007199254740992.0 ==> true
1 = 'one' ==> error: cannot compare
json_decode('{"a":1,"b":2}') = json_decode('{"b":2,"a":1.0}') ==> true
[2 IN (1, 2), 2 in (2.0, '2'), 2 NOT IN (3), [1] IN ([1.0])] ==> [true,false,true,false]
[NOT 1, not (true AND false), NOT 1 = 2, payload.t and true, false AND 1/0 = 1, true OR 1/0 = 1] ==> [false,true,true,true,false,true]
[topic =~ 't/#', topic =~ 't/+', 'a' =~ 'a/#', '$SYS/a' =~ '#', 'a/' =~ 'a/+', nope =~ '#'] ==> [true,false,true,false,true,false]
CASE WHEN 1 > 2 THEN 1/0 WHEN 2 > 1 THEN 'b' ELSE 'c' END ==> "b"
case 2 when 2.0 then 'float' when 2 then 'int' end ==> "int"
CASE WHEN false THEN 1 END ==> null
[abs(-2), abs(-2.5), ceil(1.1), floor(-1.1), round(2.5), round(-2.5)] ==> [2,2.5,2,-2,3,-3]
[sqrt(4), power(2, 3), fmod(-7, 2), log10(1000), log2(8), cos(0)] ==> [2.0,8.0,-1.0,3.0,3.0,1.0]
sqrt(-1) ==> error: finite
round(1.0e19) ==> error: 64 bits
[bitand(6, 3), bitor(6, 3), bitxor(6, 3), bitnot(0), bitsl(1, 4), bitsr(-8, 1), bitsr(1, 99)] ==> [2,7,5,-1,16,-4,0]
bitsl(1, 63) ==> error: 64 bits
[int(-7.1), int(true), int('+007'), int('1.9'), float('2'), float(3.14159, 2), float(0.125, 2)] ==> [-8,1,7,1,2.0,3.14,0.13]
int(' 1') ==> error: not a number
[str(4.0), str(0.1 + 0.2), str(nope), str(payload.z), str([104,105]), float2str(1.500, 5), float2str(2.5, 0)] ==> ["4.0","0.30000000000000004","undefined","null","[104,105]","1.5","3"]
[bool(1), bool(0.0), bool('true'), bool(false)] ==> [true,false,true,false]
bool(2) ==> error: bool
[is_null(nope), is_null(payload.z), is_null_var(payload.z), is_not_null_var(0), is_num(1.0), is_int(1.0), is_map(payload.j)] ==> [true,false,true,true,true,false,false]
[is_empty(''), is_empty([]), is_empty(map_new()), is_empty(' ')] ==> [true,true,true,false]
[coalesce(nope, 1), coalesce(payload.z, 1), coalesce([nope, 2]), coalesce_ne('', 3), coalesce_ne([[], nope, 4])] ==> [1,null,2,3,4]
[upper('é'), lower('É'), reverse('añb'), strlen('añb'), bytesize('añb'), bitsize('a'), ascii('A'), trim(' a '), ltrim(' a '), rtrim(' a ')] ==> ["É","é","bña",3,4,8,65,"a","a "," a"]
upper(nope) ==> error: must be a string, not undefined
[substr('añbc', 1), substr('añbc', 1, 2), substr('a', 5), substr('abc', 1, 9)] ==> ["ñbc","ñb","","bc"]
substr('a', -1) ==> error: at least 0
[concat('a', 1), concat([1, 'b']), join_to_string([1, 2]), join_to_string('-', ['a', 'b'])] ==> ["a1","1b","1, 2","a-b"]
[split('a;;b;', ';'), split('a;;b', ';', 'notrim'), split('a;b;c', ';', 'leading'), split('a;b;', ';', 'trailing'), split(';a', ';', 'leading_notrim')] ==> [["a","b"],["a","","b"],["a","b;c"],["a;b"],["","a"]]
[tokens('a,b;;c', ',;'), tokens(unescape('a\nb'), ',', 'nocrlf')] ==> [["a","b","c"],["a","b"]]
[pad('a', 3), pad('a', 3, 'leading', 'xy'), pad('a', 4, 'both', '.'), pad('abc', 1)] ==> ["a  ","xyxya",".a..","abc"]
pad('a', 9999999999) ==> error: exceeds the limit
[replace('aXbX', 'X', '-'), replace('aXbX', 'X', '-', 'leading'), replace('aXbX', 'X', '-', 'trailing')] ==> ["a-b-","a-bX","aXb-"]
[find('a.b.c', '.'), find('a.b.c', '.', 'trailing'), find('a', 'x'), rm_prefix('ab', 'a'), rm_prefix('ab', 'x')] ==> [".b.c",".c","","b","ab"]
[regex_match('abc', 'b'), regex_extract('k=12', '(\w)=(\d+)(x)?'), regex_extract('a', 'b(c)'), regex_match('abc', 'b' + 'd')] ==> [true,["k","12"],[],false]
regex_replace('a1b22', '(\d)+', '<\1&\&>') ==> "a<11&>b<222&>"
regex_match('a', '(?=a)') ==> syntax: RE2
sprintf('~s ~p ~b ~.2f ~~~n~p', 'a', 1.5, 3, 2.0, 'b') ==> "a 1.5 3 2.00 ~\n<<\"b\">>"
sprintf('~s') ==> error: more arguments
unescape('\x41\t\\') ==> "A\t\\"
unescape('\q') ==> error: unknown escape
[nth(2, payload.l), first(payload.l), last(payload.l), length(payload.l), sublist(2, payload.l), sublist(2, 9, payload.l), contains(10.0, payload.l), contains(10, payload.l)] ==> [20,10,30,3,[10,20],[20,30],false,true]
first([]) ==> error: no element
length('abc') ==> error: must be an array
[map_get('o.a', payload), map_get('q', payload, 5), mget('o.a', payload), map_put('a.b', 1, map_new()), mput('a.b', 1, '{"c":2}')] ==> [1,5,null,{"a":{"b":1}},{"c":2,"a.b":1}]
[map_keys(map('{"b":1,"a":2,"b":3}')), map_values('{"b":1,"a":2}'), map_to_entries('{"a":1}'), map_size('{"a":1,"a":2}')] ==> [["a","b"],[2,1],[{"key":"a","value":1}],1]
map('[1]') ==> error: an object
[md5('a'), sha('a'), substr(sha256('a'), 0, 8)] ==> ["0cc175b9c0f1b6a831c399e269772661","86f7e437faa5a7fce15d1ddcb9eaeaea377667b8","ca978112"]
[base64_encode('a'), base64_decode('YQ=='), bin2hexstr('z'), hexstr2bin('7a7A')] ==> ["YQ==","a","7A","zz"]
base64_decode('YQ') ==> error: base64
json_encode(json_decode(' [1.0, "\u00e9\ud83d\ude00\n", 1E2, 18446744073709551615] ')) ==> "[1.0,\"é😀\\n\",100.0,18446744073709551615]"
[gunzip(gzip('a')), unzip(zip('b')), zip_uncompress(zip_compress('c')), gunzip(hexstr2bin('1F8B0800000000000003CB48CDC9C9070086A6103605000000'))] ==> ["a","b","c","hello"]
[subbits(hexstr2bin('9F4E58'), 8), subbits(hexstr2bin('9F4E58'), 9, 8), subbits(hexstr2bin('9F4E58'), 1, 16, 'integer', 'signed', 'big'), subbits(hexstr2bin('9F4E58'), 1, 16, 'integer', 'unsigned', 'little')] ==> [159,78,-24754,20127]
[subbits(hexstr2bin('3FC00000'), 1, 32, 'float'), subbits(hexstr2bin('3E00'), 1, 16, 'float'), subbits('ab', 9, 8, 'bits'), subbits('a', 9, 1)] ==> [1.5,1.5,"b",null]
[rfc3339_to_unix_ts('2024-02-23T15:56:30.535+08:00', 'millisecond'), rfc3339_to_unix_ts(unix_ts_to_rfc3339(1708675000123456, 'microsecond'), 'microsecond')] ==> [1708674990535,1708675000123456]
format_date('millisecond', '+05:45', '%Y-%m-%d %H:%M:%S.%3N %6N %z %:z %::z %q', 1708675000123) ==> "2024-02-23 13:41:40.123 123000 +0545 +05:45 +05:45:00 %q"
[date_to_unix_ts('second', '%Y-%m-%d %H:%M:%S%:z', '1970-01-02 00:00:00+01:00'), date_to_unix_ts('millisecond', 3600, '%Y%m%d %S.%3N%z', '19700102 00.5+0100')] ==> [82800,79200500]
date_to_unix_ts('second', '%Y-%m-%d', '2023-02-29') ==> error: not a valid date
[timezone_to_offset_seconds('Z'), timezone_to_offset_seconds('-01:30:05'), timezone_to_offset_seconds('+0800')] ==> [0,-5405,28800]
[now_timestamp() > 1700000000, strlen(uuid_v4()), strlen(uuid_v4_no_hyphen()), random() < 1, getenv('PATH'), is_str(now_rfc3339('millisecond'))] ==> [true,36,32,true,"",true]
[jq('.l[] | . * 2', payload), jq('{a: (.a / 2)}', payload.o), jq('$ENV, env', '1')] ==> [[20,40,60],[{"a":0.5}],[{},{}]]
jq('def f: f; f', '1', 5) ==> error: time limit
jq('[range(.)] - [range(.; 2 * .)] | length', '100000', 50) ==> error: time limit
[try_float(' 21.5 '), try_float(2), try_float('1e3'), try_float('nan'), try_float(payload.none), try_float([1])] ==> [21.5,2.0,1000.0,null,null,null]
[try_int('-7.1'), try_int(true), try_int('unavailable'), try_int(1.0e30)] ==> [-8,1,null,null]
[try_bool('ON'), try_bool('off'), try_bool(1), try_bool('0'), try_bool(2), try_bool(payload.none)] ==> [true,false,true,false,null,null]
jq('error("no")', '1') ==> error: no
jq(payload.s, '1') ==> syntax: string literal
jq('import "a" as a; 1', '1') ==> syntax: jq
[topic(), topic(2), qos(), clientid(), username()] ==> ["t/a/b","a",1,"c1",null]
[timezone_to_second('+08:00'), sprintf_s('~s=~p', ['a', 1]), is_map(flags()), is_null(flag('none')), is_null(clientip()) = is_null(peerhost())] ==> [28800,"a=1",true,true,true]
join_to_sql_values_string([1, 'a', payload.none, [2], true, hexstr2bin('27')]) ==> "1, 'a', NULL, '[2]', 'true', '\\''"
topic(4) ==> error: no level 4
kv_store_get('a') ==> syntax: unknown function "kv_store_get"
UPPER('a') ==> syntax: unknown function
upper() ==> syntax: takes 1 argument, not 0
`

func TestExpressions(t *testing.T) {
	for _, c := range cases(expressions) {
		got := run("SELECT "+c[0]+` AS v FROM "#"`, 5, sample)
		if value, ok := strings.CutPrefix(got, `{"v":`); ok {
			got = strings.TrimSuffix(value, "}")
		}
		check(t, c[0], got, c[1])
	}
}

const statements = `
select * from "t/#" ==> {"topic":"t/a/b","username":null,"payload":"{\"a\":{\"b\":1},\"l\":[1,2,3]}"}
SELECT payload.a.b, payload.l[2] FROM 't/#' -- comment ==> {"payload":{"a":{"b":1},"l":[2]}}
SELECT payload.l[2..3] FROM "#" ==> {"payload":{"l":[2,3]}}
SELECT payload.a FROM "#" WHERE payload.l[1] = 1 ==> {"payload":{"a":{"b":1}}}
SELECT 1 AS payload.x FROM "#" WHERE payload.l[1] = 1 ==>
SELECT 1 AS payload.x FROM "#" ==> {"payload":{"x":1}}
SELECT payload, 1 AS payload.a.c FROM "#" ==> {"payload":{"a":{"b":1,"c":1},"l":[1,2,3]}}
SELECT 1 AS a, 2 AS a.b, 3 a.c, a.b + 1 AS n, 9 AS n FROM "#" ==> {"a":{"b":2,"c":3},"n":9}
SELECT [1,2] AS a, 5 AS a[2], 6 AS a[9], 0 AS a[0], 7 AS a[-0], 8 AS a[-1], 1 AS b[0] FROM "#" ==> {"a":[0,1,5,8],"b":[1]}
SELECT nope AS topic, topic AS t FROM "#" ==> {"topic":null,"t":"t/a/b"}
SELECT nope AS topic FROM "#" WHERE topic = 't/a/b' ==>
SELECT 1 AS payload.x, payload.l[1..1] AS s FROM "#" ==> {"payload":{"x":1},"s":[1]}
SELECT payload.a.b AS b FROM "#" WHERE b = 1 AND qos = 1; ==> {"b":1}
SELECT 1 + 1 FROM "#" ==> {"1 + 1":2}
SELECT 1 / 0 AS x FROM "#" WHERE false ==> error: division by zero
FOREACH payload.l DO item FROM "#" ==> {"item":1} ;; {"item":2} ;; {"item":3}
FOREACH payload.a.b AS m, payload.l AS e DO e + m AS v, v * 2 AS w, clientid INCASE e > 1 FROM "#" WHERE length(e) = 3 ==> {"v":3,"w":6,"clientid":"c1"} ;; {"v":4,"w":8,"clientid":"c1"}
FOREACH payload.l DO payload.a.b AS b INCASE item = payload.a.b FROM "#" ==> {"b":1}
FOREACH 5 AS k, [1] AS payload FROM "#" ==> {"topic":"t/a/b","username":null,"payload":1,"k":5}
FOREACH payload.a FROM "#" ==>
FOREACH payload FROM "#" ==>
FOREACH payload.l DO 1 / (item - 3) AS v FROM "#" ==> error: division by zero
FOREACH * FROM "#" ==> syntax: must be an array
SELECT a FROM "a/#/b" ==> syntax: line 1, column 15: "a/#/b" is not a valid topic filter
SELECT topic FROM "$events/client_check_authn_complete", "#" ==> {"topic":"t/a/b"}
SELECT a FROM "$events/sys/alarm_activated" ==> syntax: would never run
SELECT a FROM "#", "$events/client_check_authn_completed" ==> syntax: unknown event
SELECT a FROM "$events/nope" ==> syntax: unknown event
SELECT a FROM "$share/g/a" ==> syntax: shared subscription
SELECT 'é' é é FROM "#" ==> syntax: column 14: expected FROM
SELECT 'a FROM "#" ==> syntax: column 8: the quote ' is not closed
SELECT a FROM "#" WHERE ==> syntax: the statement ends
DELETE FROM "#" ==> syntax: SELECT or FOREACH
`

func TestStatements(t *testing.T) {
	for _, c := range cases(statements) {
		check(t, c[0], run(c[0], 5, `{"a":{"b":1},"l":[1,2,3]}`), c[1])
	}
}

func TestDialectsAndPayloads(t *testing.T) {
	for _, c := range []struct {
		d                  Dialect
		sql, payload, want string
	}{
		{5, `SELECT payload.a AS a FROM "#"`, ``, "error: not valid JSON"},
		{5, `SELECT payload.a AS a FROM "#"`, `{"a":1,}`, "error: not valid JSON"},
		{5, `SELECT payload.a AS a FROM "#"`, `{"a":1} x`, "error: not valid JSON"},
		{5, `SELECT payload.a AS a FROM "#"`, `{"a":1,"\u0061":2}`, `{"a":2}`},
		{5, `SELECT payload AS a FROM "#"`, "\xff\x00", `{"a":"\\xFF00"}`},
		{5, `FOREACH json_decode(payload) DO item FROM "#"`, `[1]`, `{"item":1}`},
		{5, "\uFEFFSELECT\r\n\tqos -- x\r\nFROM \"#\"\r\n", ``, `{"qos":1}`},
		{5, "SELECT qos\n  FROM", ``, "syntax: line 2, column 7"},
		{5, `SELECT qos FROM "#" WHERE nope != 1`, ``, ``},
		{4, `SELECT qos FROM "#" WHERE nope != 1`, ``, `{"qos":1}`},
		{3, `SELECT payload.a AS a, client_id FROM "message.publish" WHERE topic =~ "t/#"`, `text`, `{"a":null,"client_id":"c1"}`},
		{3, `SELECT qos FROM "message.publish" WHERE username = 'undefined' AND payload.a != 5 AND NOT payload.a > 5`, `{}`, `{"qos":1}`},
		{3, `SELECT clientid FROM "message.publish"`, ``, `syntax: unknown column "clientid"`},
		{3, `SELECT topic FROM "client.connected"`, ``, `syntax: unknown column "topic"`},
		{3, `SELECT * FROM "t/#"`, ``, "syntax: unknown event"},
		{6, `SELECT * FROM "t/#"`, ``, "syntax: unknown dialect"},
	} {
		check(t, c.sql, run(c.sql, c.d, c.payload), c.want)
	}
}

func TestSources(t *testing.T) {
	for _, c := range []struct {
		d       Dialect
		sql     string
		events  []Event
		filters []string
	}{
		{5, `SELECT * FROM "a/+", 'b', "$events/client/connected", "$events/client_connected"`, []Event{MessagePublish, ClientConnected}, []string{"a/+", "b"}},
		{4, `SELECT * FROM "$events/client_check_acl_complete", "$events/message/delivery_dropped"`, []Event{AccessChecked, DeliveryDropped}, nil},
		{3, `SELECT * FROM "message.publish" WHERE qos = 1 AND topic =~ 'a/#'`, []Event{MessagePublish}, []string{"a/#"}},
		{3, `SELECT * FROM "message.publish" WHERE qos = 1 OR topic =~ 'a/#'`, []Event{MessagePublish}, nil},
		{3, `SELECT payload.t AS topic FROM "message.publish" WHERE topic =~ 'a/#'`, []Event{MessagePublish}, nil},
	} {
		if s, err := Compile(c.sql, c.d); err != nil || !reflect.DeepEqual(s.Events, c.events) || !reflect.DeepEqual(s.Filters, c.filters) {
			t.Errorf("%s: got %+v, %v", c.sql, s, err)
		}
	}
}

func TestLimits(t *testing.T) {
	var bomb bytes.Buffer
	w := gzip.NewWriter(&bomb)
	w.Write(make([]byte, MaxDecompressed+1))
	w.Close()
	list := func(n int) string { return `{"l":[` + strings.Repeat("0,", n-1) + `0]}` }
	for _, c := range []struct{ sql, payload, want string }{
		{"SELECT " + strings.Repeat("(", 100) + "1" + strings.Repeat(")", 100) + " FROM t", "", "syntax: nested more than"},
		{"SELECT " + strings.Repeat("NOT ", 100) + "1 FROM t", "", "syntax: nested more than"},
		{"SELECT " + strings.Repeat("- ", 100) + "a FROM t", "", "syntax: nested more than"},
		{"SELECT " + strings.Repeat("a,", MaxColumns) + "a FROM t", "", "syntax: columns"},
		{"SELECT " + strings.Repeat("1+", MaxLength) + "1 FROM t", "", "syntax: longer than"},
		{"SELECT 'x' AS a, " + strings.Repeat("[a, a] AS a, ", 100) + "1 FROM t", "", "error: exceeds the limit"},
		{"SELECT 'x' AS a, " + strings.Repeat("a + a AS a, ", 100) + "1 FROM t", "", "error: exceeds the limit"},
		{"SELECT gunzip(payload) FROM t", bomb.String(), "error: larger than 8 MB"},
		{"SELECT payload[1] FROM t", strings.Repeat("[", 1e6), "error: nested more than"},
		{"SELECT replace(payload, 'a', payload) FROM t", strings.Repeat("a", 1e5), "error: exceeds the limit"},
		{"SELECT regex_replace(payload, 'a', payload) FROM t", strings.Repeat("a", 1e5), "error: exceeds the limit"},
		{"FOREACH payload.l DO item FROM t", list(MaxRows + 1), "error: more than 100000 rows"},
		{"FOREACH payload.l FROM t", list(MaxRows), "error: exceeds the limit"},
		{"FOREACH payload.l INCASE contains(1, payload.l) FROM t", list(100000), "error: exceeds the limit"},
		{"FOREACH payload.l DO item INCASE item > 0 FROM t", list(100000), ""},
	} {
		check(t, c.sql, run(c.sql, 5, c.payload), c.want)
	}
}

func mustCompile(t testing.TB, sql string) *Statement {
	t.Helper()
	s, err := Compile(sql, 5)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// Rows share the Evaluator's buffers, and must stay intact while further statements run on the same input.
func TestRowsOutliveLaterRuns(t *testing.T) {
	var fields []string
	for i := range 100 {
		fields = append(fields, fmt.Sprintf(`"k%d":%d`, i%90, i))
	}
	var e Evaluator
	for range 2 {
		e.Reset(message("{" + strings.Join(fields, ",") + "}"))
		var rows []Value
		for i := range 90 {
			more, err := e.Run(mustCompile(t, fmt.Sprintf(`SELECT payload.k%d AS v, map_size(payload) AS n FROM t`, i)))
			if err != nil {
				t.Fatal(err)
			}
			rows = append(rows, more...)
		}
		for i, row := range rows {
			if i < 10 {
				i += 90
			}
			check(t, "row", row.Text(), fmt.Sprintf(`{"v":%d,"n":90}`, i))
		}
	}
}

func TestWarnings(t *testing.T) {
	var got []string
	e := Evaluator{Warn: func(w string) { got = append(got, w) }}
	e.Reset(message(sample))
	e.Run(mustCompile(t, `SELECT payload.tmp AS a.t, is_null(nope) AS b FROM t WHERE nope = 1 OR payload.n > 1`))
	want := []string{"nope = 1 compares an undefined value", "the column a.t is undefined"}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestJQMemoryLimit(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("only Linux limits the memory of a process")
	}
	const payload = `{"mark":"#","level":500000000,"i":30000000}`
	for _, program := range []string{".mark * .level | length", ".i as $i | [] | .[$i] = 1 | length"} {
		check(t, program, run(`SELECT jq('`+program+`', payload, 10000) AS n FROM "t"`, 5, payload), "error: memory limit")
	}
	check(t, "the next call", run(`SELECT jq('.mark * 3', payload) AS n FROM "t"`, 5, payload), `{"n":["###"]}`)
}

func TestShapeOfRows(t *testing.T) {
	placeholders := []string{"a", "clientid", "item.x", "payload", "payload.temp", "temp"}
	for sql, want := range map[string]string{
		`SELECT payload.temp AS temp, json_encode(1) AS a.b`: "[clientid item.x payload payload.temp] [a.b]",
		`SELECT payload.hum, payload AS p, p AS q, 1 AS p`:   "[a clientid item.x payload.temp temp] [q]",
		`SELECT *, CASE WHEN qos = 1 THEN payload END AS a`:  "[item.x temp] [a payload]",
		`FOREACH payload.l`: "[a temp] [payload]",
		`FOREACH json_encode(1) AS j, payload.l AS e DO e.t AS temp, j AS a, clientid`: "[item.x payload payload.temp] [a j]",
	} {
		s := mustCompile(t, sql+` FROM "t"`)
		check(t, sql, fmt.Sprint(s.Unyielded(placeholders), s.JSONColumns()), want)
	}
}

func TestTemplates(t *testing.T) {
	row := Row{Value: ObjectValue(Member{"a", FloatValue(4)}, Member{"p", StringValue(`{"b":{"c":"x"}}`)}, Member{"u", Value{}})}
	for _, c := range cases(`
		${a}/${.a}/${p.b.c}/${p.b}/${nope}/${a.b} ==> 4.0/4.0/x/{"c":"x"}/undefined/undefined
		${$}{a} $a ${} ${a-b} ${a ${a} ==> ${a} $a ${} ${a-b} ${a 4.0
		${.} ==> {"a":4.0,"p":"{\"b\":{\"c\":\"x\"}}","u":null}`) {
		check(t, c[0], ParseTemplate(c[0]).Render(row), c[1])
	}
	row.UndefinedAsText = true
	if got := ParseTemplate("${.}").Render(row); !strings.HasSuffix(got, `"u":"undefined"}`) {
		t.Errorf("got %s", got)
	}
}

func TestStoredFormatIsFixed(t *testing.T) {
	nested, _ := ParseJSON(`[{"k": 1}]`)
	row := Row{ObjectValue(Member{"u", Value{}}, Member{"s", StringValue("\xff")}, Member{"i", IntValue(-2)}, Member{"b", BoolValue(true)}, Member{"j", nested}), true}
	const want = "\x01\x07\x05\x01u\x00\x01s\x05\x01\xff\x01i\x03\x03\x01b\x02\x02\x01j\x06\x01\x08\x08{\"k\": 1}"
	if got := string(row.AppendStored(nil)); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	back, err := ParseStored([]byte(want))
	if err != nil || back.Member("s").Str() != "\xff" || string(back.AppendJSON(nil)) != `{"u":"undefined","s":"\\xFF","i":-2,"b":true,"j":[{"k":1}]}` {
		t.Errorf("got %s, %v", back.AppendJSON(nil), err)
	}
}

func FuzzStatement(f *testing.F) {
	for _, c := range cases(expressions) {
		f.Add("SELECT "+c[0]+" FROM t", sample, byte(2))
	}
	for _, c := range cases(statements) {
		f.Add(c[0], sample, byte(1))
	}
	f.Fuzz(func(t *testing.T, sql, payload string, dialect byte) {
		s, err := Compile(sql, Dialect(3+dialect%3))
		if err != nil {
			if e, ok := errors.AsType[*SyntaxError](err); !ok || e.Line < 1 || e.Column < 1 {
				t.Fatalf("error without a position: %v", err)
			}
			return
		}
		if strings.Contains(sql, "jq") {
			return // a program may use its whole time limit
		}
		e := Evaluator{Warn: func(string) {}}
		e.Reset(message(payload))
		rows, _ := e.Run(s)
		for _, row := range rows {
			text := row.Text()
			back, err := ParseStored(Row{Value: row}.AppendStored(nil))
			if !json.Valid([]byte(text)) || err != nil || back.Text() != text {
				t.Fatalf("row %s was stored as %s: %v", text, back.Text(), err)
			}
		}
	})
}

// FuzzJSON compares the parser with encoding/json.
func FuzzJSON(f *testing.F) {
	for _, seed := range []string{sample, `"\ud83d\ude00\ud83d"`, `-0.0e-1`, `01`, `[1,]`, `{"a":1,"a":[{}]}`, `tru`, `"\u12"`, ` null `} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		v, err := ParseJSON(text)
		if strings.ToValidUTF8(text, "") != text || strings.Count(text, "[")+strings.Count(text, "{") > MaxJSONDepth {
			return
		}
		if json.Valid([]byte(text)) != (err == nil) {
			t.Fatalf("%q: %v", text, err)
		}
		var want, got any
		if json.Unmarshal([]byte(text), &want) != nil {
			return
		}
		if out, _ := v.MarshalJSON(); json.Unmarshal(out, &got) != nil || !reflect.DeepEqual(got, want) {
			t.Fatalf("%q became %q", text, out)
		}
	})
}

func FuzzTemplateAndStoredRow(f *testing.F) {
	f.Add("a${p.b}${$}${.}${", Row{Value: ObjectValue(Member{"p", StringValue(sample)})}.AppendStored(nil))
	f.Fuzz(func(t *testing.T, text string, stored []byte) {
		row, err := ParseStored(stored)
		if got := ParseTemplate(text).Render(row); err == nil && !strings.Contains(text, "${") && got != text {
			t.Fatalf("%q became %q", text, got)
		}
	})
}

func TestImportedRulesKeepShortFloats(t *testing.T) {
	s, err := Compile(`SELECT 0.1 + 0.2 AS sum, 1.5e-12 AS tiny, 1 / 3 AS third, payload.v AS sent FROM "#"`, 5)
	if err != nil {
		t.Fatal(err)
	}
	var e Evaluator
	e.Reset(message(`{"v":0.30000000000000004}`))
	rows, err := e.Run(s)
	if err != nil {
		t.Fatal(err)
	}
	got := ParseTemplate("${sum} ${tiny} ${third} ${sent}").Render(Row{Value: rows[0], UndefinedAsText: true})
	check(t, "the text", got, "0.3 0.0000000000015 0.3333333333333333 0.30000000000000004")
}
