package rulesql

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"
)

var timeFunctions = map[string]*function{
	"now_timestamp": cheap(0, 1, func(a args) Value { return a.timestamp(time.Now(), a.unit(0)) }),
	"now_rfc3339":   fn(0, 1, func(a args) Value { return formatRFC3339(time.Now(), a.unit(0)) }),
	"unix_ts_to_rfc3339": fn(1, 2, func(a args) Value {
		return formatRFC3339(a.time(0, a.unit(1)), a.unit(1))
	}),
	"rfc3339_to_unix_ts": fn(1, 2, func(a args) Value {
		t, err := time.Parse(time.RFC3339Nano, strings.Replace(strings.ToUpper(a.str(0)), " ", "T", 1))
		if err != nil {
			a.failf("%s is not a time in the format of RFC 3339", excerpt(a.str(0)))
		}
		return a.timestamp(t, a.unit(1))
	}),
	"format_date":                fn(3, 4, formatDate),
	"date_to_unix_ts":            fn(3, 4, parseDate),
	"timezone_to_offset_seconds": fn(1, 1, offsetInSeconds),
	"timezone_to_second":         fn(1, 1, offsetInSeconds),
}

func offsetInSeconds(a args) Value { return IntValue(int64(a.offset(0))) }

// timeUnit is the number of units in a second.
type timeUnit int64

var timeUnits = map[string]timeUnit{"second": 1, "millisecond": 1e3, "microsecond": 1e6, "nanosecond": 1e9}

func (a args) unit(i int) timeUnit {
	return timeUnits[a.option(i, "second", "millisecond", "microsecond", "nanosecond")]
}

// The Unix times of the start of year 0 and of year 10000.
const firstSecond, endSecond = -62167219200, 253402300800

func (a args) time(i int, u timeUnit) time.Time {
	seconds, fraction := a.int(i)/int64(u), a.int(i)%int64(u)
	if seconds < firstSecond || seconds >= endSecond {
		a.failf("the time is not within the years 0 to 9999: check its unit")
	}
	return time.Unix(seconds, fraction*(1e9/int64(u)))
}

func (a args) timestamp(t time.Time, u timeUnit) Value {
	whole := a.multiply(t.Unix(), int64(u))
	sum := whole + int64(t.Nanosecond())/(1e9/int64(u))
	a.checkRange(sum >= whole)
	return IntValue(sum)
}

var fractionLayouts = map[timeUnit]string{1e3: ".000", 1e6: ".000000", 1e9: ".000000000"}

func formatRFC3339(t time.Time, u timeUnit) Value {
	return StringValue(t.Format("2006-01-02T15:04:05" + fractionLayouts[u] + "-07:00"))
}

var offsetPattern = regexp.MustCompile(`^(?:[Zz]|([+-])(\d\d)(?::?(\d\d)(?::?(\d\d))?)?)`)

// cutOffset reads an offset from UTC at the start of s.
func cutOffset(s string) (seconds int, rest string, ok bool) {
	m := offsetPattern.FindStringSubmatch(s)
	if m == nil {
		return 0, s, false
	}
	for _, digits := range m[2:] {
		n, _ := strconv.Atoi(digits) // 0 if the part is absent
		seconds = 60*seconds + n
		if n > 59 {
			return 0, s, false
		}
	}
	if m[1] == "-" {
		seconds = -seconds
	}
	return seconds, s[len(m[0]):], true
}

// offset returns an offset from UTC in seconds.
func (a args) offset(i int) int {
	const day = 24 * 60 * 60
	if v := a.v[i].unquote(); v.Kind() == Int && v.Int() > -day && v.Int() < day {
		return int(v.Int())
	} else if v.Str() == "local" {
		_, seconds := time.Now().Zone()
		return seconds
	}
	seconds, rest, ok := cutOffset(a.v[i].Str())
	if !ok || rest != "" {
		a.failf("argument %d must be an offset from UTC: Z, local, +hh:mm[:ss], +hhmm, or seconds", i+1)
	}
	return seconds
}

// dateVerbs are the placeholders of a date format. For a number, field is its position among year, month, day, hour,
// minute, second and nanosecond. For an offset, layout is not empty.
var dateVerbs = []dateVerb{
	{text: "%Y", field: 0, digits: 4}, {text: "%m", field: 1, digits: 2}, {text: "%d", field: 2, digits: 2},
	{text: "%H", field: 3, digits: 2}, {text: "%M", field: 4, digits: 2}, {text: "%S", field: 5, digits: 2},
	{text: "%3N", field: nanosecondField, digits: 3}, {text: "%6N", field: nanosecondField, digits: 6}, {text: "%N", field: nanosecondField, digits: 9},
	{text: "%z", layout: "-0700"}, {text: "%:z", layout: "-07:00"}, {text: "%::z", layout: "-07:00:00"},
}

const nanosecondField = 6

type dateVerb struct {
	text          string
	field, digits int
	layout        string
}

// cutVerb removes a placeholder from the start of format. If there is none, it removes one byte and returns nil.
func cutVerb(format string) (*dateVerb, string) {
	for i := 0; format[0] == '%' && i < len(dateVerbs); i++ {
		if rest, ok := strings.CutPrefix(format, dateVerbs[i].text); ok {
			return &dateVerbs[i], rest
		}
	}
	return nil, format[1:]
}

func formatDate(a args) Value {
	t, u := time.Now(), a.unit(0)
	if a.has(3) {
		t = a.time(3, u)
	}
	t = t.Truncate(time.Second / time.Duration(u)).In(time.FixedZone("", a.offset(1)))
	fields := [...]int{t.Year(), int(t.Month()), t.Day(), t.Hour(), t.Minute(), t.Second()}
	var out []byte
	for format := a.str(2); format != ""; {
		verb, rest := cutVerb(format)
		switch {
		case verb == nil:
			out = append(out, format[0])
		case verb.layout != "":
			out = t.AppendFormat(out, verb.layout)
		case verb.field == nanosecondField:
			out = append(out, fmt.Sprintf("%09d", t.Nanosecond())[:verb.digits]...)
		default:
			out = fmt.Appendf(out, "%0*d", verb.digits, fields[verb.field])
		}
		format = rest
	}
	return StringValue(string(out))
}

func parseDate(a args) Value {
	offset, last := 0, len(a.v)-1
	if a.has(3) {
		offset = a.offset(1)
	}
	fields := [...]int{1970, 1, 1, 0, 0, 0, 0}
	format, text, ok := a.str(last-1), a.str(last), true
	for ok && format != "" {
		verb, rest := cutVerb(format)
		switch {
		case verb == nil:
			text, ok = strings.CutPrefix(text, format[:1])
		case verb.layout != "":
			var seconds int
			seconds, text, ok = cutOffset(text)
			offset += seconds
		default:
			n := skipDigits(text[:min(verb.digits, len(text))], 0)
			if ok = n > 0; ok {
				digits := text[:n]
				if verb.field == nanosecondField {
					digits += strings.Repeat("0", 9-n)
				}
				fields[verb.field], _ = strconv.Atoi(digits) // at most nine digits
				text = text[n:]
			}
		}
		format = rest
	}
	day := time.Date(fields[0], time.Month(fields[1]), fields[2], 0, 0, 0, 0, time.UTC)
	if !ok || int(day.Month()) != fields[1] || day.Day() != fields[2] || fields[3] > 23 || fields[4] > 59 || fields[5] > 60 {
		a.failf("%s is not a valid date in the format %s", excerpt(a.str(last)), excerpt(a.str(last-1)))
	}
	return a.timestamp(time.Unix(day.Unix()+int64(3600*fields[3]+60*fields[4]+fields[5]-offset), int64(fields[nanosecondField])), a.unit(0))
}
