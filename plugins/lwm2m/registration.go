package lwm2m

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/plgd-dev/go-coap/v3/message"

	"github.com/lacewing-mqtt/lacewing/plugins/internal/coapnet"
)

// Limits of a registration: the number of parameters, the bytes per parameter, and the bytes of the object list.
const (
	maxParameters = 32
	maxParameter  = 300
	maxList       = 64 << 10
)

// registration holds the parameters that a device has registered.
type registration struct {
	parameters []string // name=value
	lifetime   time.Duration
	root       string // the alternate path that precedes object paths, without leading or trailing slashes
}

// report is a registration together with the object list of its request. The list is published but not stored.
type report struct {
	registration
	objects []string // nil if the request has no list
}

// defaults returns the registration of a device that sends no parameters.
func (s *settings) defaults() registration {
	return registration{lifetime: min(max(24*time.Hour, s.minLifetime), s.maxLifetime)}
}

func (r registration) index(name string) int {
	return slices.IndexFunc(r.parameters, func(p string) bool { return p == name || strings.HasPrefix(p, name+"=") })
}

func (r registration) parameter(name string) (value string) {
	if i := r.index(name); i >= 0 {
		_, value, _ = strings.Cut(r.parameters[i], "=")
	}
	return value
}

// inQueueMode reports whether the device is in queue mode. LwM2M 1.0 signals it in the binding, and 1.1 with the
// parameter Q.
func (r registration) inQueueMode() bool {
	return strings.Contains(r.parameter("b"), "Q") || r.index("Q") >= 0
}

func knownVersion(v string) bool {
	return v == "1" || strings.HasPrefix(v+".", "1.0.") || strings.HasPrefix(v+".", "1.1.")
}

// updatedBy returns the registration with the changes of a request applied. The endpoint name never changes.
func (r registration) updatedBy(req *coapnet.Request, s *settings) (report, error) {
	r.parameters = slices.Clone(r.parameters)
	for _, p := range req.Strings(message.URIQuery) {
		name, value, _ := strings.Cut(p, "=")
		if name == "lt" {
			seconds, err := strconv.ParseUint(value, 10, 32)
			if r.lifetime = time.Duration(seconds) * time.Second; err != nil || r.lifetime < s.minLifetime || r.lifetime > s.maxLifetime {
				return report{}, fmt.Errorf("lt must be %d to %d", s.minLifetime/time.Second, s.maxLifetime/time.Second)
			}
		}
		if i := r.index(name); i < 0 && name != "" {
			r.parameters = append(r.parameters, p)
		} else if i >= 0 && name != "ep" {
			r.parameters[i] = p
		}
		if len(r.parameters) > maxParameters || len(p) > maxParameter {
			return report{}, errors.New("the query is too long")
		}
	}
	out := report{registration: r}
	err := out.readList(req.Payload)
	return out, err
}

// readList reads the objects and the alternate path from a list of links.
func (r *report) readList(list []byte) error {
	if len(list) > maxList {
		return errors.New("the object list exceeds 64 KB")
	}
	links, err := coapnet.Links(string(list))
	if err != nil || len(links) == 0 {
		return err
	}
	r.root, r.objects = "", []string{}
	if i := slices.IndexFunc(links, func(l coapnet.Link) bool { return l.Attribute("rt") == "oma.lwm2m" }); i >= 0 {
		if r.root = strings.Clone(strings.Trim(links[i].Target, "/")); len(r.root) > 255 {
			return errors.New("the alternate path is too long")
		}
	}
	for _, l := range links {
		if path := strings.Trim(strings.TrimPrefix(strings.Trim(l.Target, "/")+"/", r.root+"/"), "/"); path != "" {
			r.objects = append(r.objects, "/"+path)
		}
	}
	return nil
}

// message returns the JSON that is published for a registration or an update.
func (r report) message(kind string) []byte {
	data := map[string]any{}
	for _, p := range r.parameters {
		name, value, _ := strings.Cut(p, "=")
		data[name] = value
	}
	data["lt"], data["alternatePath"], data["objectList"] = int64(r.lifetime/time.Second), "/"+r.root, append([]string{}, r.objects...)
	return marshal(map[string]any{"msgType": kind, "data": data})
}
