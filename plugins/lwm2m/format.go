package lwm2m

import (
	"slices"
	"strconv"
	"strings"

	"github.com/plgd-dev/go-coap/v3/message"
	"github.com/plgd-dev/go-coap/v3/message/codes"

	"github.com/lacewing-mqtt/lacewing/plugins/lwm2m/internal/object"
)

// anyFormat stands for a request without the Accept option.
const anyFormat object.Format = 1<<16 - 1

// formatNames holds the values of a command's field "format".
var formatNames = map[string]object.Format{
	"text": object.Text, "opaque": object.Opaque, "tlv": object.TLV, "json": object.JSON, "cbor": object.CBOR,
	"senml-json": object.SenMLJSON, "senml-cbor": object.SenMLCBOR,
}

// capabilities is what a registration says about the device's content formats. The zero value describes LwM2M 1.0, in
// which every device has TLV.
type capabilities struct {
	v11   bool          // LwM2M 1.1, in which TLV is optional
	senML object.Format // a SenML format that the device has announced without announcing TLV, or 0
}

// announce reads the attribute ct of a registration's root link, such as 110 or "60 112".
func (c *capabilities) announce(ct string) {
	c.senML = 0
	for _, word := range strings.FieldsFunc(ct, func(r rune) bool { return r == ' ' || r == ',' }) {
		switch n, _ := strconv.ParseUint(word, 10, 16); object.Format(n) { // an invalid number matches no case
		case object.TLV:
			c.senML = 0
			return
		case object.SenMLJSON, object.SenMLCBOR:
			c.senML = max(c.senML, object.Format(n)) // CBOR is shorter
		}
	}
}

// candidates returns the formats to try for a command, best first, or nil if the command has no format to choose.
func (c *command) candidates(device capabilities) (list []object.Format) {
	reads := c.request.Code == codes.GET && c.kind != "discover"
	switch {
	case !reads && c.values == nil:
		return nil
	case c.formats != nil:
		return c.formats
	case reads && device.v11 && device.senML != 0:
		return []object.Format{device.senML, anyFormat}
	case reads:
		return nil
	case c.values.IsFirmware():
		if f, _ := c.values.Plain(); f == object.Opaque {
			return []object.Format{f}
		}
	}
	add := func(f object.Format, usable bool) {
		if usable && !slices.Contains(list, f) {
			list = append(list, f)
		}
	}
	plain, single := c.values.Plain()
	announced := device.v11 && device.senML != 0
	add(plain, single && announced)
	add(device.senML, announced)
	add(object.TLV, true)
	add(plain, single)
	add(object.SenMLCBOR, device.v11)
	add(object.SenMLJSON, device.v11)
	return list
}

// useNextFormat prepares the request for the next format that can carry it, and reports whether there was one.
func (c *command) useNextFormat() bool {
	for len(c.formats) > 0 {
		f := c.formats[0]
		c.formats = c.formats[1:]
		if c.values == nil {
			c.accept(f)
			return true
		}
		if body, err := c.values.Encode(f); err == nil && len(body) <= maxWrite {
			c.request.WithFormat(message.MediaType(f)).Payload = body
			return true
		}
	}
	return false
}

// accept sets or removes the Accept option of the request.
func (c *command) accept(f object.Format) {
	c.request.Options = c.request.Options.Remove(message.Accept)
	if f != anyFormat {
		c.request.WithUint(message.Accept, uint32(f))
	}
}

// rejectsFormat reports whether a response code means that the device lacks the format. Some devices confuse the two
// codes.
func rejectsFormat(code codes.Code) bool {
	return code == codes.UnsupportedMediaType || code == codes.NotAcceptable
}
