package lwm2m

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"maps"

	"github.com/plgd-dev/go-coap/v3/message"
	"github.com/plgd-dev/go-coap/v3/message/codes"

	"github.com/lacewing-mqtt/lacewing/plugins/internal/coapnet"
	"github.com/lacewing-mqtt/lacewing/plugins/lwm2m/internal/object"
)

// result is the member data of an answer.
type result struct {
	Code    string `json:"code"`
	CodeMsg string `json:"codeMsg"`
	ReqPath string `json:"reqPath"`
	Content any    `json:"content,omitempty"`
	Error   string `json:"error,omitempty"` // where the code is the gateway's and not the device's
}

var codeWords = map[codes.Code]string{
	codes.Created: "created", codes.Deleted: "deleted", codes.Valid: "valid", codes.Changed: "changed", codes.Content: "content",
	codes.Continue: "continue", codes.BadRequest: "bad_request", codes.Unauthorized: "unauthorized", codes.BadOption: "bad_option",
	codes.Forbidden: "forbidden", codes.NotFound: "not_found", codes.MethodNotAllowed: "method_not_allowed",
	codes.NotAcceptable: "not_acceptable", codes.RequestEntityIncomplete: "request_entity_incomplete",
	codes.PreconditionFailed: "precondition_failed", codes.RequestEntityTooLarge: "request_entity_too_large",
	codes.UnsupportedMediaType: "unsupported_content_format", codes.InternalServerError: "internal_server_error",
	codes.NotImplemented: "not_implemented", codes.BadGateway: "bad_gateway", codes.ServiceUnavailable: "service_unavailable",
	codes.GatewayTimeout: "gateway_timeout", codes.ProxyingNotSupported: "proxying_not_supported",
}

var errorCodes = map[error]codes.Code{
	coapnet.ErrTimeout: codes.GatewayTimeout, coapnet.ErrReset: codes.BadGateway,
	coapnet.ErrTooLarge: codes.RequestEntityTooLarge, coapnet.ErrBlocks: codes.RequestEntityIncomplete,
}

func resultOf(code codes.Code) result {
	return result{Code: fmt.Sprintf("%d.%02d", code>>5, code&31), CodeMsg: cmp.Or(codeWords[code], "unknown")}
}

func failure(code codes.Code, why string) result {
	r := resultOf(code)
	r.Error = why
	return r
}

// result says what has come of the command.
func (c *command) result(m *coapnet.Message, err error, objects *object.Definitions) result {
	if err != nil {
		return failure(errorCodes[err], err.Error())
	}
	r := resultOf(m.Code)
	switch format, _ := m.Uint(message.ContentFormat); { // text without one
	case m.Code != codes.Content || c.request.Code != codes.GET:
	case c.kind == "discover":
		r.Content, err = linkTexts(m.Payload)
	case len(m.Payload) == 0 && (c.kind == "cancel-observe" || len(c.path) < 3):
		r.Content = []object.Item{}
	default:
		r.Content, err = objects.Decode(c.path, object.Format(format), m.Payload)
	}
	if err != nil {
		return failure(codes.BadRequest, "the answer of the device cannot be read: "+err.Error())
	}
	return r
}

func linkTexts(list []byte) ([]string, error) {
	links, err := coapnet.Links(string(list))
	texts := make([]string, len(links))
	for i, l := range links {
		texts[i] = l.Text
	}
	return texts, err
}

// reply is the command with a result as its data, and with more.
func (c *command) reply(r result, more map[string]any) []byte {
	r.ReqPath = c.rawPath
	all := c.echo()
	all["data"] = r
	maps.Copy(all, more)
	return marshal(all)
}

// acknowledgement says that the device has the command.
func (c *command) acknowledgement() []byte {
	all := c.echo()
	all["msgType"] = "ack"
	return marshal(all)
}

func (c *command) echo() map[string]any {
	all := make(map[string]any, len(c.fields)+1)
	for name, value := range c.fields {
		all[name] = value
	}
	return all
}

// marshal writes JSON with the angle brackets of links as they are.
func marshal(v any) []byte {
	var out bytes.Buffer
	enc := json.NewEncoder(&out)
	enc.SetEscapeHTML(false)
	if err := enc.Encode(v); err != nil {
		panic("lwm2m: " + err.Error()) // texts, numbers that JSON has, and JSON that was read
	}
	return bytes.TrimSpace(out.Bytes())
}
