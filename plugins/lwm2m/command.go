package lwm2m

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/plgd-dev/go-coap/v3/message"
	"github.com/plgd-dev/go-coap/v3/message/codes"

	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/coapnet"
	"github.com/lacewing-mqtt/lacewing/plugins/lwm2m/internal/object"
)

// maxWrite is the maximum size of a request body in bytes. It is the most that block numbers can address with the
// smallest block size.
const maxWrite = 16 << 20

var errTooLarge = fmt.Errorf("the value is larger than %d MB", maxWrite>>20)

// command is a request for a device that was published over MQTT.
type command struct {
	fields   map[string]json.RawMessage // all fields of its JSON, which are echoed in the responses
	kind     string
	rawPath  string // the path as the command spelled it
	path     object.Path
	request  *coapnet.Message // its path, its format and its payload are added when it is sent
	values   *object.Values   // for write and create; nil otherwise
	formats  []object.Format  // the formats that have not been tried; before it is sent, the one that it names
	delivery coapnet.Delivery // the zero value once the session no longer keeps the command
	expiry   plugins.Expiry
	call     *coapnet.Call
	size     int // approximate memory use in bytes
}

// arguments is the field "data" of a command.
type arguments struct {
	Path, BasePath, Args text
	Type                 string
	Format               text
	Value                json.RawMessage
	Content              json.RawMessage
	Pmin, Pmax           *text
	Gt, Lt, St           *text
	Epmin, Epmax         *text
	CodeMsg              text // present only in a response

	values *object.Values // set by the request builders of write and create
}

// text is a JSON string, or the source text of any other JSON value.
type text string

func (t *text) UnmarshalJSON(b []byte) error {
	if json.Unmarshal(b, (*string)(t)) != nil {
		*t = text(b)
	}
	return nil
}

// requestBuilders maps each msgType to the function that builds its CoAP request.
var requestBuilders = map[string]func(*arguments, object.Path, *object.Definitions) (*coapnet.Message, error){
	"read":           plain(coapnet.NewMessage(codes.GET, nil)),
	"discover":       plain(coapnet.NewMessage(codes.GET, nil).WithUint(message.Accept, uint32(message.AppLinkFormat))),
	"observe":        plain(coapnet.NewMessage(codes.GET, nil).WithUint(message.Observe, 0)),
	"cancel-observe": plain(coapnet.NewMessage(codes.GET, nil).WithUint(message.Observe, 1)),
	"delete":         plain(coapnet.NewMessage(codes.DELETE, nil)),
	"write":          (*arguments).write,
	"write-attr":     (*arguments).writeAttributes,
	"execute":        (*arguments).execute,
	"create":         (*arguments).create,
}

func plain(m *coapnet.Message) func(*arguments, object.Path, *object.Definitions) (*coapnet.Message, error) {
	return func(*arguments, object.Path, *object.Definitions) (*coapnet.Message, error) { return m.Clone(), nil }
}

// parseCommand parses a command. With an error, it still returns the command if an error response can be published.
// That requires a JSON object that is not itself a response; otherwise two devices with overlapping topics would answer
// each other forever.
func parseCommand(payload []byte, objects *object.Definitions) (*command, error) {
	c := &command{size: 1024 + len(payload)}
	if err := json.Unmarshal(bytes.TrimPrefix(payload, []byte("\uFEFF")), &c.fields); err != nil || c.fields == nil {
		return nil, errors.New("the command is not a JSON object")
	}
	var a arguments
	if json.Unmarshal(c.fields["data"], &a) != nil {
		return c, errors.New("data must be an object, and its type must be a string")
	}
	if a.CodeMsg != "" {
		return nil, errors.New("the message is a response, not a command")
	}
	if a.BasePath == "/" {
		a.BasePath = ""
	}
	c.rawPath = string(cmp.Or(a.BasePath, a.Path))
	_ = json.Unmarshal(c.fields["msgType"], &c.kind) // after an error, kind is empty and is rejected below
	c.kind = strings.ReplaceAll(strings.ToLower(c.kind), "_", "-")
	build := requestBuilders[c.kind]
	if build == nil {
		return c, errors.New("msgType must be read, discover, write, write-attr, execute, create, delete, observe or cancel-observe")
	}
	var err error
	if c.path, err = object.ParsePath(c.rawPath); err != nil || len(c.path) == 0 {
		return c, cmp.Or(err, errors.New("data has no path"))
	}
	if c.request, err = build(&a, c.path, objects); err != nil {
		return c, err
	}
	if c.kind == "create" { // the instance ID is in the body
		c.path = c.path[:1]
	}
	c.values = a.values
	if a.Format != "" {
		f, known := formatNames[strings.ToLower(string(a.Format))]
		if !known {
			return c, errors.New("format must be text, opaque, tlv, json, cbor, senml-json or senml-cbor")
		}
		c.formats = []object.Format{f}
	}
	return c, c.checkBody()
}

// checkBody checks that the request's body can be encoded, and adds its size to c.size.
func (c *command) checkBody() (err error) {
	body := c.request.Payload
	if c.values != nil {
		if body, err = c.values.Encode(c.candidates(capabilities{})[0]); err != nil {
			return err
		}
	}
	c.size += len(body)
	if len(body) > maxWrite {
		return errTooLarge
	}
	return nil
}

func (c *command) isObserving() bool { return c.request.Options.HasOption(message.Observe) }

func (a *arguments) write(at object.Path, objects *object.Definitions) (*coapnet.Message, error) {
	if a.BasePath == "" {
		var err error
		a.values, err = objects.Write(at, object.Input{Type: a.Type, Value: a.Value})
		return coapnet.NewMessage(codes.PUT, nil), err
	}
	method := codes.PUT
	if len(at) == 2 { // a partial update, which preserves the instance's other resources
		method = codes.POST
	}
	return a.batch(method, at, objects.WriteBatch)
}

func (a *arguments) create(at object.Path, objects *object.Definitions) (*coapnet.Message, error) {
	return a.batch(codes.POST, at, objects.Create)
}

func (a *arguments) batch(method codes.Code, at object.Path, parse func(object.Path, []object.Input) (*object.Values, error)) (_ *coapnet.Message, err error) {
	var items []object.Input
	if json.Unmarshal(a.Content, &items) != nil {
		return nil, errors.New("content must be a list of objects with path, type and value")
	}
	a.values, err = parse(at, items)
	return coapnet.NewMessage(method, nil), err
}

func (a *arguments) execute(object.Path, *object.Definitions) (*coapnet.Message, error) {
	if a.Args == "undefined" { // EMQ's value for no arguments
		a.Args = ""
	}
	return coapnet.NewMessage(codes.POST, []byte(a.Args)).WithFormat(message.TextPlain), nil
}

// writeAttributes builds a Write-Attributes request. A null attribute is omitted, and an empty string unsets the
// attribute.
func (a *arguments) writeAttributes(object.Path, *object.Definitions) (*coapnet.Message, error) {
	m := coapnet.NewMessage(codes.PUT, nil)
	names := []string{"pmin", "pmax", "gt", "lt", "st", "epmin", "epmax"}
	for i, value := range []*text{a.Pmin, a.Pmax, a.Gt, a.Lt, a.St, a.Epmin, a.Epmax} {
		if value == nil {
			continue
		}
		if _, err := strconv.ParseFloat(string(cmp.Or(*value, "0")), 64); err != nil || len(*value) > 64 {
			return nil, fmt.Errorf("%s is not a number", names[i])
		}
		m.WithStrings(message.URIQuery, strings.TrimSuffix(names[i]+"="+string(*value), "="))
	}
	if len(m.Options) == 0 {
		return nil, errors.New("data must have at least one of " + strings.Join(names, ", "))
	}
	return m, nil
}
