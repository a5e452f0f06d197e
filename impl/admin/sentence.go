package admin

import (
	"strings"

	"github.com/lacewing-mqtt/lacewing/internal/lazyregexp"
)

// errorWrapper matches the prefixes with which Go's network packages and the drivers say where an error has passed.
var errorWrapper = lazyregexp.New(`(?:^|\s)(?:(?:dial|read|write) (?:tcp|udp|unix)[46]?(?: \S+)?|(?:Get|Post|Put|Head) "[^"]*"|` +
	"failed to connect to `[^`]*`|" + `\S+:\d+ \(\S+\)):(?: (?:connect|read|write|(?:dial|server|tls) error|failed SASL auth|FATAL|ERROR):)*`)

// Sentence joins a title and an optional detail into a sentence for an operator. If the detail is a chain of errors, the sentence has
// its cause, without the wrappers of libraries and without repeated prefixes. The log has the whole chain.
func Sentence(title, detail string) string {
	if all := errorWrapper().FindAllStringIndex(detail, -1); all != nil {
		detail = detail[:all[0][0]] + detail[all[len(all)-1][1]:] // a driver repeats the chain for each address that it has tried
	}
	text, parts := title, strings.Split(strings.TrimSpace(detail), ": ")
	for i, part := range parts {
		isRepeated := strings.Contains(" "+strings.ToLower(strings.ReplaceAll(text, ": ", " "))+" ", " "+strings.ToLower(part)+" ")
		isLabel := part == "ERROR" || part == "FATAL" || strings.HasPrefix(part, "plugin ") && strings.Count(part, " ") == 1
		if isCause := i == len(parts)-1; part != "" && (isCause || !isRepeated && !isLabel) {
			text += ": " + part
		}
	}
	if word, _, _ := strings.Cut(text, " "); word != "" && strings.Trim(word, "abcdefghijklmnopqrstuvwxyz") == "" { // not a key or a URL
		text = strings.ToUpper(text[:1]) + text[1:]
	}
	return strings.TrimSuffix(text, ".") + "."
}
