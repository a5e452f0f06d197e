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

	"github.com/lacewing-mqtt/lacewing/plugins/internal/coapnet"
	"github.com/lacewing-mqtt/lacewing/plugins/lwm2m/internal/object"
)

// maxWrite is the most bytes of a request: as many as the smallest blocks can be numbered for.
const maxWrite = 16 << 20

// command is what the MQTT side wants of a device.
type command struct {
	fields  map[string]json.RawMessage // all of its JSON, which comes back in the answers
	kind    string
	rawPath string // the path as it was given
	path    object.Path
	request *coapnet.Message // gets its path when it is sent
	call    *coapnet.Call
	size    int // about the bytes that it holds
}

// arguments are the member data.
type arguments struct {
	Path, BasePath, Args text
	Type                 string
	Value                json.RawMessage
	Content              json.RawMessage
	Pmin, Pmax           *text
	Gt, Lt, St           *text
	Epmin, Epmax         *text
	CodeMsg              text // of an answer
}

// text is a string of JSON, or another value as it is written.
type text string

func (t *text) UnmarshalJSON(b []byte) error {
	if json.Unmarshal(b, (*string)(t)) != nil {
		*t = text(b)
	}
	return nil
}

// requestBuilders make the request of each msgType.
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

// parseCommand reads one. With an error there is a command all the same if it can be answered: it is an object, and no
// answer itself, so that two devices on overlapping topics do not answer each other for ever.
func parseCommand(payload []byte, objects *object.Definitions) (*command, error) {
	c := &command{size: 1024 + len(payload)}
	if err := json.Unmarshal(bytes.TrimPrefix(payload, []byte("\uFEFF")), &c.fields); err != nil || c.fields == nil {
		return nil, errors.New("the command is no object of JSON")
	}
	var a arguments
	if json.Unmarshal(c.fields["data"], &a) != nil {
		return c, errors.New("data is missing or no object, or its type is no text")
	}
	if a.CodeMsg != "" {
		return nil, errors.New("it is an answer")
	}
	if a.BasePath == "/" {
		a.BasePath = ""
	}
	c.rawPath = string(cmp.Or(a.BasePath, a.Path))
	_ = json.Unmarshal(c.fields["msgType"], &c.kind) // else it is none of the kinds
	c.kind = strings.ReplaceAll(strings.ToLower(c.kind), "_", "-")
	build := requestBuilders[c.kind]
	if build == nil {
		return c, errors.New("msgType is none of read, discover, write, write-attr, execute, create, delete, observe, cancel-observe")
	}
	var err error
	if c.path, err = object.ParsePath(c.rawPath); err != nil || len(c.path) == 0 {
		return c, cmp.Or(err, errors.New("data has no path"))
	}
	if c.request, err = build(&a, c.path, objects); err != nil {
		return c, err
	}
	if c.kind == "create" { // the instance is named in the body
		c.path = c.path[:1]
	}
	if c.size += len(c.request.Payload); len(c.request.Payload) > maxWrite {
		return c, fmt.Errorf("the value is larger than %d MB", maxWrite>>20)
	}
	return c, nil
}

func (c *command) isObserving() bool { return c.request.Options.HasOption(message.Observe) }

func (a *arguments) write(at object.Path, objects *object.Definitions) (*coapnet.Message, error) {
	if a.BasePath == "" {
		format, body, err := objects.Write(at, object.Input{Type: a.Type, Value: a.Value})
		return coapnet.NewMessage(codes.PUT, body).WithFormat(message.MediaType(format)), err
	}
	method := codes.PUT
	if len(at) == 2 { // what it does not name of an instance stays
		method = codes.POST
	}
	return a.batch(method, at, objects.WriteBatch)
}

func (a *arguments) create(at object.Path, objects *object.Definitions) (*coapnet.Message, error) {
	return a.batch(codes.POST, at, objects.Create)
}

func (a *arguments) batch(method codes.Code, at object.Path, encode func(object.Path, []object.Input) ([]byte, error)) (*coapnet.Message, error) {
	var items []object.Input
	if json.Unmarshal(a.Content, &items) != nil {
		return nil, errors.New("content is no list of path, type and value")
	}
	body, err := encode(at, items)
	return coapnet.NewMessage(method, body).WithFormat(message.MediaType(object.TLV)), err
}

func (a *arguments) execute(object.Path, *object.Definitions) (*coapnet.Message, error) {
	if a.Args == "undefined" { // EMQ's word for none
		a.Args = ""
	}
	return coapnet.NewMessage(codes.POST, []byte(a.Args)).WithFormat(message.TextPlain), nil
}

// writeAttributes leaves out those that are null; an empty text unsets one.
func (a *arguments) writeAttributes(object.Path, *object.Definitions) (*coapnet.Message, error) {
	m := coapnet.NewMessage(codes.PUT, nil)
	names := []string{"pmin", "pmax", "gt", "lt", "st", "epmin", "epmax"}
	for i, value := range []*text{a.Pmin, a.Pmax, a.Gt, a.Lt, a.St, a.Epmin, a.Epmax} {
		if value == nil {
			continue
		}
		if _, err := strconv.ParseFloat(string(cmp.Or(*value, "0")), 64); err != nil || len(*value) > 64 {
			return nil, fmt.Errorf("%s is no number", names[i])
		}
		m.WithStrings(message.URIQuery, strings.TrimSuffix(names[i]+"="+string(*value), "="))
	}
	if len(m.Options) == 0 {
		return nil, errors.New("data has none of " + strings.Join(names, ", "))
	}
	return m, nil
}
