package authhttp

import (
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"unicode"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
	"github.com/lacewing-mqtt/lacewing/internal/textfile"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/grant"
)

// errMalformed marks a response of the service that cannot be interpreted.
var errMalformed = errors.New("malformed response")

// errUnclear is the errMalformed of a response that may well be the service's way of saying no.
var errUnclear = fmt.Errorf("%w", errMalformed)

// interpret returns the decision that a response stands for. A response that is neither a clear
// yes nor a clear no is an error.
func (r *request) interpret(a response) (engine.Decision, error) {
	b := parseBody(a.body)
	if r.emqx5 && b.fields == nil {
		b = b.asForm()
	}
	d, err := r.decide(a, b)
	switch {
	case err != nil || d.Result != engine.Allow:
		return d, err
	case r.format5:
		if d, err = r.confirmAsEMQX5(a); err != nil {
			return engine.Decision{}, fmt.Errorf("%w: %w", errMalformed, err)
		}
		return d, nil
	case r.kind != loginRequest:
		return d, nil
	}
	if d.Mountpoint, err = b.mountpoint(); err != nil {
		return engine.Decision{}, fmt.Errorf(`%w: the field "mountpoint" %w`, errMalformed, err)
	}
	if d.Tenant, err = b.stringField("tenant"); err != nil {
		return engine.Decision{}, fmt.Errorf(`%w: the field "tenant" %w`, errMalformed, err)
	}
	return d, nil
}

func (r *request) decide(a response, b body) (engine.Decision, error) {
	// EMQX 5 has no superuser request, so an empty response to it grants nothing.
	if a.status == http.StatusNoContent && r.emqx5 && r.kind != superuserRequest {
		return engine.Decision{Result: engine.Allow}, nil
	}
	if r.format5 && r.kind == loginRequest && a.status >= http.StatusBadRequest {
		return engine.Decision{Why: fmt.Sprintf("the HTTP service answered %d", a.status)}, nil
	}
	if a.status != http.StatusOK {
		if r.isUnexpected(a.status) {
			r.service.log.Error("unexpected HTTP status treated as a denial", "key", r.key, "url", r.shown, "err", statusError(a.status))
		}
		return denied(fmt.Sprintf("the HTTP service answered %d", a.status)), nil
	}
	results := b.values("result")
	switch said := append(slices.Clip(results), normalize(b.text)); {
	case slices.Contains(said, "deny"), slices.Contains(said, "false"):
		return denied("the HTTP service answered deny"), nil
	case slices.Contains(said, "ignore"):
		return engine.Decision{Why: "the HTTP service answered ignore"}, nil
	case r.kind == superuserRequest && slices.Contains(b.values("is_superuser"), "false"):
		return denied("the HTTP service answered that the client is not a superuser"), nil
	case a.redirected && strings.HasPrefix(http.DetectContentType([]byte(b.text)), "text/html"):
		return engine.Decision{}, fmt.Errorf("%w: a redirect led to an HTML page, such as a sign-in page", errMalformed)
	case !r.jsonAnswer:
		if doubt := r.findDoubt(a, b); doubt != "" {
			kind := errUnclear
			if doubt == htmlDoubt { // it more likely comes from a proxy
				kind = errMalformed
			}
			return engine.Decision{}, fmt.Errorf("%w: %s, which is neither a clear yes nor a clear no; check the URL, and let the service refuse "+
				"with status 403 or the word deny. Only if every such response means yes, set %s.answer = status", kind, doubt, r.key)
		}
		switch { // a restriction is never dropped
		case r.kind != loginRequest:
		case b.fields["acl"] != nil || b.fields["expire_at"] != nil || b.fields["client_attrs"] != nil:
			return r.readGrants(b.text)
		case b.hasStray("acl") || b.hasStray("expire_at") || b.hasStray("client_attrs"):
			return engine.Decision{}, fmt.Errorf(`%w: the field "acl", "expire_at" or "client_attrs" is not in a valid JSON object`, errMalformed)
		}
		return engine.Decision{Result: engine.Allow}, nil
	case b.fields == nil:
		return engine.Decision{}, fmt.Errorf("%w: the body is not a JSON object, which answer = json requires", errMalformed)
	case len(results) == 0 || slices.ContainsFunc(results, func(s string) bool { return s != "allow" }):
		return engine.Decision{}, fmt.Errorf(`%w: the field "result" is not allow, deny or ignore`, errMalformed)
	case r.kind == loginRequest && !r.format5:
		return r.readGrants(b.text)
	}
	return engine.Decision{Result: engine.Allow}, nil
}

// isUnexpected reports whether a status more likely comes from a wrong URL or a proxy than from a
// deliberate denial. Most clients are not superusers, and services say so with any 4xx status.
func (r *request) isUnexpected(status int) bool {
	return status < http.StatusBadRequest || r.kind != superuserRequest && (status == http.StatusNotFound || status == http.StatusMethodNotAllowed)
}

func denied(why string) engine.Decision { return engine.Decision{Result: engine.Deny, Why: why} }

// readGrants reads the optional fields of a response that allows a login, as EMQX 5 defines them.
// A field that cannot be read is an error, because skipping it could allow too much.
func (r *request) readGrants(text string) (engine.Decision, error) {
	var fields struct {
		IsSuperuser any      `json:"is_superuser"`
		ACL         any      `json:"acl"`
		ExpireAt    *float64 `json:"expire_at"`
		ClientAttrs any      `json:"client_attrs"`
	}
	if err := json.Unmarshal([]byte(text), &fields); err != nil {
		return engine.Decision{}, fmt.Errorf("%w: %w", errMalformed, err)
	}
	superuser, isBool := fields.IsSuperuser.(bool)
	switch number, _ := fields.IsSuperuser.(float64); {
	case !r.jsonAnswer: // the superuser request decides that
		superuser = false
	case r.emqx5:
		superuser = superuser || fields.IsSuperuser == "true" || fields.IsSuperuser == "1" || number > 0 && number == math.Trunc(number)
		grant.DropNeutralFields(fields.ACL)
	case !isBool && fields.IsSuperuser != nil:
		return engine.Decision{}, fmt.Errorf(`%w: the field "is_superuser" is not a Boolean`, errMalformed)
	}
	rules, err := grant.Rules(fields.ACL)
	if err != nil {
		return engine.Decision{}, fmt.Errorf(`%w: field "acl": %w`, errMalformed, err)
	}
	d := engine.Decision{Result: engine.Allow, Superuser: superuser, Rules: rules, Attributes: grant.Attributes(fields.ClientAttrs)}
	if fields.ExpireAt != nil {
		d.Until = grant.Moment(*fields.ExpireAt)
	}
	return d, nil
}

// body is the body of a response. It is read leniently, because with answer = status a denial
// that goes unnoticed counts as a yes.
type body struct {
	text string // decoded, without surrounding blanks
	// fields has the top-level fields by normalized name, with every value of a repeated name. It is
	// nil unless text is a JSON object.
	fields map[string][]json.RawMessage
}

func parseBody(raw []byte) body {
	// Zero bytes are the terminators of C strings, or what remains of UTF-32, and of UTF-16 without a byte order mark.
	b := body{text: trimBlanks(strings.ReplaceAll(textfile.Decode(raw), "\x00", ""))}
	if !strings.HasPrefix(b.text, "{") || !json.Valid([]byte(b.text)) {
		return b
	}
	b.fields = map[string][]json.RawMessage{}
	d := json.NewDecoder(strings.NewReader(b.text))
	_, _ = d.Token() // valid JSON decodes without errors, here and below
	for d.More() {
		token, _ := d.Token()
		var value json.RawMessage
		_ = d.Decode(&value)
		name := normalize(token.(string))
		b.fields[name] = append(b.fields[name], value)
	}
	return b
}

// asForm returns the JSON object that has the fields of a form, or b if that is not a form whose fields appear once.
func (b body) asForm() body {
	form, err := url.ParseQuery(b.text)
	fields := map[string]string{}
	for name, values := range form {
		if len(values) > 1 {
			return b
		}
		fields[name] = values[0]
	}
	if err != nil || !form.Has("result") {
		return b
	}
	text, _ := json.Marshal(fields) // strings always encode
	return parseBody(text)
}

// assignment matches the fields of interest in what is not a JSON object: a form, a dictionary as
// Python prints it, or JSON that is truncated or follows a warning.
var assignment = regexp.MustCompile(`(?i)\b(result|is_superuser)[\\"']*\s*[:=][\s\\"']*(\w+)`)

// strayField matches a field that restricts a client, with a value, in what is not a JSON object.
var strayField = regexp.MustCompile(`(?i)\b(mountpoint|tenant|acl|expire_at|client_attrs)[\\"']*\s*[:=]\s*[\\"']*[^\s\\"'&,}]`)

// hasStray reports whether b seems to have the field, but is not a JSON object.
func (b body) hasStray(name string) bool {
	return b.fields == nil && slices.ContainsFunc(strayField.FindAllStringSubmatch(b.text, -1), func(m []string) bool { return strings.EqualFold(m[1], name) })
}

// stringField returns an optional field that confines a client. A field that cannot be read is an error.
func (b body) stringField(name string) (value string, err error) {
	switch values := b.fields[name]; {
	case b.hasStray(name):
		return "", errors.New("is not in a valid JSON object")
	case len(values) > 1:
		return "", errors.New("appears twice")
	case len(values) == 1 && json.Unmarshal(values[0], &value) != nil:
		return "", errors.New("is not a string")
	}
	return value, nil
}

// mountpoint returns the mountpoint that the response gives the client, as in EMQX 4. One that cannot be applied is an
// error, because the client would otherwise share its topics with other customers.
func (b body) mountpoint() (string, error) {
	mountpoint, err := b.stringField("mountpoint")
	switch {
	case err != nil:
		return "", err
	case strings.ContainsAny(mountpoint, "+#\x00\uFFFD") || topic.UnknownPlaceholder(mountpoint) != "" ||
		strings.HasPrefix(mountpoint, "$") && !strings.HasPrefix(mountpoint, "${"):
		return "", errors.New("begins with $, or contains a wildcard, an invalid character or a placeholder other than those for the client ID and the username")
	case len(mountpoint) > maxMountpoint:
		return "", fmt.Errorf("is longer than %d bytes", maxMountpoint)
	}
	return mountpoint, nil
}

const maxMountpoint = 1024

// values returns the normalized values of a field.
func (b body) values(name string) (values []string) {
	for _, raw := range b.fields[name] {
		text := string(raw)
		_ = json.Unmarshal(raw, &text) // any value but a string stays as it was written
		values = append(values, normalize(text))
	}
	if b.fields == nil {
		for _, m := range assignment.FindAllStringSubmatch(b.text, -1) {
			if strings.EqualFold(m[1], name) {
				values = append(values, normalize(m[2]))
			}
		}
	}
	return values
}

// normalize returns a word in lower case, without surrounding blanks and quotes.
func normalize(word string) string {
	return strings.ToLower(trimBlanks(strings.Trim(trimBlanks(word), `"'`)))
}

// trimBlanks also removes byte order marks, other invisible characters and invalid bytes.
func trimBlanks(text string) string {
	return strings.TrimFunc(text, func(r rune) bool {
		return unicode.IsSpace(r) || !unicode.IsGraphic(r) || r == unicode.ReplacementChar
	})
}
