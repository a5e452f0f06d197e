package config

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/internal/ipaddr"
)

// value is a parsed value. Its key's type determines which fields are used.
type value struct {
	raw   string // as written, without surrounding white space
	shown string // as the APIs display it
	num   int64
	num2  int64
	frac  float64
	list  []string

	reference string // of a secret that has been read from a file: the text that named the file
	isLiteral bool   // see parseLiteral
}

func (v value) text() string { return v.shown }

// differsFrom reports whether two values have different effects. The APIs of EMQ show auto like an ordinary value.
func (v value) differsFrom(other value) bool {
	return v.shown != other.shown || (v.raw == auto) != (other.raw == auto)
}

// auto is the value with which the node decides itself; see Key.Auto.
const auto = "auto"

// maxValue is the maximum length of a value, in bytes.
const maxValue = 64 << 10

// emptyShown returns how an unset value of type t is displayed.
func emptyShown(t Type) string {
	switch t {
	case Flag:
		return "false"
	case Integer, Duration, Bytesize:
		return "0"
	case Float, Percent:
		return "0.0000"
	default:
		return ""
	}
}

// mayBeEmpty reports whether an empty value ("key =") is valid for the type.
func (t Type) mayBeEmpty() bool {
	switch t {
	case String, List, SecretT, Address, Access, Rate:
		return true
	}
	return false
}

// parse parses text as a value of k. A duration written as a plain number is read in unit, or is rejected if unit is
// 0. The error quotes the value, with secrets masked.
func parse(k *Key, text string, unit time.Duration) (value, error) {
	return parseValue(k, strings.TrimSpace(text), unit, false)
}

// parseLiteral is like parse for a value that no person has written in Lacewing's syntax. In a text, neither white space, quotes, a
// comment sign nor the prefix of a file reference has a meaning.
func parseLiteral(k *Key, text string) (value, error) {
	if k.Type != String && k.Type != SecretT {
		return parse(k, text, 0)
	}
	return parseValue(k, text, 0, true)
}

func parseValue(k *Key, text string, unit time.Duration, isLiteral bool) (value, error) {
	if k.Type != String && k.Type != SecretT {
		text = unquoted(text) // in text values, quotes are part of the value, as in EMQ
	}
	if k.Auto != "" && strings.EqualFold(text, auto) {
		v, err := parse(k, k.Auto, unit)
		v.raw = auto
		if k.Order != nil {
			v.shown = auto
		}
		return v, err
	}
	v := value{raw: text, shown: text, isLiteral: isLiteral}
	var err error
	if len(text) > maxValue {
		return value{}, fmt.Errorf("is longer than %d bytes", maxValue)
	}
	switch k.Type {
	case String, SecretT:
		allowed := "\t"
		if k.Lines {
			allowed = "\t\r\n"
		}
		if strings.ContainsFunc(text, func(r rune) bool { return (r < ' ' || r == 0x7f) && !strings.ContainsRune(allowed, r) }) {
			err = errors.New("contains a control character")
		}
	case Flag:
		switch strings.ToLower(text) {
		case "on", "true":
			v.num, v.shown = 1, "true"
		case "off", "false":
			v.shown = "false"
		case "yes": // stored as true, which every release reads
			v.num, v.shown, v.raw = 1, "true", "true"
		case "no":
			v.shown, v.raw = "false", "false"
		default:
			err = errors.New("is not on, off, true or false")
		}
	case Integer:
		if v.num, err = strconv.ParseInt(text, 10, 64); err != nil {
			err = errors.New("is not a whole number")
		} else {
			v.shown = strconv.FormatInt(v.num, 10)
			err = k.checkRange(float64(v.num), "")
		}
	case Float:
		if v.frac, err = strconv.ParseFloat(text, 64); err != nil || math.IsNaN(v.frac) || math.IsInf(v.frac, 0) {
			err = errors.New("is not a number")
		} else {
			v.shown = strconv.FormatFloat(v.frac, 'f', 4, 64)
			err = k.checkRange(v.frac, "")
		}
	case Percent:
		v.frac, err = parsePercent(text)
		v.shown = strconv.FormatFloat(v.frac, 'f', 4, 64)
	case Duration:
		var d time.Duration
		if d, err = parseDuration(text, cmp.Or(unit, k.Bare)); err == nil {
			v.num = d.Milliseconds()
			v.shown = strconv.FormatInt(v.num, 10)
			err = k.checkRange(float64(v.num), "ms")
		}
	case Bytesize:
		if v.num, err = parseBytes(text); err == nil {
			v.shown = strconv.FormatInt(v.num, 10)
			err = k.checkRange(float64(v.num), " bytes")
		}
	case Enum:
		text = k.choice(text)
		v.raw, v.shown = text, text
		if !slices.Contains(k.Enum, text) {
			err = fmt.Errorf("is not one of %s", strings.Join(k.Enum, ", "))
		}
	case Address:
		v.raw = bracketIPv6(text)
		v.shown, err = v.raw, checkAddress(v.raw)
	case List:
		if v.list = splitList(text); strings.ContainsAny(text, "\r\n") { // stored with commas, which every release reads
			text = strings.Join(v.list, ",")
			v.raw = text
		}
		for i, w := range v.list {
			if v.list[i] = k.choice(w); v.list[i] != w {
				v.raw = strings.Join(v.list, ",")
			} else if len(k.Enum) > 0 && !slices.Contains(k.Enum, w) {
				err = fmt.Errorf("contains %q, which is not one of %s", w, strings.Join(k.Enum, ", "))
			}
		}
		v.shown = strings.Join(v.list, ",")
	case Rate:
		err = v.parseRate(text)
	case Access:
		_, err = parseAccess(text)
	default:
		err = fmt.Errorf("has the unknown type %q", k.Type)
	}
	if err == nil && !isLiteral {
		err = rejectStrayText(k, text)
	}
	if err == nil && k.Check != nil {
		if err = k.Check(text); err == nil && !isLiteral && unquoted(text) != text {
			err = errQuotes
		}
	}
	if err != nil {
		if k.Auto != "" && k.Type != Enum && err != errComment { // an Enum lists it
			err = fmt.Errorf("%w; the key also accepts auto", err)
		}
		if err != errComment && hashComment().MatchString(text) {
			err = fmt.Errorf("%w (a comment needs its own line)", err)
		}
		if k.Type == SecretT {
			text = Stars
		}
		return value{}, fmt.Errorf("%q %w", maskURL(text), err)
	}
	return v, nil
}

// choice returns the word of k.Enum that equals text except for letter case, or else text.
func (k *Key) choice(text string) string {
	if i := slices.IndexFunc(k.Enum, func(w string) bool { return strings.EqualFold(w, text) }); i >= 0 && !slices.Contains(k.Enum, text) {
		return k.Enum[i]
	}
	return text
}

// explicit returns a value of k as it was written, except that a duration gets the unit in which it was read.
func (v value) explicit(k *Key) string {
	if _, err := strconv.ParseFloat(v.raw, 64); err == nil && k.Type == Duration && v.num != 0 {
		return v.shown + "ms"
	}
	return v.raw
}

// Canonical reads a value as a configuration file does, and returns it in a spelling that means the same to the APIs of
// every release. They would read a duration without a unit in milliseconds. It returns other text unchanged.
func (t *Table) Canonical(name, text string) (string, error) {
	tg, known := t.find(name)
	if !known || strings.TrimSpace(text) == "" {
		return text, nil
	}
	if !slices.Contains([]Type{Duration, Flag, Enum}, tg.key.Type) {
		return cmp.Or(tg.key.Spellings[strings.ToLower(strings.TrimSpace(text))], text), nil
	}
	v, err := parse(tg.key, text, new(loader).defaultUnit(tg, name))
	if err != nil {
		return text, err
	}
	return v.explicit(tg.key), nil
}

func (k *Key) checkRange(n float64, unit string) error {
	switch num := func(f float64) string { return strconv.FormatFloat(f, 'f', -1, 64) + unit }; {
	case n < k.Min && k.Max > 0, k.Max > 0 && n > k.Max:
		return fmt.Errorf("is not between %s and %s", num(k.Min), num(k.Max))
	case n < k.Min:
		return fmt.Errorf("is less than %s", num(k.Min))
	}
	return nil
}

// parseRate parses an amount per second with an optional burst size ("100,500"), or EMQ's form with an amount and a
// period. For example, "10,1m" allows ten at once and then one every six seconds.
// ParseRate parses a rate in the syntax of the configuration file, such as 100,500.
func ParseRate(text string) (perSecond float64, burst int64, err error) {
	var v value
	if err := v.parseRate(text); err != nil {
		return 0, 0, fmt.Errorf("%q %w", text, err)
	}
	return v.frac, v.num2, nil
}

func (v *value) parseRate(text string) error {
	amount, second, both := strings.Cut(text, ",")
	second = strings.TrimSpace(second)
	n, err := parseBytes(amount)
	if err != nil {
		return errors.New("is not a rate such as 100, 100KB, 100,500 or 10,1m")
	}
	v.num, v.num2, v.frac = n, n, float64(n)
	v.shown = strconv.FormatInt(n, 10)
	if !both {
		return nil
	}
	if d, err := parseDuration(second, 0); err == nil && second != "0" {
		if second == "000" {
			return errors.New("has a thousands separator, but a comma introduces the burst size or the period")
		}
		if d < time.Millisecond {
			return errors.New("has a period shorter than 1ms")
		}
		v.frac /= d.Seconds()
		v.num = int64(math.Ceil(v.frac))
		v.shown += "," + strconv.FormatInt(d.Milliseconds(), 10) + "ms"
		return nil
	}
	burst, err := parseBytes(second)
	if err != nil {
		return errors.New("must have a burst size or a period after the comma")
	}
	v.shown += "," + strconv.FormatInt(burst, 10)
	if burst > 0 {
		v.num2 = burst
	}
	return nil
}

// unquoted removes one pair of enclosing quotes.
func unquoted(text string) string {
	if n := len(text); n > 1 && text[0] == text[n-1] && (text[0] == '"' || text[0] == '\'') {
		return strings.TrimSpace(text[1 : n-1])
	}
	return text
}

func parsePercent(text string) (float64, error) {
	num, pct := strings.CutSuffix(text, "%")
	f, err := strconv.ParseFloat(strings.TrimSpace(num), 64)
	if pct {
		f /= 100
	}
	if err != nil || !(f >= 0 && f <= 1) {
		return 0, errors.New("is not between 0% and 100%")
	}
	return f, nil
}

var durationUnits = []struct {
	name string
	d    time.Duration
}{{"ms", time.Millisecond}, {"s", time.Second}, {"m", time.Minute}, {"h", time.Hour}, {"d", 24 * time.Hour}, {"w", 7 * 24 * time.Hour}}

// maxDuration keeps sums of durations and times far from overflow.
const maxDuration = 100 * 365 * 24 * time.Hour

// ParseDuration parses a duration in the syntax of the configuration file: one or more numbers, each with one of the
// units ms, s, m, h, d and w.
func ParseDuration(text string) (time.Duration, error) {
	d, err := parseDuration(text, 0)
	if err != nil {
		return 0, fmt.Errorf("%q %w", text, err)
	}
	return d, nil
}

func parseDuration(text string, bare time.Duration) (time.Duration, error) {
	bad := errors.New("is not a duration such as 500ms, 30s, 1h30m or 7d")
	var sum time.Duration
	rest := strings.ToLower(strings.ReplaceAll(text, " ", ""))
	if rest == "" {
		return 0, bad
	}
	for rest != "" {
		i := strings.IndexFunc(rest, func(r rune) bool { return (r < '0' || r > '9') && r != '.' })
		number := rest
		if i >= 0 {
			number = rest[:i]
		}
		n, err := strconv.ParseFloat(number, 64)
		if err != nil {
			return 0, bad
		}
		unit := bare
		if i < 0 {
			switch {
			case n == 0 && sum == 0:
				return 0, nil
			case bare == 0 || sum != 0:
				return 0, errors.New("has no unit; write a duration such as 500ms, 30s, 1h30m or 7d")
			}
			rest = ""
		} else {
			rest = rest[i:]
			j := strings.IndexFunc(rest, func(r rune) bool { return r >= '0' && r <= '9' })
			if j < 0 {
				j = len(rest)
			}
			k := slices.IndexFunc(durationUnits, func(u struct {
				name string
				d    time.Duration
			}) bool {
				return u.name == rest[:j]
			})
			if k < 0 {
				return 0, bad
			}
			unit, rest = durationUnits[k].d, rest[j:]
		}
		if n > float64(maxDuration/unit) {
			return 0, errors.New("is longer than 100 years")
		}
		if sum += time.Duration(n * float64(unit)); sum > maxDuration {
			return 0, errors.New("is longer than 100 years")
		}
	}
	return sum, nil
}

// ParseBytes parses a size in the syntax of the configuration file, such as 64KB.
func ParseBytes(text string) (int64, error) {
	n, err := parseBytes(text)
	if err != nil {
		return 0, fmt.Errorf("%q %w", text, err)
	}
	return n, nil
}

func parseBytes(text string) (int64, error) {
	bad := errors.New("is not a size such as 512, 64KB or 1MB")
	s := strings.ToUpper(strings.TrimSpace(text))
	s = strings.TrimSuffix(s, "B")
	shift := 0
	if s != "" {
		if i := strings.IndexByte("KMGT", s[len(s)-1]); i >= 0 {
			shift, s = 10*(i+1), strings.TrimSpace(s[:len(s)-1])
		}
	}
	n, err := strconv.ParseInt(s, 10, 64)
	if err != nil || n < 0 || n > math.MaxInt64>>shift {
		return 0, bad
	}
	return n << shift, nil
}

// bracketIPv6 converts EMQ's notation for an IPv6 listen address, such as :::1883 or ::1:1883, to [v6]:port. It returns
// any other text unchanged.
func bracketIPv6(text string) string {
	if host, port, found := strings.CutLast(text, ":"); found {
		if a, err := netip.ParseAddr(host); err == nil && a.Is6() {
			return net.JoinHostPort(host, port)
		}
	}
	return text
}

// checkAddress accepts off, a port, host:port and [v6]:port. Port 0 lets the
// system choose one.
func checkAddress(text string) error {
	if text == "off" {
		return nil
	}
	host, port := "", text
	if strings.Contains(text, ":") {
		var err error
		if host, port, err = net.SplitHostPort(text); err != nil {
			return errors.New("is not a port, host:port, [IPv6 address]:port or off")
		}
	}
	if _, err := strconv.ParseUint(port, 10, 16); err != nil {
		return errors.New("is not a port (0 to 65535), host:port or off")
	}
	if strings.ContainsAny(host, " \t/") {
		return errors.New("has an invalid host")
	}
	return nil
}

func splitList(text string) []string {
	var out []string
	for w := range strings.FieldsFuncSeq(text, func(r rune) bool { return r == ',' || r == '\n' || r == '\r' }) {
		if w = strings.TrimSpace(w); w != "" {
			out = append(out, w)
		}
	}
	return out
}

// AccessRule allows or denies connections to a listener by source address.
type AccessRule struct {
	Allow bool
	Net   netip.Prefix // the zero Prefix means every address
}

// Match reports whether the rule applies to the address.
func (r AccessRule) Match(a netip.Addr) bool {
	return !r.Net.IsValid() || r.Net.Contains(ipaddr.Plain(a))
}

func parseAccess(text string) (AccessRule, error) {
	bad := errors.New("is not allow or deny followed by all, an IP address or a CIDR range")
	verb, who, _ := strings.Cut(text, " ")
	who = strings.TrimSpace(who)
	r := AccessRule{Allow: verb == "allow"}
	if !r.Allow && verb != "deny" {
		return r, bad
	}
	if who == "all" {
		return r, nil
	}
	var ok bool
	if r.Net, ok = ipaddr.ParseRange(who); !ok {
		return r, bad
	}
	return r, nil
}
