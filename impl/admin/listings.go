package admin

import (
	"fmt"
	"time"

	"github.com/lacewing-mqtt/lacewing/plugins"
)

// emqPlugins says how the APIs of EMQ list the plugins that EMQ has. API v2 has its own descriptions. Nodes send both
// listings to each other, so the table is here and not in the adapters.
var emqPlugins = map[string]struct {
	v2   Listing
	inV3 bool
}{
	"auth_clientid":   {Listing{"2.3", "Authentication with ClientId/Password"}, true},
	"auth_http":       {Listing{"2.3", "Authentication/ACL with HTTP API"}, true},
	"auth_jwt":        {Listing{"2.3", "Authentication with jwt"}, true},
	"auth_ldap":       {Listing{"2.3", "Authentication/ACL with LDAP"}, true},
	"auth_mongo":      {Listing{"2.3", "Authentication/ACL with MongoDB"}, true},
	"auth_mysql":      {Listing{"2.3", "Authentication/ACL with MySQL"}, true},
	"auth_pgsql":      {Listing{"2.3", "Authentication/ACL with PostgreSQL"}, true},
	"auth_redis":      {Listing{"2.3", "Authentication/ACL with Redis"}, true},
	"auth_username":   {Listing{"2.3", "Authentication with Username/Password"}, true},
	"coap":            {Listing{"2.3", "CoAP Gateway"}, true},
	"dashboard":       {Listing{"2.3", "EMQ Web Dashboard"}, true},
	"delayed_publish": {Listing{}, true},
	"lua_hook":        {Listing{"2.3", "EMQ hooks in lua"}, false},
	"lwm2m":           {Listing{"0.1", "LWM2M Gateway"}, true},
	"management":      {Listing{}, true},
	"modules":         {Listing{"2.3", "EMQ Modules"}, false},
	"plugin_template": {Listing{"2.3", "EMQ Plugin Template"}, true},
	"recon":           {Listing{"2.3", "Recon Plugin"}, true},
	"reloader":        {Listing{"2.3", "Reloader Plugin"}, true},
	"retainer":        {Listing{"2.3", "EMQ Retainer"}, true},
	"sn":              {Listing{"2.3", "MQTT-SN Gateway"}, true},
	"statsd":          {Listing{}, true},
	"stomp":           {Listing{"2.3", "Stomp Protocol Plugin"}, true},
	"web_hook":        {Listing{"2.3", "EMQ Webhook Plugin"}, true},
}

// describePlugin returns a plugin's entries in the lists of both APIs. A description ends with the plugin's unavailable
// dependencies, for which the response formats have no field.
func describePlugin(s plugins.Status) Plugin {
	emq := emqPlugins[s.Name]
	p := Plugin{Name: s.Name, Active: s.Active, V2: emq.v2, V3: Listing{s.Version, s.Description}}
	if emq.inV3 {
		p.V3.Version = "3.0"
	}
	for _, o := range s.Outages {
		note := fmt.Sprintf(" (%s since %s: %v)", o.Title(), o.Since.UTC().Format(time.RFC3339), o.Why)
		p.V2.Description, p.V3.Description = p.V2.Description+note, p.V3.Description+note
	}
	return p
}
