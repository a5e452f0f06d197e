package raftstore

import (
	"encoding/base64"
	"encoding/json"
	"strconv"
	"strings"
)

// unmarshal is [json.Unmarshal] into a zero value. A start decodes every credential, which would take most of its time, so the form
// in which this package writes credentials has a decoder of its own. Any other text goes to package json. See BenchmarkReadCredentials.
func unmarshal(text []byte, into any) error {
	switch into := into.(type) {
	case *Credential:
		s := credentialScanner{rest: string(text)}
		if c := s.readCredential(); s.isComplete() {
			*into = c
			return nil
		}
	case *putCredentials:
		s := credentialScanner{rest: string(text)}
		if c := s.readCommand(); s.isComplete() {
			*into = c
			return nil
		}
	}
	return json.Unmarshal(text, into)
}

// credentialScanner reads JSON that has its fields in order, no spaces, and strings of ASCII without escapes. The strings that it
// returns share the memory of the whole text.
type credentialScanner struct {
	rest   string
	failed bool
}

func (s *credentialScanner) isComplete() bool { return !s.failed && s.rest == "" }

func (s *credentialScanner) readCommand() (c putCredentials) {
	s.require(s.skip(`{"creds":[`))
	for more := true; more && !s.failed; more = s.skip(",") {
		c.Creds = append(c.Creds, s.readCredential())
	}
	c.Existing = Existing(s.readNumber(`],"existing":`, 8))
	c.Max = s.readNumber(`,"max":`, 31)
	c.NoSuperusers = s.skip(`,"no_superusers":true`)
	if s.skip(`,"revocation":`) {
		c.Revocation = Revocation(s.readNumber("", 8))
	}
	s.require(s.skip("}"))
	return c
}

func (s *credentialScanner) readCredential() (c Credential) {
	c.Kind = s.readString(`{"kind":"`)
	c.ID = s.readString(`,"id":"`)
	c.Algo = s.readString(`,"algo":"`)
	if !s.skip(`,"salt":null`) {
		c.Salt = s.readBytes(`,"salt":"`)
	}
	c.Hash = Hash(s.readString(`,"hash":"`))
	if s.skip(`,"scram":`) {
		c.Scram = &Scram{Iterations: s.readNumber(`{"i":`, 31), StoredKey: s.readBytes(`,"stored":"`), ServerKey: s.readBytes(`,"server":"`)}
		s.require(s.skip("}"))
	}
	c.Superuser = s.skip(`,"superuser":true`)
	if s.skip(`,"version":`) {
		c.Version = uint32(s.readNumber("", 31))
	}
	s.require(s.skip("}"))
	return c
}

func (s *credentialScanner) require(ok bool) { s.failed = s.failed || !ok }

func (s *credentialScanner) skip(prefix string) (found bool) {
	s.rest, found = strings.CutPrefix(s.rest, prefix)
	return found
}

func (s *credentialScanner) readString(prefix string) string {
	s.require(s.skip(prefix))
	text, rest, closed := strings.Cut(s.rest, `"`)
	s.require(closed)
	for _, b := range []byte(text) {
		if b < ' ' || b > '~' || b == '\\' {
			s.failed = true
		}
	}
	s.rest = rest
	return text
}

func (s *credentialScanner) readBytes(prefix string) []byte {
	b, err := base64.StdEncoding.DecodeString(s.readString(prefix))
	s.require(err == nil)
	return b
}

func (s *credentialScanner) readNumber(prefix string, bits int) int {
	s.require(s.skip(prefix))
	digits := s.rest[:len(s.rest)-len(strings.TrimLeft(s.rest, "0123456789"))]
	n, err := strconv.ParseUint(digits, 10, bits)
	s.require(err == nil && (digits == "0" || digits[0] != '0'))
	s.rest = s.rest[len(digits):]
	return int(n)
}
