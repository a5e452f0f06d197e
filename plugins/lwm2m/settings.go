package lwm2m

import (
	"errors"
	"fmt"
	"net/netip"
	"strconv"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/coapnet"
)

var addresses = coapnet.Addresses{Plugin: "lwm2m", Title: "LwM2M", Under: "lwm2m.opts"}

// channel is one of the topics of a device.
type channel int

const (
	commands channel = iota
	responses
	notifications
	registrations
	updates
)

var channels = [...]struct{ key, topic, doc string }{
	commands:      {"command", "dn/#", "Filter of the commands for a device."},
	responses:     {"response", "up/resp", "Topic of what a device answers."},
	notifications: {"notify", "up/notify", "Topic of what a device reports of an observed path."},
	registrations: {"register", "up/resp", "Topic of a registration."},
	updates:       {"update", "up/resp", "Topic of an update that has a list of objects."},
}

func keys() []config.Key {
	own := []config.Key{
		{Name: "lwm2m.lifetime_min", Type: config.Duration, Bare: time.Second, Default: "1s", Doc: "Shortest lifetime of a registration; a shorter one gives 4.00."},
		{Name: "lwm2m.lifetime_max", Type: config.Duration, Bare: time.Second, Default: "3650d", Min: 1000, Doc: "Longest lifetime of a registration; a longer one gives 4.00."},
		{
			Name: "lwm2m.qmode_time_window", Type: config.Duration, Bare: time.Second, Default: "0",
			Doc: "How long a device in queue mode listens after a registration or update. Later commands wait for its next update.",
		},
		{Name: "lwm2m.auto_observe", Type: config.Flag, Default: "off", Doc: "Whether everything in the list of a registration is observed."},
		{Name: "lwm2m.xml_dir", Type: config.String, Doc: "Folder with definitions of objects in OMA's XML, which give values their types. The objects 0 to 7 are built in."},
		{
			Name: "lwm2m.block_size", Type: config.Enum, Enum: []string{"16", "32", "64", "128", "256", "512", "1024"}, Default: "1024",
			Doc: "Bytes of a block of what is written to a device, unless that asks for smaller ones.",
		},
		{
			Name: "lwm2m.dtls.match_endpoint", Type: config.Flag, Default: "on",
			Doc: "Whether the endpoint name has to be the identity of the pre-shared key, or the common name of the certificate.",
		},
		{Name: "lwm2m.mountpoint", Type: config.String, Doc: "Put before each of lwm2m.topics, with the same placeholders."},
	}
	for _, c := range channels {
		own = append(own, config.Key{
			Name: "lwm2m.topics." + c.key, Type: config.String, Default: "lwm2m/%e/" + c.topic,
			Doc: c.doc + " %e is its endpoint name, %a the IP address that it has registered from.",
		})
	}
	all := addresses.Keys(own...)
	for i := range all {
		switch k := &all[i]; k.Name {
		case "lwm2m.port":
			k.Compat = map[config.Release]string{config.Release2: "5783"}
		case "lwm2m.opts.max_connections", "lwm2m.opts.max_conn_rate", "lwm2m.opts.zone":
			k.Aliases = append(k.Aliases, strings.Replace(k.Name, ".opts", "", 1))
		}
	}
	return all
}

type settings struct {
	minLifetime, maxLifetime time.Duration // lifetime
	window                   time.Duration
	autoObserve              bool
	matchEndpoint            bool
	blockSize                int
	topics                   [len(channels)]string
}

func readSettings(cfg *config.Config) (settings, error) {
	s := settings{
		minLifetime: max(cfg.Duration("lwm2m.lifetime_min"), time.Second), maxLifetime: cfg.Duration("lwm2m.lifetime_max"),
		window: cfg.Duration("lwm2m.qmode_time_window"), autoObserve: cfg.Bool("lwm2m.auto_observe"),
		matchEndpoint: cfg.Bool("lwm2m.dtls.match_endpoint"),
	}
	s.blockSize, _ = strconv.Atoi(cfg.String("lwm2m.block_size")) // one of its words
	if s.minLifetime > s.maxLifetime {
		return s, errors.New("lwm2m.lifetime_min is above lwm2m.lifetime_max")
	}
	for i, c := range channels {
		s.topics[i] = cfg.String("lwm2m.mountpoint") + cfg.String("lwm2m.topics."+c.key)
		sample := s.topic(channel(i), strings.Repeat("e", maxEndpoint), netip.IPv6Loopback())
		_, _, shared, valid := topic.ParseShare(sample)
		if !valid || shared || channel(i) != commands && topic.HasWildcard(sample) || len(sample) > 4096 || !packet.ValidString([]byte(sample)) {
			return s, fmt.Errorf("lwm2m.topics.%s: %q is no topic for that", c.key, s.topics[i])
		}
	}
	return s, nil
}

// topic gives one of a device whose name checkEndpoint has taken.
func (s *settings) topic(c channel, endpoint string, host netip.Addr) string {
	return strings.ReplaceAll(strings.ReplaceAll(s.topics[c], "%a", host.WithZone("").String()), "%e", endpoint)
}

// maxEndpoint is the most bytes of a name: what an option of CoAP holds.
const maxEndpoint = 255

// checkEndpoint refuses a name that is not one level of a topic: it would reach those of other devices.
func checkEndpoint(name string) error {
	if name == "" {
		return errors.New("no ep")
	}
	_, fits := topic.Fill(nil, "%c", topic.Owner{ClientID: name}, topic.Grouping)
	if !fits || len(name) > maxEndpoint || !packet.ValidString([]byte(name)) {
		return errors.New("ep is no level of a topic")
	}
	return nil
}
