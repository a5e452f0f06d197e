// Package tlsnames makes the errors of failed TLS handshakes readable.
package tlsnames

import (
	"crypto/tls"
	"fmt"
	"strconv"
	"strings"
)

// maxNames limits the length of a log line, because the client chooses what it offers.
const maxNames = 64

// Expand replaces the hexadecimal list of cipher suites or versions at the end of an error of crypto/tls with their names.
// It returns any other text unchanged.
func Expand(text string) string {
	name := tls.CipherSuiteName
	head, list, _ := strings.Cut(text, ": [")
	if strings.HasSuffix(head, "client offered only unsupported versions") {
		name = tls.VersionName
	} else if !strings.HasSuffix(head, "client offered") {
		return text
	}
	list, closed := strings.CutSuffix(list, "]")
	names := strings.Fields(list)
	if !closed || len(names) == 0 {
		return text
	}
	more := ""
	if len(names) > maxNames {
		names, more = names[:maxNames], fmt.Sprintf(" and %d more", len(names)-maxNames)
	}
	for i, hex := range names {
		id, err := strconv.ParseUint(hex, 16, 16)
		if err != nil {
			return text
		}
		names[i] = name(uint16(id))
	}
	return head + ": " + strings.Join(names, ", ") + more
}
