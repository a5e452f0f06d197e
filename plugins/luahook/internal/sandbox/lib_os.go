package sandbox

import (
	"fmt"
	"strings"
	"time"

	lua "github.com/yuin/gopher-lua"
)

var osLibrary = library{
	"clock":    func(l *lua.LState) int { return pushNumber(l, time.Since(machineOf(l).program.loaded).Seconds()) },
	"date":     date,
	"difftime": func(l *lua.LState) int { return pushNumber(l, numberArg(l, 1)-optional(l, 2, numberArg, 0)) },
	"getenv": func(l *lua.LState) int {
		if value, ok := machineOf(l).program.opt.Getenv(textArg(l, 1)); ok {
			return pushText(l, value)
		}
		return push(l, lua.LNil)
	},
	"time": unixTime,
}

func unixTime(l *lua.LState) int {
	t := l.OptTable(1, nil)
	if t == nil {
		return pushNumber(l, time.Now().Unix())
	}
	const needed = -1
	field := func(name string, otherwise int) int {
		if n, ok := toNumber(l, l.GetField(t, name)); ok {
			return int(n)
		}
		if otherwise == needed {
			l.RaiseError("field '%s' missing in date table", name)
		}
		return otherwise
	}
	return pushNumber(l, time.Date(field("year", needed), time.Month(field("month", needed)), field("day", needed),
		field("hour", 12), field("min", 0), field("sec", 0), 0, time.Local).Unix())
}

func date(l *lua.LState) int {
	t := time.Unix(int64(optional(l, 2, numberArg, float64(time.Now().Unix()))), 0)
	format, utc := strings.CutPrefix(optional(l, 1, textArg, "%c"), "!")
	if utc {
		t = t.UTC()
	}
	if format == "*t" {
		fields := newTable(l)
		for name, n := range map[lua.LString]int{
			"year": t.Year(), "month": int(t.Month()), "day": t.Day(), "hour": t.Hour(), "min": t.Minute(),
			"sec": t.Second(), "wday": int(t.Weekday()) + 1, "yday": t.YearDay(),
		} {
			store(l, fields, name, lua.LNumber(n))
		}
		store(l, fields, lua.LString("isdst"), lua.LBool(t.IsDST()))
		return push(l, fields)
	}
	var b strings.Builder
	for {
		plain, rest, _ := strings.Cut(format, "%")
		write(l, &b, plain)
		if rest == "" {
			return pushText(l, b.String())
		}
		work(l, 4)
		write(l, &b, datePart(t, rest[0]))
		format = rest[1:]
	}
}

var dateLayouts = map[byte]string{
	'a': "Mon", 'A': "Monday", 'b': "Jan", 'B': "January", 'c': time.ANSIC, 'd': "02", 'D': "01/02/06", 'e': "_2",
	'F': time.DateOnly, 'h': "Jan", 'H': "15", 'I': "03", 'j': "002", 'm': "01", 'M': "04", 'n': "\n", 'p': "PM",
	'r': "03:04:05 PM", 'R': "15:04", 'S': "05", 't': "\t", 'T': time.TimeOnly, 'x': "01/02/06", 'X': time.TimeOnly,
	'y': "06", 'Y': "2006", 'z': "-0700", 'Z': "MST", '%': "%",
}

// datePart formats one strftime directive. An unknown directive is returned unchanged.
func datePart(t time.Time, letter byte) string {
	if layout, ok := dateLayouts[letter]; ok {
		return t.Format(layout)
	}
	year, week := t.ISOWeek()
	sinceSunday := int(t.Weekday())
	sinceMonday := (sinceSunday + 6) % 7
	switch letter {
	case 'C':
		return fmt.Sprintf("%02d", t.Year()/100)
	case 'g':
		return fmt.Sprintf("%02d", year%100)
	case 'G':
		return fmt.Sprint(year)
	case 's':
		return fmt.Sprint(t.Unix())
	case 'u':
		return fmt.Sprint(sinceMonday + 1)
	case 'w':
		return fmt.Sprint(sinceSunday)
	case 'U':
		return fmt.Sprintf("%02d", (t.YearDay()+6-sinceSunday)/7)
	case 'V':
		return fmt.Sprintf("%02d", week)
	case 'W':
		return fmt.Sprintf("%02d", (t.YearDay()+6-sinceMonday)/7)
	}
	return string([]byte{'%', letter})
}
