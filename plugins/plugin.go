// Package plugins manages the plugins of a node: which exist, which are active, how each is configured, and the order
// in which they start and stop.
//
// Plugins are compiled in. Loading a plugin starts it on this node, and unloading stops it. Both are recorded before
// the request is answered, so the same plugins run after a restart.
//
// The EMQ APIs prefix plugin names with emq_ (v2) or emqx_ (v3). Both emq_retainer and emqx_retainer refer to the
// single plugin "retainer", and a request may use either prefix.
//
// Each plugin is a subpackage. Plugins import this package, the engine and the metadata store, but not each other.
package plugins

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"strings"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/configured"
	"github.com/lacewing-mqtt/lacewing/internal/gate"
	"github.com/lacewing-mqtt/lacewing/internal/sitereport"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// Errors of Set. They are wrapped with the name of the plugin.
var (
	// ErrUnknown means that neither this build nor EMQ has a plugin of that name.
	ErrUnknown = errors.New("unknown plugin")
	// ErrNotInstalled means that EMQ has the plugin and this build does not.
	ErrNotInstalled = errors.New("plugin is not installed")
	// ErrAlreadyStarted is returned when an active plugin is loaded.
	ErrAlreadyStarted = errors.New("plugin is already started")
	// ErrNotStarted is returned when an operation needs an active plugin.
	ErrNotStarted = errors.New("plugin is not started")
	// ErrInUse is returned when unloading would disconnect the caller or close the last API listener.
	ErrInUse = errors.New("plugin is in use")
	// ErrBadConfig means that a configuration was rejected. Nothing has changed.
	ErrBadConfig = errors.New("bad plugin configuration")
)

// Plugin is a running instance of a plugin. Start and Stop are never called concurrently. An instance is used once:
// each start creates a new one.
type Plugin interface {
	// Start returns when the plugin is in effect. If it fails, it undoes everything it has done. It does not wait for
	// external servers, and an unreachable server is not an error; see [Health].
	Start(ctx context.Context, env Env) error
	// Stop removes the plugin's hooks and waits for its goroutines until ctx ends.
	Stop(ctx context.Context) error
}

// Configurer is a Plugin that can apply a new configuration while it runs. Other plugins are restarted.
type Configurer interface {
	// Configure applies all of cfg, or returns an error and changes nothing.
	Configure(ctx context.Context, cfg *config.Config) error
}

// Guard is a Plugin that may refuse to be stopped, with an error that wraps
// ErrInUse.
type Guard interface {
	MayStop(ctx context.Context) error
}

// Strict is an authentication Plugin that may reject every client it does not know, whatever mqtt.allow_anonymous says.
type Strict interface {
	Strict() bool
}

// Env holds what a plugin may use. All of it outlives the plugin.
type Env struct {
	Node   string // name of this node, such as emqx@127.0.0.1
	Engine *engine.Engine
	Store  *raftstore.Store
	Config *config.Config // the configuration of the whole node; a plugin reads its own keys
	Logger *slog.Logger
	// Sockets opens listeners. They are closed after the plugin has stopped.
	Sockets Sockets
	// Active reports whether another plugin is running or is about to be started. It may be nil.
	Active func(plugin string) bool
	// SourceReceiver returns the rule engine, or nil while it is not running.
	SourceReceiver func() SourceReceiver
	// Gate says whether the node may act toward other systems. It may be nil.
	Gate *gate.Gate
	// Dialer, if set, opens the unencrypted TCP connections of bridges. It is meant for simulations.
	Dialer Dialer
	// Credentials applies the credentials that the configuration states. It may be nil.
	Credentials *configured.Record
	// FileUser looks up a user of a password file, which takes precedence over a stored user. It may be nil.
	FileUser func(username string) (raftstore.Credential, bool)
	// CompleteReport adds to the report of a bridge what the bridge does not know: the version, the alerts, and its queues on the other
	// nodes. It returns within a fraction of a second. It may be nil.
	CompleteReport func(ctx context.Context, bridge string, r *sitereport.Report)
}

// A Dialer replaces a [net.Dialer].
type Dialer interface {
	DialContext(ctx context.Context, network, address string) (net.Conn, error)
}

// Descriptor describes a plugin of this build.
type Descriptor struct {
	Name        string // without prefix: "auth_clientid"
	Description string // one line for plugin lists
	// Version makes REST API v3 list a plugin that EMQ does not have.
	Version string
	Default bool         // active unless it was unloaded or plugins.loaded omits it
	Keys    []config.Key // the plugin's configuration keys
	New     func() Plugin
	// FormatDeadLetter, if set, makes the plugin's dead letters readable for an operator. It gets a copy of a dead letter of
	// any kind of connector, and must work while the plugin is not running.
	FormatDeadLetter func(kind string, m *engine.Message)
	// Unloaded, if set, is called when the plugin has been unloaded, or is not loaded at the start. Until the plugin starts, the result
	// stands in for its connectors, whose queues remain.
	Unloaded func(Env) Connecting
	// Essential plugins are active whatever plugins.loaded and their recorded state say.
	Essential bool
	// NoAccessControl declares that the plugin neither authenticates nor authorizes MQTT clients. Any other plugin protects
	// access: while it restarts or has failed, the clients that it would check are rejected.
	NoAccessControl bool
	// SentSecrets are the keys or patterns of the secrets that the plugin sends to the servers in ServerKeys.
	SentSecrets, ServerKeys []string
}

// Status is one row of a plugin list.
type Status struct {
	Name                 string // without prefix
	Description, Version string
	Active               bool
	Inherited            bool // no command has loaded it, but the members ran it when the node joined
	// AuthOrder is the plugin's position in the authentication chain, starting at 1. It is 0 for a plugin outside the
	// chain.
	AuthOrder int
	Health    bool     // the plugin is running and implements Health
	Outages   []Outage // its current problems
}

// documented holds the plugins that EMQ 2.3 or 3.0 documents. It distinguishes ErrNotInstalled from ErrUnknown.
var documented = map[string]bool{
	"auth_clientid": true, "auth_http": true, "auth_jwt": true, "auth_ldap": true,
	"auth_mongo": true, "auth_mysql": true, "auth_pgsql": true, "auth_redis": true,
	"auth_username": true, "coap": true, "dashboard": true, "delayed_publish": true,
	"lua_hook": true, "lwm2m": true, "management": true, "modules": true,
	"plugin_template": true, "recon": true, "reloader": true, "retainer": true,
	"sn": true, "statsd": true, "stomp": true, "web_hook": true,
}

// BareName returns a plugin name without the prefix emq_ or emqx_.
func BareName(name string) string {
	for _, prefix := range []string{"emqx_", "emq_"} {
		if rest, ok := strings.CutPrefix(name, prefix); ok {
			return rest
		}
	}
	return name
}

type callerKey struct{}

// WithCaller marks ctx as a request that arrived through the listener of the named plugin ("management" or
// "dashboard"). That plugin can then refuse to be unloaded by the request.
func WithCaller(ctx context.Context, name string) context.Context {
	return context.WithValue(ctx, callerKey{}, name)
}

// Caller returns the name given to WithCaller, or "".
func Caller(ctx context.Context) string {
	name, _ := ctx.Value(callerKey{}).(string)
	return name
}

// named prefixes an error with the name of the plugin.
func named(name string, err error) error { return fmt.Errorf("plugin %s: %w", name, err) }
