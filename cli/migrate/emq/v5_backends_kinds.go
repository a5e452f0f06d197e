package emq

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/lacewing-mqtt/lacewing/internal/lazyregexp"
	"github.com/lacewing-mqtt/lacewing/internal/password"
)

func (b *backend5) translateHTTP(o object) {
	key, timeout, more := "acl_req", "30s", []string{"topic", "action", "qos", "retain", "mountpoint", "access"}
	if b.isLogin {
		key, timeout, more = "auth_req", "5s", []string{"password"}
	}
	b.off = []string{"auth_req", "super_req", "acl_req"}
	url, method := b.placeholders(b.required(o, "url"), more...), b.required(o, "method")
	b.values[key], b.values[key+".method"], b.values[key+".content_type"] = url, method, "json"
	if strings.HasPrefix(url, "https:") {
		b.translateTLS("ssl", o.at("ssl"))
	}

	var params []string
	body := b.texts(o, "body")
	for _, name := range sorted(body) {
		value := b.template(body[name], more...)
		if name == "" || strings.ContainsAny(name, "=,%$") || strings.TrimSpace(name) != name || strings.TrimSpace(value) != value {
			b.fail("the field %.40q of its body has a name or blanks that a parameter cannot have", name)
		}
		params = append(params, name+"="+strings.ReplaceAll(value, ",", "${,}"))
	}
	b.values[key+".params"] = strings.Join(params, ",")

	headers := b.texts(o, "headers")
	if o["headers"] == nil {
		headers = map[string]string{"accept": "application/json", "cache-control": "no-cache"}
	}
	for name, value := range headers {
		switch name = strings.ToLower(name); {
		case name == "connection", name == "keep-alive": // the node manages its connections
		case name != "content-type":
			b.values[key+".header."+name] = b.template(value, more...)
		case value == "application/x-www-form-urlencoded":
			b.values[key+".content_type"] = "x-www-form-urlencoded"
		case !strings.HasPrefix(value, "application/json"):
			b.fail("its content-type is neither JSON nor a form")
		}
	}
	b.tuning["request.timeout"] = duration5(cmp.Or(o.text("request_timeout"), timeout))
	o.at("ssl").skipUnused() // the URL decides
	o.skip("pool_size", "pool_type", "connect_timeout", "enable_pipelining", "max_retries", "retry_interval", "max_inactive")
}

// texts returns a field whose value is an object of texts.
func (b *backend5) texts(o object, field string) map[string]string {
	value, texts := plain(o[field]), map[string]string{}
	members := asObject(value)
	if list, isList := value.([]any); members == nil && value != nil && value != "" && (!isList || len(list) > 0) {
		b.fail("its %s is not an object", field)
	}
	for name, member := range members {
		if _, isList := member.([]any); isList || asObject(member) != nil {
			b.fail("the field %.40q of its %s is not a text", name, field)
		}
		texts[name] = members.text(name)
	}
	return texts
}

func (b *backend5) translateJWT(o object) {
	switch {
	case o.is("use_jwks"):
		b.values["jwks"], b.values["audience"] = b.required(o, "endpoint"), "*" // EMQX checks aud only in verify_claims
		if seconds := o.text("refresh_interval"); seconds != "" {
			b.tuning["jwks.refresh_interval"] = seconds + "s"
		}
		if strings.HasPrefix(b.values["jwks"], "https:") {
			b.translateTLS("jwks.ssl", o.at("ssl"))
		}
		for name := range b.texts(o, "headers") {
			if !strings.EqualFold(name, "accept") {
				b.fail("a node cannot send the header %.40s when it fetches the key set", name)
			}
		}
	case o["public_key"] != nil:
		b.files["pubkey"] = b.required(o, "public_key")
	default:
		b.values["secret"], b.values["secret_base64_encoded"] = b.required(o, "secret"), cmp.Or(o.text("secret_base64_encoded"), "false")
	}
	b.values["from"] = cmp.Or(o.text("from"), "password")
	b.values["acl_claim_name"] = cmp.Or(o.text("acl_claim_name"), "acl")
	b.values["disconnect_after_expire"] = cmp.Or(o.text("disconnect_after_expire"), "true")
	o.skip("algorithm", "pool_size", "refresh_interval", "secret_base64_encoded")
	o.at("ssl").skipUnused()

	claims := map[string]string{}
	if list, isList := plain(o["verify_claims"]).([]any); isList {
		for _, claim := range objects(list) {
			claims[b.required(claim, "name")] = claim.text("value")
		}
	} else {
		claims = b.texts(o, "verify_claims")
	}
	for i, name := range sorted(claims) {
		if claims[name] == "" {
			b.fail("it requires an empty value for the claim %.40q", name)
		}
		key := "claim." + strconv.Itoa(i+1)
		b.values[key+".name"], b.values[key+".value"] = name, b.template(claims[name])
	}
}

// quotedPlaceholder matches a placeholder in double quotes, which EMQX removes.
var quotedPlaceholder = lazyregexp.New(`"(\$\{[^}]*\})"`)

func (b *backend5) translateSQL(o object) {
	query := quotedPlaceholder().ReplaceAllString(strings.TrimSpace(b.required(o, "query")), "$1")
	b.off = []string{"auth_query", "super_query", "acl_query"}
	if b.isLogin {
		b.values["auth_query"] = b.template(query, "password")
		b.translateHash(o.at("password_hash_algorithm"))
	} else {
		b.values["acl_query"] = b.template(query)
	}
	b.values["server"], b.values["database"] = b.required(o, "server"), b.required(o, "database")
	b.values["username"] = cmp.Or(o.text("username"), "root") // only MySQL has a default
	b.translateConnection(o, "ssl_opts")
	b.tuning["query_timeout"] = duration5(o.text("query_timeout"))
}

func (b *backend5) translateRedis(o object) {
	command := b.template(b.required(o, "cmd"))
	b.off = []string{"auth_cmd", "super_cmd", "acl_cmd"}
	if b.isLogin {
		b.values["auth_cmd"] = command
		b.translateHash(o.at("password_hash_algorithm"))
	} else {
		b.values["acl_cmd"], b.values["acl_nomatch"] = command, "ignore"
	}
	kind, field := cmp.Or(o.text("redis_type"), "single"), "servers"
	if kind == "single" {
		field = "server"
	}
	var servers []string
	for _, server := range o.list(field) {
		servers = append(servers, fmt.Sprint(use(server)))
	}
	if len(servers) == 0 {
		b.fail("it has no %s", field)
	}
	b.values["type"], b.values["server"], b.values["sentinel"] = kind, strings.Join(servers, ","), o.text("sentinel")
	b.values["database"], b.values["username"] = cmp.Or(o.text("database"), "0"), o.text("username")
	b.translateConnection(o, "ssl")
}

// translateConnection translates the fields that all databases have. tlsPrefix begins the plugin's keys for TLS.
func (b *backend5) translateConnection(o object, tlsPrefix string) {
	usesTLS := o.at("ssl").is("enable")
	b.values["password"], b.values["ssl"] = b.secret(o.text("password")), strconv.FormatBool(usesTLS)
	if usesTLS {
		b.translateTLS(tlsPrefix, o.at("ssl"))
	}
	b.tuning["pool"] = o.text("pool_size")
	o.skip("auto_reconnect", "disable_prepared_statements")
}

// digestSizes5 are the lengths in bytes of PBKDF2 keys without dk_length.
var digestSizes5 = map[string]string{"md4": "16", "md5": "16", "ripemd160": "20", "sha": "20", "sha224": "28", "sha256": "32", "sha384": "48", "sha512": "64"}

func (b *backend5) translateHash(algorithm object) {
	name, position := cmp.Or(algorithm.text("name"), "sha256"), cmp.Or(algorithm.text("salt_position"), "prefix")
	switch digest := algorithm.text("mac_fun"); {
	case name == "pbkdf2":
		name = strings.Join([]string{name, digest, algorithm.text("iterations"), cmp.Or(algorithm.text("dk_length"), digestSizes5[digest])}, ",")
	case !slices.Contains([]string{"prefix", "suffix", "disable"}, position):
		b.fail("its salt_position is unknown")
	case name == "bcrypt", position == "disable":
	case position == "prefix":
		name = "salt," + name
	default:
		name += ",salt"
	}
	if _, err := password.ParseForm(name); err != nil {
		b.fail("its password_hash_algorithm is not supported: %w", err)
	}
	algorithm.skip(hashKeys5...)
	b.values["password_hash"] = name
}
