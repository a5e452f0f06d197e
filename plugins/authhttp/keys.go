package authhttp

import (
	"strings"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/backend"
)

// NomatchKey says what the answer ignore means for a topic.
const NomatchKey = "auth.http.acl_nomatch"

// keys returns the plugin's keys. Those that the APIs document come first, in the documented order.
func keys() []config.Key {
	const (
		client = "%u username, %c client ID, %a IP address, %p listener port, %r protocol, %C and %d common name and subject of the client certificate"
		same   = " Empty uses auth.http.auth_req.answer."
	)
	var documented []config.Key
	more := []config.Key{{ // the console offers the first template by default
		Name: "auth.http.header.$name", Type: config.SecretT, Plugin: name,
		Doc: "A header to send with every request, such as Authorization. It may contain the placeholders of the parameters. The header is left out of a request that has no value for one of them.",
	}}
	for _, q := range []struct{ key, path, method, params, question, placeholders, answer, answerDoc string }{
		{
			"auth_req", "auth", "post", "clientid=%c,username=%u,password=%P", "whether a client may connect", client + ", %P password", "auto",
			" The response may have acl and expire_at, as for EMQX 5, and with json also is_superuser and client_attrs.",
		},
		{"super_req", "superuser", "post", "clientid=%c,username=%u", "whether a client is a superuser, to which no access rule applies", "the same as in auth.http.auth_req.params", "", same},
		{
			"acl_req", "acl", "get", "access=%A,username=%u,clientid=%c,ipaddr=%a,topic=%t", "whether a client may publish or subscribe to a topic",
			client + ", %A access (1 subscribe, 2 publish), %t topic, ${qos}, ${retain}, %m mountpoint, %{x} client attribute x", "", same,
		},
	} {
		key := "auth.http." + q.key
		documented = append(documented, config.Key{
			Name: key, Type: config.String, Plugin: name, Sole: true, Check: checkURL,
			Default: "http://127.0.0.1:8080/mqtt/" + q.path, Compat: map[config.Release]string{config.Release3: "http://127.0.0.1:8991/mqtt/" + q.path},
			Doc: "URL of the request that asks " + q.question + ". Its path and query may have long placeholders, such as ${clientid}. Empty turns the request off.",
		}, config.Key{
			Name: key + ".method", Type: config.Enum, Enum: []string{"post", "get", "put"}, Default: q.method, Sole: true, Plugin: name,
			Doc: "HTTP method of the request. It is post if other auth.http keys are set and this one is not. get sends the parameters in the URL.",
		}, config.Key{
			Name: key + ".params", Type: config.String, Default: q.params, Plugin: name,
			Doc: "Parameters of the request, as name=value pairs separated by commas. Placeholders in values: " + q.placeholders + ". Long forms such as ${username} work too, and ${,} is a comma.",
		})
		more = append(more, config.Key{
			Name: key + ".content_type", Type: config.Enum, Enum: []string{"x-www-form-urlencoded", "json"}, Default: "x-www-form-urlencoded", Plugin: name,
			Doc: "Format of the request body. json sends an object with one field for each parameter.",
		}, config.Key{
			Name: key + ".answer", Type: config.Enum, Enum: []string{"auto", "status", "json", "emqx5"}, Default: q.answer, Plugin: name, KeepsSamples: true,
			Original: strings.Replace(q.answer, "auto", "status", 1), Compat: map[config.Release]string{config.Release5: strings.Replace(q.answer, "auto", "emqx5", 1)},
			Doc: "How the response is read. With auto, a 200 grants access only if its body is empty or clearly says yes. With status, a 200 grants access unless its body says deny, false or ignore. With json, only a 200 whose field result is allow grants access. emqx5 is like json, but also accepts status 204 and a form, as EMQX 5 does." + q.answerDoc,
		}, config.Key{
			Name: key + ".header.$name", Type: config.SecretT, Plugin: name,
			Doc: "A header to send with this request only. It takes precedence over auth.http.header.$name.",
		})
	}
	for i := range documented {
		switch k := &documented[i]; k.Name {
		case "auth.http.super_req": // EMQX 4 and 5 do not send it, so an unrelated server could answer 200 at the sample URL
			k.Compat[config.Release4], k.Compat[config.Release5] = "", ""
			k.Guards, k.Permissive = config.Topics, config.WhenSet
		case "auth.http.acl_req.method":
			k.Compat = map[config.Release]string{config.Release4: "post"}
		case "auth.http.acl_req.params":
			k.Compat = map[config.Release]string{config.Release4: k.Default + ",mountpoint=%m"}
		}
	}
	nomatch := backend.NomatchKey(name, NomatchKey, "ignore")
	nomatch.Doc = "What happens when the service answers ignore for a topic. auto passes the topic to the next plugin and the access rules, and mqtt.acl_nomatch = auto " +
		"then denies it unless a rule allows it. per_client and ignore pass it on too, but the service confines nobody, which suits a service that only denies. " +
		"deny and deny_all reject the topic, and allow permits it. The key has no effect while the service is skipped."
	more = append(more,
		nomatch,
		backend.FormatKey(name, "auth.http", "every client is checked, even one without a username or password, and only a response that EMQX 5 accepts grants access. "+
			"A status 4xx passes a login to the next plugin, if there is one. The fields mountpoint and tenant of a response have no effect."),
		backend.AnonymousKey(name, "auth.http.anonymous"),
		backend.FailOpenKey(name, "auth.http"),
		config.Key{
			Name: "auth.http.request.timeout", Type: config.Duration, Default: "5s", Plugin: name,
			Doc: "Timeout of a request. 0 uses auth.timeout.",
		},
		config.Key{
			Name: "auth.http.request.connect_timeout", Aliases: []string{"auth.http.request.connect_timout"}, Type: config.Duration, Default: "0", Plugin: name,
			Doc: "Timeout for opening a connection. 0 uses the timeout of the request.",
		},
		config.Key{
			Name: "auth.http.pool_size", Type: config.Integer, Default: "64", Min: 1, Max: 10000, Plugin: name,
			Doc: "Maximum number of logins that are checked at a time. The same limit applies separately to topics. Connections are reused.",
		},
		config.Key{
			Name: "auth.http.max_failures", Type: config.Integer, Default: "10", Min: 0, Max: 1000000, Plugin: name,
			Doc: "Number of consecutive requests without a response, or with status 502 to 504, after which only one request per second is sent to the URL until it responds. The others fail immediately, except for the checks of existing subscriptions. 0 sends all requests.",
		},
		config.Key{
			Name: "auth.http.cache.ttl", Type: config.Duration, Default: "0", Plugin: name,
			Doc: "How long a response is reused for an identical request. A client that the service has blocked can still connect for this long. Failures are not cached. 0 turns the cache off.",
		},
		config.Key{
			Name: "auth.http.cache.size", Type: config.Integer, Default: "10000", Min: 2, Max: 10000000, Plugin: name,
			Doc: "Maximum number of cached responses. The oldest are removed first.",
		},
	)
	return append(append(documented, more...), backend.TLSKeys(name, "auth.http.ssl")...)
}

func checkURL(text string) (err error) {
	if text != "" {
		_, err = parseURL(text)
	}
	return err
}
