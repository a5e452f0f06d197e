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

// What a device may say of itself: parameters, bytes of one, and bytes of its list of objects.
const (
	maxParameters = 32
	maxParameter  = 300
	maxList       = 64 << 10
)

// registration is what a device has said of itself.
type registration struct {
	parameters []string // name=value
	lifetime   time.Duration
	root       string // the path before those of objects, without slashes at its ends
}

// report is a registration with the objects that its request has named, which are not kept.
type report struct {
	registration
	objects []string // nil: it has no list
}

// defaults is what holds for a device that says nothing.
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

// inQueueMode reports whether the device is in queue mode, which 1.1 says by a parameter of its own.
func (r registration) inQueueMode() bool {
	return strings.Contains(r.parameter("b"), "Q") || r.index("Q") >= 0
}

func knownVersion(v string) bool {
	return v == "1" || strings.HasPrefix(v+".", "1.0.") || strings.HasPrefix(v+".", "1.1.")
}

// updatedBy gives the registration as a request changes it. The endpoint name stays.
func (r registration) updatedBy(req *coapnet.Request, s *settings) (report, error) {
	r.parameters = slices.Clone(r.parameters)
	for _, p := range req.Strings(message.URIQuery) {
		name, value, _ := strings.Cut(p, "=")
		if name == "lt" {
			seconds, err := strconv.ParseUint(value, 10, 32)
			if r.lifetime = time.Duration(seconds) * time.Second; err != nil || r.lifetime < s.minLifetime || r.lifetime > s.maxLifetime {
				return report{}, fmt.Errorf("lt is not %d to %d", s.minLifetime/time.Second, s.maxLifetime/time.Second)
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

// readList takes the objects and the alternate path from a list of links.
func (r *report) readList(list []byte) error {
	if len(list) > maxList {
		return errors.New("the list is above 64 KB")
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

// message is what is published of it.
func (r report) message(kind string) []byte {
	data := map[string]any{}
	for _, p := range r.parameters {
		name, value, _ := strings.Cut(p, "=")
		data[name] = value
	}
	data["lt"], data["alternatePath"], data["objectList"] = int64(r.lifetime/time.Second), "/"+r.root, append([]string{}, r.objects...)
	return marshal(map[string]any{"msgType": kind, "data": data})
}
