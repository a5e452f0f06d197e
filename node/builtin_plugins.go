package node

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/impl"
	"github.com/lacewing-mqtt/lacewing/impl/admin/streams"
	"github.com/lacewing-mqtt/lacewing/node/internal/autotls"
	"github.com/lacewing-mqtt/lacewing/node/internal/host"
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
	"github.com/lacewing-mqtt/lacewing/plugins/rules"
	"github.com/lacewing-mqtt/lacewing/plugins/sn"
	"github.com/lacewing-mqtt/lacewing/plugins/sparkplug"
	"github.com/lacewing-mqtt/lacewing/plugins/statsd"
	"github.com/lacewing-mqtt/lacewing/plugins/stomp"
	"github.com/lacewing-mqtt/lacewing/plugins/webhook"
)

// ownKeys are the configuration keys that only this package reads.
var ownKeys = []config.Key{
	{
		Name: "node.reserved_descriptors", Type: config.Integer, Default: "256", Min: 16,
		Doc: "Number of file descriptors reserved for the REST API, the data directory and logs. MQTT connections that would use them are rejected. At most a quarter of the process's limit is reserved.",
	},
	{
		Name: "node.event_loops", Type: config.Integer, Default: "0", Min: 0, Max: 1024,
		Doc: "Number of event loops that serve MQTT connections. Each loop uses at most one CPU. 0 means the number of CPUs minus one, but at least one: this leaves a CPU for the kernel, the store and the API, and fewer loops need less CPU time per message. The default is also at most one loop for each 16 MB of the memory limit, and for each 64 file descriptors. A dedicated machine under heavy load may reach a higher throughput with one loop per CPU.",
	},
	{
		Name: "cluster.stop_wait", Type: config.Duration, Default: "0s", Min: 0,
		Doc: "How long a node that has been told to stop keeps serving while the quorum of the metadata or of replicated sessions depends on it. Nodes that are told to stop together take turns, unless all members are told. The Helm chart sets this key. With 0, the node stops at once.",
	},
}

// builtin returns the built-in plugins that do not depend on a Node, except those that a plugin in extra replaces.
func builtin(extra ...plugins.Descriptor) []plugins.Descriptor {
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
		rules.Descriptor(), // before the plugins that publish
		retainer.Descriptor(),
		modules.Descriptor(),
		delayedpublish.Descriptor(),
		sparkplug.Descriptor(),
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
		return slices.ContainsFunc(extra, func(f plugins.Descriptor) bool { return f.Name == d.Name })
	})
}

// pluginHooks are what the last built-in plugins need of a node. Only a plugin that has been created calls them.
type pluginHooks struct {
	dataDir       string
	watchedFiles  func() []reloader.File
	pushedMetrics func(context.Context) ([]byte, error)
	newHTTP       func(name string, kind impl.Kind) plugins.Plugin
}

// describePlugins returns all plugins in start order: authentication first, the HTTP listeners last.
func describePlugins(extra []plugins.Descriptor, h pluginHooks) []plugins.Descriptor {
	return slices.Concat(builtin(extra...), extra, []plugins.Descriptor{
		reloader.Descriptor(h.watchedFiles, h.dataDir),
		statsd.Descriptor(h.pushedMetrics),
		{
			Name:        "management",
			Description: "EMQ X Management API and CLI",
			Default:     true,
			New:         func() plugins.Plugin { return h.newHTTP("management", impl.API) },

			NoAccessControl: true,
		},
		{
			Name:        "dashboard",
			Description: "EMQ X Web Dashboard",
			Default:     true,
			New:         func() plugins.Plugin { return h.newHTTP("dashboard", impl.Dashboard) },

			NoAccessControl: true,
		},
	})
}

// Table returns all configuration keys of a node, including those of the built-in plugins and of extra.
func Table(extra ...plugins.Descriptor) *config.Table {
	if len(extra) == 0 {
		return builtinTable()
	}
	return newTable(extra)
}

var builtinTable = sync.OnceValue(func() *config.Table { return newTable(nil) })

func newTable(extra []plugins.Descriptor) *config.Table {
	groups := [][]config.Key{config.Core(), config.EMQX5Keys, ownKeys, host.Keys, autotls.Keys, streams.Keys, reloader.Descriptor(nil, "").Keys, statsd.Descriptor(nil).Keys}
	for _, d := range append(builtin(extra...), extra...) {
		groups = append(groups, d.Keys)
	}
	t, err := config.NewTable(groups...)
	if err != nil {
		panic(fmt.Sprintf("node: %v", err)) // a programming error, such as a duplicate key
	}
	return t
}
