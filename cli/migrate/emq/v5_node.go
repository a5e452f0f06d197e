package emq

import (
	"cmp"
	"net"
	"os"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/cli/migrate/inventory"
	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/node"
)

// This file translates the settings of the node itself. They apply only at a start, because an import never changes them.

// publicCookie5 is the cookie in the files that EMQX 5 ships.
const publicCookie5 = "emqxsecretcookie"

// dashboardAddress returns the address of the dashboard's listener http or https.
func (v *reader5) dashboardAddress(scheme string) string {
	l, port := v.config.at("dashboard.listeners").at(scheme), "18083"
	if scheme == "https" {
		port = "0"
	}
	if bind := strings.TrimPrefix(cmp.Or(l.text("bind"), port), ":"); l.isEnabled() && bind != "0" && !strings.HasSuffix(bind, ":0") {
		return bind
	}
	return "off"
}

// reportNodeSettings adds the rows for the settings that an import leaves out.
func (v *reader5) reportNodeSettings() {
	needsCertificate := v.config.at("dashboard.listeners.https.ssl_options").is("fail_if_no_peer_cert")
	plainAddress, tlsAddress := v.dashboardAddress("http"), v.dashboardAddress("https")
	if config.IsWider("18083", plainAddress) && (needsCertificate || config.IsWider("18083", tlsAddress)) {
		v.list(inventory.Settings, "dashboard.listeners", open("EMQX does not offer its API to the whole network, and an import does not change the node's API listeners",
			"restrict dashboard.listener.http and management.listener.http in the node's configuration, and use --allow-open"))
	}
	for _, name := range []string{"node", "cluster", "log", "dashboard"} {
		if len(v.config.at(name)) > 0 {
			v.list(inventory.Settings, name, left("each node has its own name, cookie, data directory, cluster, log and API listeners", ""))
		}
		if name == "cluster" && len(enabled(v.config.at(name).list("links"))) > 0 {
			v.list(inventory.Settings, "cluster.links", lostSetting)
		}
		v.config.skip(name)
	}
	v.config.skip("api_key")
}

func (v *reader5) translateNode() {
	v.translateCluster()
	v.translateLog()
	v.translateDashboard()
}

func (v *reader5) translateCluster() {
	c, own := v.config.at("cluster"), v.start.own
	strategy := cmp.Or(c.text("discovery_strategy"), "manual")
	isAlone := (strategy == "manual" || strategy == "singleton") && own.String("cluster.discovery") == "manual"
	var seeds []string
	for _, seed := range texts(c.at("static").list("seeds")) {
		seeds = append(seeds, strings.Fields(strings.ReplaceAll(seed, ",", " "))...) // releases before 5.1 have one text
	}
	name, cookie := v.nodeName(!isAlone), v.config.at("node").text("cookie")
	if name != "" && !strings.Contains(name, "@") {
		name += "@" + hostOfShortName(!isAlone)
	}
	if cookie == publicCookie5 && isAlone { // it would open the cluster port to anybody
		cookie = ""
	}
	v.put("node.name", "node.name", name)
	v.put("node.cookie", "node.cookie", cookie)
	v.put("cluster.name", "cluster.name", c.text("name"))
	v.put("cluster.static.seeds", "cluster.static.seeds", strings.Join(seeds, ","))
	v.put("cluster.dns.name", "cluster.dns.name", c.at("dns").text("name"))
	name = cmp.Or(name, own.String("node.name"))
	switch {
	case isOwn(own, "cluster.discovery"), own.String("cluster.discovery") != "manual":
	case isAlone, strategy == "static" && !slices.ContainsFunc(seeds, func(seed string) bool { return seed != name }):
		// EMQX listens on all interfaces, so the name of a single node need not be its own address.
		if _, host, _ := strings.Cut(name, "@"); node.IsInImage() && cookie != "" && host != "localhost" && !net.ParseIP(host).IsLoopback() {
			v.put("node.name", "cluster.listen", "5370")
		}
	case strategy == "static", strategy == "dns":
		// EMQX takes only the hosts from SRV records. Their ports are those of other services.
		v.put("cluster.discovery_strategy", "cluster.discovery", strategy)
		if cookie == "" && own.Secret("node.cookie").Reveal() == "" {
			v.start.fault(v.sourceOf("cluster.discovery_strategy"), "node.cookie", "a cluster needs a cookie, and Lacewing has no default for it, because "+
				"anybody who knows the cookie can join; set EMQX_NODE__COOKIE to the same secret on all nodes")
		}
		if strategy == "dns" && !isOwn(own, "cluster.dns.expect") {
			v.list(inventory.Settings, "cluster.dns", changed("a new cluster forms when the name resolves to 3 nodes", "for another number, set LACEWING_CLUSTER__DNS__EXPECT"))
		}
	default:
		v.list(inventory.Settings, "cluster.discovery_strategy", missing("the strategy "+strategy+" is not supported, so the node would run alone", discoveryAdvice))
	}
}

const discoveryAdvice = "set LACEWING_CLUSTER__DISCOVERY to dns with LACEWING_CLUSTER__DNS__NAME, to static with LACEWING_CLUSTER__STATIC__SEEDS, or to manual for a single node"

// isOwn reports whether Lacewing's own file, variables or flags set a key.
func isOwn(cfg *config.Config, key string) bool {
	origin, source := cfg.Origin(key)
	return origin != config.OriginDefault && !strings.HasPrefix(source, variablePrefix)
}

// nodeName returns the node's name, or "" for the default. EMQX's image always sets a variable, so the name in a file has no effect
// there. It uses the container's address, which only a member of a cluster needs.
func (v *reader5) nodeName(isMember bool) string {
	name, environ := v.config.at("node").text("name"), v.start.environ
	host := environ["EMQX_HOST"]
	switch {
	case strings.HasPrefix(v.sourceOf("node.name"), variablePrefix):
		return name
	case host != "" && (node.IsInImage() || environ["EMQX_NAME"] != ""):
	case !node.IsInImage(), isMember && name != "" && !strings.HasSuffix(name, "@127.0.0.1"):
		return name
	case !isMember:
		return ""
	default:
		host, _ = os.Hostname() // without it, the name is invalid and the node says so
		if dns := v.config.at("cluster.dns"); dns.text("record_type") == "srv" {
			host += "." + dns.text("name")
		} else if addresses, _ := net.LookupHost(host); len(addresses) > 0 {
			host = addresses[max(0, slices.IndexFunc(addresses, func(a string) bool { return !strings.Contains(a, ":") }))]
		}
	}
	return cmp.Or(environ["EMQX_NAME"], "emqx") + "@" + host
}

// hostOfShortName returns the host for a node name that has none. Erlang adds the first label of the machine's name. A single node does
// not, because the name of a container changes whenever it is created.
func hostOfShortName(isMember bool) string {
	if !isMember {
		return "127.0.0.1"
	}
	host, _ := os.Hostname() // without it, the name is invalid and the node says so
	host, _, _ = strings.Cut(host, ".")
	return host
}

// translateLog takes the level and the format from the console's handler, or else from that of the file.
func (v *reader5) translateLog() {
	for _, name := range []string{"log.file_handlers.default", "log.file.default", "log.file", "log.console_handler", "log.console"} {
		if handler := v.config.at(name); handler.isEnabled() {
			v.put(name+".level", "log.level", replace("all", "debug")(handler.text("level")))
			v.put(name+".formatter", "log.format", handler.text("formatter", "format"))
		}
	}
}

func (v *reader5) translateDashboard() {
	d := v.config.at("dashboard")
	v.put("dashboard.default_username", "dashboard.default_user.login", d.text("default_username"))
	if password := d.text("default_password"); password != "public" {
		v.put("dashboard.default_password", "dashboard.default_user.password", password)
	}
	for _, name := range []string{"default_username", "default_password"} {
		if peek(d[name]) == "" {
			const key = "dashboard.default_user.login"
			v.Settings[key], v.origins[key] = "", setting{name: "dashboard." + name,
				outcome: changed("the value is empty, so no default admin user is created, as in EMQX", "check that its variable is defined")}
		}
	}
	for _, scheme := range []string{"http", "https"} {
		theirs, key, address := "dashboard.listeners."+scheme, "dashboard.listener."+scheme, v.dashboardAddress(scheme)
		v.put(theirs+".bind", key, address)
		l := v.config.at(theirs)
		if address == "off" {
			l.skip()
		} else if scheme == "https" {
			if l["ssl_options"] != nil { // earlier releases have the keys beside bind
				l = l.at("ssl_options")
			}
			if why := v.translateTLS("ssl", theirs, key, l); why != "" {
				v.disableListener(theirs, key, why)
			}
		}
	}
	// Lacewing serves its API on a second port, which must not be a way around the dashboard's address, or take a listener's port.
	usesPort := func(key string) bool {
		return strings.Contains(key, "listener.") && (v.Settings[key] == "8080" || strings.HasSuffix(v.Settings[key], ":8080"))
	}
	if config.IsWider("18083", v.Settings["dashboard.listener.http"]) || slices.ContainsFunc(sorted(v.Settings), usesPort) {
		v.put("dashboard.listeners", "management.listener.http", "off")
	}
	if name, earlier := v.config.at("api_key").text("bootstrap_file"), d.text("bootstrap_users_file"); name != "" {
		v.put("api_key.bootstrap_file", "management.bootstrap_file", cmp.Or(v.locate5(name), name))
	} else if earlier != "" {
		v.list(inventory.Settings, "dashboard.bootstrap_users_file", left("its API keys are not created, because EMQX ignores this key since 5.1",
			"to create them, set EMQX_API_KEY__BOOTSTRAP_FILE="+earlier))
	}
}
