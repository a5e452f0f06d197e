package impl

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"

	"github.com/getkin/kin-openapi/openapi3"

	"github.com/lacewing-mqtt/lacewing/internal/caller"
	"github.com/lacewing-mqtt/lacewing/internal/membudget"
	"github.com/lacewing-mqtt/lacewing/internal/userfile"
)

// policy is how the server treats an operation. It comes only from the operation's OpenAPI document, never from its ID or path. See
// "Extensions" in openapi/README.md.
type policy struct {
	role      caller.Role   // x-required-role
	also      []caller.Role // x-also-allowed
	self      string        // x-allow-self
	open      bool          // it needs no credentials
	usersOnly bool          // the operation's own security requirements do not list API keys
	metrics   bool          // x-public-metrics
	login     bool          // x-login
	dashboard bool          // x-lacewing-listeners lacks api, so only admin users may call it
	peer      bool          // x-lacewing-listeners has cluster: it is a call between members

	safe           bool // it changes nothing: GET, or x-safe
	health         bool // x-health
	leased         bool // x-leased
	untimed        bool // x-untimed
	waits          bool // x-waits
	checksPassword bool // it reveals whether a password is correct, so its failures are throttled

	maxBody     int64      // x-max-body or x-max-open-body; 0 means no limit
	bodyFollows bodyGrowth // x-max-body-follows

	paging paging

	redact     bool      // x-redact
	audit      auditMode // x-audit
	auditFirst bool      // x-audit-first
}

// bodyGrowth names what raises the limit of a body.
type bodyGrowth string

const (
	withPacketSize bodyGrowth = "max_packet_size"
	withMemory     bodyGrowth = "memory"
)

func policyOf(doc *openapi3.T, method string, o *openapi3.Operation) policy {
	text := func(name string) string { s, _ := o.Extensions[name].(string); return s }
	isSet := func(name string) bool { return o.Extensions[name] == true }
	p := policy{
		role:        caller.Role(text("x-required-role")),
		self:        text("x-allow-self"),
		open:        o.Security != nil && len(*o.Security) == 0,
		metrics:     isSet("x-public-metrics"),
		login:       isSet("x-login"),
		safe:        method == http.MethodGet || isSet("x-safe"),
		health:      isSet("x-health") || isSet("x-public-metrics"),
		leased:      isSet("x-leased"),
		waits:       isSet("x-waits"),
		untimed:     isSet("x-untimed"),
		bodyFollows: bodyGrowth(text("x-max-body-follows")),
		redact:      o.Extensions["x-redact"] != false,
		audit:       auditMode(text("x-audit")),
		auditFirst:  isSet("x-audit-first"),
	}
	if p.safe && !p.untimed {
		p.paging = pagingOf(o)
	}
	also, _ := o.Extensions["x-also-allowed"].([]any)
	for _, role := range also {
		p.also = append(p.also, caller.Role(fmt.Sprint(role)))
	}
	p.checksPassword = isSet("x-checks-password") || p.open && method != http.MethodGet
	if o.Security != nil && !p.open {
		p.usersOnly = !slices.ContainsFunc(*o.Security, func(r openapi3.SecurityRequirement) bool { _, ok := r["application"]; return ok })
	}
	if listeners, ok := o.Extensions["x-lacewing-listeners"].([]any); ok {
		p.dashboard, p.peer = !slices.Contains(listeners, "api"), slices.Contains(listeners, "cluster")
	}
	if method == http.MethodGet {
		p.audit = cmp.Or(p.audit, auditNever)
	} else {
		p.audit = cmp.Or(p.audit, auditAlways)
	}
	usual := doc.Extensions["x-max-body"]
	if p.open {
		usual = doc.Extensions["x-max-open-body"]
	}
	limit, _ := cmp.Or(o.Extensions["x-max-body"], usual).(float64)
	p.maxBody = int64(limit)
	return p
}

const (
	messageEnvelope = 1 << 20 // room for the fields around a payload
	importExpansion = 10      // the memory that an import of users needs, relative to its file
)

// bodyLimit returns the largest body of an operation that the node accepts now, in bytes.
func (s *Server) bodyLimit(op *operation) int64 {
	switch op.bodyFollows {
	case withPacketSize: // leave room for the encoding of the largest message
		return max(op.maxBody, messageEnvelope+2*s.o.Config().Bytes("mqtt.max_packet_size"))
	case withMemory:
		if s.o.SpareMemory == nil {
			return userfile.MaxSize
		}
		return max(min(op.maxBody, membudget.Size()), min(s.o.SpareMemory()/importExpansion, userfile.MaxSize))
	}
	if op.upload {
		return min(op.maxBody, membudget.Size())
	}
	return op.maxBody
}
