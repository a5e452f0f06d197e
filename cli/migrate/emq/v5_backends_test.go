package emq

import (
	"strings"
	"testing"
)

func TestEMQX5Backends(t *testing.T) {
	const (
		builtIn  = `{mechanism = password_based, backend = built_in_database}`
		web      = `method = post, url = "http://web/a"`
		login    = `{mechanism = password_based, backend = http, ` + web + `}`
		database = `server = "db:5432", database = d, username = u, password = hush, query = "select 1"`
		pgLogin  = `{mechanism = password_based, backend = postgresql, ` + database + `}`
	)
	for name, c := range map[string]struct {
		conf, row string // without a row, nothing may be missing
		settings  []string
	}{
		"HTTP": {conf: `authentication = [{mechanism = password_based, backend = http, method = get, url = "https://web/${clientid}?a=%20"
				body {user = "${username}", scope = "a,50%u", zone = "${zone}"}, headers {X-Key = hush, Connection = keep-alive}, ssl.enable = true}]
			authorization.sources = [{type = http, ` + web + `, headers {content-type = "application/x-www-form-urlencoded"}, body.t = "${topic}"}]`,
			settings: []string{
				"auth.http.format=emqx5", "auth.http.auth_req=https://web/${clientid}?a=%20", "auth.http.auth_req.method=get", "auth.http.auth_req.header.x-key=hush",
				"auth.http.auth_req.params=scope=a${,}50${%}u,user=${username},zone=default", "auth.http.auth_req.header.connection=", "auth.http.acl_req.header.x-key=",
				"auth.http.ssl.verify=verify_none", "auth.http.acl_req.content_type=x-www-form-urlencoded", "auth.http.acl_req.params=t=${topic}",
				"auth.http.request.timeout=5s", "mqtt.allow_anonymous=false",
			}},
		"JWT": {conf: `authentication = [{mechanism = jwt, algorithm = hmac-based, secret = hush, from = username, verify_claims {sub = "${clientid}"}}, ` + builtIn + `]`,
			settings: []string{"auth.jwt.secret=hush", "auth.jwt.claim.1.name=sub", "auth.jwt.claim.1.value=${clientid}", "auth.order=auth_jwt,auth_username"}},
		"key set": {conf: `authentication = {mechanism = jwt, use_jwks = true, endpoint = "http://web/k", refresh_interval = 60, verify_claims = [{name = iss, value = me}]}`,
			settings: []string{"auth.jwt.jwks=http://web/k", "auth.jwt.audience=*", "auth.jwt.claim.1.value=me"}},
		"MySQL": {conf: `authentication = {mechanism = password_based, backend = mysql, server = db, database = d, password = "file://etc/password"
				query = """select password from u where n = "${username}" and t like 'a%c'""", password_hash_algorithm {name = pbkdf2, mac_fun = sha512, iterations = 9}}`,
			settings: []string{
				"auth.mysql.auth_query=select password from u where n = ${username} and t like 'a${%}c'", "auth.mysql.username=root", "auth.mysql.password=hush",
				"auth.mysql.password_hash=pbkdf2,sha512,9,64",
			}},
		"TLS without verification, which is EMQX's default": {conf: `authorization.sources = [
				{type = redis, redis_type = single, server = a, cmd = "HGETALL acl:${username}", ssl.enable = true}
				{type = postgresql, server = db, database = d, query = "select 1", ssl.enable = true}]`,
			settings: []string{"auth.redis.ssl.verify=verify_none", "auth.pgsql.ssl_opts.verify=verify_none"}},
		"Redis": {conf: `authorization.sources = [{type = file}, {type = redis, redis_type = sentinel, servers = "a:1,b:2", sentinel = m, cmd = "HGETALL acl:${username}"}]`,
			settings: []string{"auth.redis.server=a:1,b:2", "auth.redis.acl_nomatch=ignore", "auth.order=internal,auth_redis", "mqtt.allow_anonymous=true"}},
		"two orders": {conf: `authentication = [` + builtIn + `, ` + pgLogin + `]
			authorization.sources = [{type = http, ` + web + `}, {type = postgresql, ` + database + `}, {type = file}]`,
			settings: []string{"auth.order=auth_username,auth_http,auth_pgsql", "auth.pgsql.password_hash=salt,sha256"}},
		"opposite orders": {conf: `authentication = [` + login + `, ` + pgLogin + `], authorization.sources = [{type = postgresql, ` + database + `}, {type = http, ` + web + `}]`,
			row: "one order for both MISSING", settings: []string{"auth.http.acl_req="}},
		"two servers": {conf: `authentication = [` + pgLogin + `], authorization.sources = [{type = postgresql, ` + database + `, server = other}]`,
			row: "auth.pgsql.server than the authenticator, with which it shares a plugin MISSING", settings: []string{"auth.pgsql.server=db:5432", "auth.pgsql.acl_query="}},
		"two of a kind":       {conf: `authentication = [` + login + `, ` + login + `]`, row: "only one of this kind MISSING"},
		"between local rules": {conf: `authorization.sources = [{type = file}, {type = http, ` + web + `}, {type = built_in_database}]`, row: "checks together MISSING"},
		"unknown placeholder": {conf: `authentication = [` + strings.Replace(login, "/a", "/${cert_pem}", 1) + `, ` + pgLogin + `]`,
			row: "accepts MISSING OPEN", settings: []string{"auth.http.auth_req=", "mqtt.allow_anonymous=false"}},
		"undefined attribute": {conf: `authorization.sources = [{type = file, rules = """{allow, {client_attr, "role", {re, "a"}}, all, ["a"]}."""}]`, row: "role, which these rules use MISSING"},
		"invalid URL":         {conf: `authentication = ` + strings.Replace(login, "web", "${peerhost}", 1), row: "for this key MISSING"},
		"no kind":             {conf: `authentication.first {mechanism = jwt}`, row: "must begin at 1 and have no gaps) MISSING"},
		"another kind":        {conf: `authentication = {mechanism = password_based, backend = mongodb}`, row: "mongodb, is not translated MISSING"},
	} {
		t.Run(name, func(t *testing.T) {
			inv := read(t, write(t, tree{"etc/emqx.conf": c.conf, "data/configs/cluster.hocon": "", "etc/acl.conf": `{deny, all}.`, "etc/password": "hush\r\n"}))
			if c.row == "" {
				isClean(t, inv)
			}
			hasRows(t, inv, c.row)
			hasSettings(t, inv, c.settings...)
		})
	}
}
