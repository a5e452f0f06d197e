package node

import (
	"fmt"
	"slices"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/adopt"
	"github.com/lacewing-mqtt/lacewing/plugins/authclientid"
	"github.com/lacewing-mqtt/lacewing/plugins/authhttp"
	"github.com/lacewing-mqtt/lacewing/plugins/authjwt"
	"github.com/lacewing-mqtt/lacewing/plugins/authldap"
	"github.com/lacewing-mqtt/lacewing/plugins/authmongo"
	"github.com/lacewing-mqtt/lacewing/plugins/authmysql"
	"github.com/lacewing-mqtt/lacewing/plugins/authpgsql"
	"github.com/lacewing-mqtt/lacewing/plugins/authredis"
	"github.com/lacewing-mqtt/lacewing/plugins/authusername"
	"github.com/lacewing-mqtt/lacewing/plugins/bridge"
	"github.com/lacewing-mqtt/lacewing/plugins/coap"
	"github.com/lacewing-mqtt/lacewing/plugins/delayedpublish"
	"github.com/lacewing-mqtt/lacewing/plugins/luahook"
	"github.com/lacewing-mqtt/lacewing/plugins/lwm2m"
	"github.com/lacewing-mqtt/lacewing/plugins/modules"
	"github.com/lacewing-mqtt/lacewing/plugins/plugintemplate"
	"github.com/lacewing-mqtt/lacewing/plugins/recon"
	"github.com/lacewing-mqtt/lacewing/plugins/reloader"
	"github.com/lacewing-mqtt/lacewing/plugins/retainer"
	"github.com/lacewing-mqtt/lacewing/plugins/sn"
	"github.com/lacewing-mqtt/lacewing/plugins/statsd"
	"github.com/lacewing-mqtt/lacewing/plugins/stomp"
	"github.com/lacewing-mqtt/lacewing/plugins/webhook"
)

// ownKeys are the keys of the node that the core table does not have.
var ownKeys = []config.Key{
	{
		Name: "node.reserved_descriptors", Type: config.Integer, Default: "256", Min: 16,
		Doc: "File descriptors that MQTT connections leave free for the REST API, stored metadata and logs; connections beyond are refused. Of a small limit a quarter is reserved.",
	},
	{
		Name: "node.event_loops", Type: config.Integer, Default: "0", Min: 0, Max: 1024,
		Doc: "Event loops that carry the MQTT connections, each of which uses one processor at most. 0 is one less than there are processors, and one at least: the last is left to the system, the store and the API, and fewer loops take less CPU for a message. A machine that does nothing else, and is busy, may carry more with one for each.",
	},
	{
		Name: "os_mon.procmem_high_watermark", Type: config.Percent, Default: "80%", Hot: true, App: "emqx",
		Doc: "Share of the machine's or container's memory that this process may use before the alarm process_memory_high_watermark is raised.",
	},
}

// builtin describes the plugins that need nothing of the node, but for those whose name one of further has.
func builtin(further ...plugins.Descriptor) []plugins.Descriptor {
	all := []plugins.Descriptor{
		authclientid.Descriptor(),
		authusername.Descriptor(),
		authhttp.Descriptor(),
		authjwt.Descriptor(),
		authldap.Descriptor(),
		authmongo.Descriptor(),
		authmysql.Descriptor(),
		authpgsql.Descriptor(),
		authredis.Descriptor(),
		retainer.Descriptor(),
		modules.Descriptor(),
		delayedpublish.Descriptor(),
		webhook.Descriptor(),
		bridge.Descriptor(),
		adopt.Descriptor(),
		luahook.Descriptor(),
		stomp.Descriptor(),
		sn.Descriptor(),
		coap.Descriptor(),
		lwm2m.Descriptor(),
		recon.Descriptor(),
		plugintemplate.Descriptor(),
	}
	return slices.DeleteFunc(all, func(d plugins.Descriptor) bool {
		return slices.ContainsFunc(further, func(f plugins.Descriptor) bool { return f.Name == d.Name })
	})
}

// Table returns the table of all keys of a node, those of its plugins included.
func Table(further ...plugins.Descriptor) *config.Table {
	groups := [][]config.Key{config.Core(), ownKeys, reloader.Descriptor(nil, "").Keys, statsd.Descriptor(nil).Keys}
	for _, d := range append(builtin(further...), further...) {
		groups = append(groups, d.Keys)
	}
	t, err := config.NewTable(groups...)
	if err != nil {
		panic(fmt.Sprintf("node: %v", err)) // the keys are part of the program
	}
	return t
}
